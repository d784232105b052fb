/** Parts that all screens use. Everything that comes from the cluster becomes a text node. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { count } from './format.ts';
import { noteError, textOf } from './session.ts';

export function Heading({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  useEffect(() => {
    document.title = `${title} – logdrive`;
  }, [title]);
  return (
    <header class="heading">
      <h1>{title}</h1>
      {children}
    </header>
  );
}

/** Above a list of names: it shows those that have the text. */
export function NameFilter({ text, onText }: { text: string; onText: (text: string) => void }): JSX.Element {
  return (
    <label>
      Filter <input value={text} onInput={({ currentTarget }) => onText(currentTarget.value)} />
    </label>
  );
}

export function hasText(name: string, text: string): boolean {
  return name.toLowerCase().includes(text.trim().toLowerCase());
}

/** Why there is nothing, or nothing new, to show. */
export function Trouble({ text }: { text: string | undefined }): JSX.Element | null {
  return text === undefined ? null : (
    <p class="trouble" role="alert">
      <span aria-hidden="true">▲ </span>
      {text}
    </p>
  );
}

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly isNumber?: boolean;
}

const ROWS_AT_ONCE = 100;

/** Long lists are shown a part at a time: a page with 10,000 rows would not move. */
export function Table<Row>({
  label,
  columns,
  rows,
  empty,
  more,
}: {
  label: string;
  columns: readonly Column<Row>[];
  rows: readonly Row[] | undefined;
  empty: string;
  /** Gets rows that are not loaded yet. */
  more?: (() => void) | undefined;
}): JSX.Element {
  const [shown, setShown] = useState(ROWS_AT_ONCE);
  if (rows === undefined) return <p class="quiet loading">Loading…</p>;
  if (rows.length === 0 && more === undefined) return <p class="quiet">{empty}</p>;
  return (
    <div class="card table">
      <section class="scroll" aria-label={label} tabIndex={0}>
        <table>
          <thead>
            <tr>
              {columns.map(({ title, isNumber }) => (
                <th key={title} scope="col" class={isNumber ? 'number' : ''}>
                  {title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, shown).map((row, at) => (
              <tr key={at}>
                {columns.map(({ title, cell, isNumber }) => (
                  <td key={title} class={isNumber ? 'number' : ''}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      {rows.length === 0 && <p class="quiet">{empty}</p>}
      {(rows.length > shown || more !== undefined) && (
        <button
          type="button"
          onClick={() => {
            setShown(shown + ROWS_AT_ONCE);
            if (rows.length < shown + ROWS_AT_ONCE) more?.();
          }}
        >
          Show more{more === undefined && ` (${count(rows.length - shown)} left)`}
        </button>
      )}
    </div>
  );
}

export function Facts({ rows }: { rows: readonly (readonly [string, ComponentChildren])[] }): JSX.Element {
  return (
    <dl class="facts">
      {rows.map(([name, value], at) => (
        <div key={at}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export interface Field {
  readonly name: string;
  readonly label: string;
  /** Default: text. */
  readonly type?: 'text' | 'number' | 'checkbox' | 'long text';
  readonly value?: string | undefined;
  readonly isRequired?: boolean | undefined;
}

/** What was entered, without blanks around it unless it is a long text. A checkbox that is on has 'on'. */
export type Entered = Readonly<Record<string, string>>;

interface ActionProps {
  readonly label: string;
  /** Carries it out, and resolves when the screen may show the result. */
  readonly run: (entered: Entered) => Promise<unknown>;
  /** What will happen: asked before. */
  readonly question?: ComponentChildren;
  readonly fields?: readonly Field[];
  /** It has to be typed, because there is no way back. */
  readonly typed?: string;
  readonly isDisabled?: boolean;
}

/** A button that changes something. It shows why that failed. */
export function Action(props: ActionProps): JSX.Element {
  const { label, question, fields = [], typed, isDisabled } = props;
  /** A list may put another row in this place meanwhile: the dialog stays with what it was opened for. */
  const [asked, setAsked] = useState<ActionProps>();
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState<string>();
  const carryOut = async ({ run }: ActionProps, entered: Entered): Promise<void> => {
    setBusy(true);
    setProblem(undefined);
    try {
      await run(entered);
      setAsked(undefined);
    } catch (error) {
      noteError(error);
      setProblem(textOf(error));
    } finally {
      setBusy(false);
    }
  };
  const hasQuestion = question !== undefined || typed !== undefined || fields.length > 0;
  const close = (): void => {
    setAsked(undefined);
    setProblem(undefined);
  };
  return (
    <>
      <button
        type="button"
        disabled={isBusy || isDisabled}
        onClick={() => (hasQuestion ? setAsked(props) : carryOut(props, {}))}
      >
        {label}
      </button>
      {!hasQuestion && <Trouble text={problem} />}
      {asked && (
        <Dialog title={asked.label} onClose={close}>
          <Question {...asked} isBusy={isBusy} onYes={(entered) => carryOut(asked, entered)} onNo={close} />
          <Trouble text={problem} />
        </Dialog>
      )}
    </>
  );
}

interface QuestionProps extends ActionProps {
  readonly isBusy: boolean;
  readonly onYes: (entered: Entered) => Promise<void>;
  readonly onNo: () => void;
}

function Question({ typed, label, question, fields = [], isBusy, onYes, onNo }: QuestionProps): JSX.Element {
  const [text, setText] = useState('');
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        const entered = [...new FormData(event.currentTarget)].map(([name, value]) => {
          const isLong = fields.some((field) => field.name === name && field.type === 'long text');
          return [name, isLong ? String(value) : String(value).trim()];
        });
        void onYes(Object.fromEntries(entered));
      }}
    >
      <div>{question}</div>
      {fields.map(({ name, label: title, type = 'text', value, isRequired }) => (
        <label key={name} class={type === 'checkbox' ? 'check' : ''}>
          {title}
          <Input {...{ name, type, value, isRequired }} />
        </label>
      ))}
      {typed !== undefined && (
        <label>
          <span>
            Type <strong>{typed}</strong> to confirm
          </span>
          <input value={text} autocomplete="off" onInput={({ currentTarget }) => setText(currentTarget.value)} />
        </label>
      )}
      <p class="buttons">
        <button type="submit" class="main" disabled={isBusy || (typed !== undefined && text !== typed)}>
          {label}
        </button>
        <button type="button" onClick={onNo}>
          Cancel
        </button>
      </p>
    </form>
  );
}

function Input({ name, type, value, isRequired }: Omit<Field, 'label'>): JSX.Element {
  const common = { name, required: isRequired === true, autocomplete: 'off' };
  if (type === 'long text') return <textarea {...common} rows={5} defaultValue={value} />;
  if (type === 'checkbox') return <input {...common} type="checkbox" defaultChecked={value === 'on'} />;
  if (type === 'number') return <input {...common} type="number" min={0} step="any" defaultValue={value} />;
  return <input {...common} defaultValue={value} />;
}

/** The browser keeps the focus inside, closes it with Escape, and returns the focus. */
export function Dialog({
  title,
  onClose,
  children,
}: {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}): JSX.Element {
  const element = useRef<HTMLDialogElement>(null);
  useEffect(() => element.current?.showModal(), []);
  // The browser reports the close in a later task. By then a key may have replaced this dialog with another one.
  const closed = (): void => {
    if (element.current !== null) onClose();
  };
  return (
    <dialog ref={element} aria-label={title} onClose={closed}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}

export function Tabs({ tabs }: { tabs: readonly { title: string; href: string; isCurrent: boolean }[] }): JSX.Element {
  return (
    <nav class="tabs" aria-label="Parts of this screen">
      {tabs.map(({ title, href, isCurrent }) => (
        <a key={title} href={href} aria-current={isCurrent ? 'page' : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}
