/** Components that all screens share. Data from the cluster is always rendered as text nodes. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { count, dateTime, escapeBidi } from './format.ts';
import { noteError, textOf } from './session.ts';

export function Heading({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  useEffect(() => {
    document.title = `${escapeBidi(title)} – logdrive`;
  }, [title]);
  return (
    <header class="heading">
      <h1>{title}</h1>
      {children}
    </header>
  );
}

/** The input that filters a list by name. */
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

/** Shows an error, such as why data is missing or stale. */
export function Alert({
  text,
  children,
}: {
  text: string | undefined;
  children?: ComponentChildren;
}): JSX.Element | null {
  return text === undefined ? null : (
    <p class="alert" role="alert">
      <span aria-hidden="true">▲ </span>
      {text} {children}
    </p>
  );
}

/** A date and time that does not wrap, or a dash if there is none. */
export function Time({ ms }: { ms: number | null | undefined }): JSX.Element {
  return <span class="nowrap">{ms == null ? '–' : dateTime(ms)}</span>;
}

const TONES: Readonly<Record<string, string>> = {
  completed: 'good',
  postponed: 'fair',
  overdue: 'fair',
  dead: 'bad',
  rejected: 'bad',
  failing: 'bad',
};

/** The state of a job or a schedule as a colored badge. */
export function State({ name }: { name: string }): JSX.Element {
  return <span class={`badge state ${TONES[name] ?? ''}`}>{name}</span>;
}

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly isNumber?: boolean;
  /** The value by which the user can sort the rows. Undefined if it is unknown. */
  readonly sortBy?: (row: Row) => number | string | undefined;
}

interface Order {
  /** The title of the column. */
  readonly title: string;
  readonly isDescending: boolean;
}

/** Sorts rows by a column. Unknown values come last in both directions. */
function sorted<Row>(rows: readonly Row[], columns: readonly Column<Row>[], order: Order | undefined): readonly Row[] {
  const sortBy = columns.find(({ title }) => title === order?.title)?.sortBy;
  if (sortBy === undefined) return rows;
  const sign = order?.isDescending ? -1 : 1;
  return rows
    .map((row) => ({ row, value: sortBy(row) }))
    .sort(({ value: a }, { value: b }) => {
      if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
      return a === b ? 0 : a < b ? -sign : sign;
    })
    .map(({ row }) => row);
}

interface HeaderProps<Row> {
  readonly column: Column<Row>;
  readonly order: Order | undefined;
  readonly onOrder: (order: Order) => void;
}

/** The header of a column. The first click sorts numbers with the highest first, and text alphabetically. */
function Header<Row>({ column: { title, isNumber = false, sortBy }, order, onOrder }: HeaderProps<Row>): JSX.Element {
  const own = order?.title === title ? order : undefined;
  const direction = own && (own.isDescending ? 'descending' : 'ascending');
  const sort = (): void => onOrder({ title, isDescending: own ? !own.isDescending : isNumber });
  return (
    <th scope="col" class={isNumber ? 'number' : ''} aria-sort={direction}>
      {sortBy === undefined ? (
        title
      ) : (
        <button type="button" class="plain" onClick={sort}>
          {title} <span aria-hidden="true">{own ? (own.isDescending ? '↓' : '↑') : '↕'}</span>
        </button>
      )}
    </th>
  );
}

const ROWS_AT_ONCE = 100;

/** A table that renders its rows in pages, because 10,000 rows would freeze the browser. */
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
  /** Loads more rows. Undefined if the list is complete. */
  more?: (() => void) | undefined;
}): JSX.Element {
  const [shown, setShown] = useState(ROWS_AT_ONCE);
  const [order, setOrder] = useState<Order>();
  if (rows === undefined) return <p class="quiet loading">Loading…</p>;
  if (rows.length === 0 && more === undefined) return <p class="quiet">{empty}</p>;
  return (
    <div class="card table">
      <section class="scroll" aria-label={label} tabIndex={0}>
        <table class="list">
          <thead>
            <tr>
              {columns.map((column) => (
                <Header key={column.title} column={column} order={order} onOrder={setOrder} />
              ))}
            </tr>
          </thead>
          <tbody>
            {sorted(rows, columns, order)
              .slice(0, shown)
              .map((row, at) => (
                <tr key={at}>
                  {columns.map(({ title, cell, isNumber }) => (
                    <td key={title} class={isNumber ? 'number' : ''} data-title={title}>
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
  /** The kind of input. The default is 'text'. */
  readonly type?: 'text' | 'number' | 'checkbox' | 'long text';
  /** The values to choose from, which make the input a drop-down list. */
  readonly choices?: readonly string[] | undefined;
  readonly value?: string | undefined;
  readonly isRequired?: boolean | undefined;
}

/** A form's values, trimmed except for long text and choices. A checked checkbox has the value 'on'. */
export type Entered = Readonly<Record<string, string>>;

interface ActionProps {
  readonly label: string;
  /** Performs the action, and resolves when the screen may show the result. */
  readonly run: (entered: Entered) => Promise<unknown>;
  /** The text of the confirmation dialog. */
  readonly question?: ComponentChildren;
  readonly fields?: readonly Field[];
  /** A name that the user must type to confirm a destructive action. */
  readonly typed?: string;
  readonly isDisabled?: boolean;
  /** Whether the action cannot be undone. `typed` implies it. */
  readonly isDestructive?: boolean;
}

/**
 * Whether a click is the second of a double click. The first one may have put another control under the pointer, such
 * as the button of the next row or of a dialog.
 */
function isRepeated({ detail }: MouseEvent): boolean {
  return detail > 1;
}

/** A button that performs an action, optionally after a dialog, and shows its error. */
export function Action(props: ActionProps): JSX.Element {
  const { label, question, fields = [], typed, isDisabled } = props;
  /** The props at the time the dialog opened. A refresh of the list may give this component another row's props. */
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
        onClick={(event) => {
          if (isRepeated(event)) return;
          if (hasQuestion) setAsked(props);
          else void carryOut(props, {});
        }}
      >
        {label}
      </button>
      {!hasQuestion && <Alert text={problem} />}
      {asked && (
        <Dialog title={asked.label} onClose={close}>
          <Question {...asked} isBusy={isBusy} onYes={(entered) => carryOut(asked, entered)} onNo={close} />
          <Alert text={problem} />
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

/** Without an input to fill in, Cancel has the focus, so that pressing Enter twice confirms nothing. */
function Question(props: QuestionProps): JSX.Element {
  const { typed, label, question, fields = [], isDestructive = typed !== undefined, isBusy, onYes, onNo } = props;
  const [text, setText] = useState('');
  const enteredIn = (form: HTMLFormElement): Entered => {
    const entered = [...new FormData(form)].map(([name, value]) => {
      const isVerbatim = fields.some((field) => field.name === name && (field.type === 'long text' || field.choices));
      return [name, isVerbatim ? String(value) : String(value).trim()];
    });
    return Object.fromEntries(entered);
  };
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void onYes(enteredIn(event.currentTarget));
      }}
    >
      <div>{question}</div>
      {fields.map(({ name, label: title, type = 'text', ...field }) => (
        <label key={name} class={type === 'checkbox' ? 'check' : ''}>
          {title}
          <Input {...field} name={name} type={type} />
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
        <button
          type="submit"
          class={isDestructive ? 'main danger' : 'main'}
          disabled={isBusy || (typed !== undefined && text !== typed)}
          onClick={(event) => isRepeated(event) && event.preventDefault()}
        >
          {label}
        </button>
        <button type="button" autofocus={fields.length === 0 && typed === undefined} onClick={onNo}>
          Cancel
        </button>
      </p>
    </form>
  );
}

function Input({ name, type, choices, value, isRequired }: Omit<Field, 'label'>): JSX.Element {
  const common = { name, required: isRequired === true, autocomplete: 'off' };
  if (choices)
    return (
      <select name={name}>
        {choices.map((choice) => (
          <option key={choice} value={choice}>
            {choice}
          </option>
        ))}
      </select>
    );
  if (type === 'long text') return <textarea {...common} rows={5} defaultValue={value} />;
  if (type === 'checkbox') return <input {...common} type="checkbox" defaultChecked={value === 'on'} />;
  if (type === 'number') return <input {...common} type="number" min={0} step="any" defaultValue={value} />;
  return <input {...common} defaultValue={value} />;
}

/** A modal dialog. The browser traps the focus, closes it on Escape, and then restores the focus. */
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

interface Tab {
  readonly title: string;
  readonly badge?: string | undefined;
  readonly href: string;
  readonly isCurrent: boolean;
}

export function Tabs({ tabs }: { tabs: readonly Tab[] }): JSX.Element {
  return (
    <nav class="tabs" aria-label="Sections">
      {tabs.map(({ title, badge, href, isCurrent }) => (
        <a key={title} href={href} aria-current={isCurrent ? 'page' : undefined}>
          {title} {badge !== undefined && <span class="badge">{badge}</span>}
        </a>
      ))}
    </nav>
  );
}

export function Copy({ label, text }: { label: string; text: () => string }): JSX.Element {
  const [result, setResult] = useState('');
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text());
      setResult('Copied');
    } catch {
      // Without TLS, browsers allow clipboard access only on localhost.
      setResult('The browser denied clipboard access. Copy it manually.');
    }
  };
  return (
    <>
      <button type="button" onClick={copy}>
        {label}
      </button>
      {/* The status is outside the button, so that screen readers keep announcing the button's name. */}
      <span role="status" class="quiet">
        {result}
      </span>
    </>
  );
}
