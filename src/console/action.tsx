/**
 * Buttons that change the cluster.
 *
 * Invariants: every action ends with an outcome, and is busy until the screen has been refreshed. An action that cannot
 * be undone is a `plan`, so it can run only after the user has seen what it affects. Every action first asks in the
 * dialog, because an alert or an earlier action can move another row under the pointer.
 */
import type { ComponentChildren, JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { closeDialog, isDialogBusy, openDialog } from './dialog.tsx';
import { failed, lastOutcome, type Outcome } from './outcome.tsx';
import { refresh } from './query.ts';
import { noteError, textOf } from './session.ts';
import { Alert } from './ui.tsx';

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

/** What an action would do, as counted from the cluster's current state. */
export interface Plan {
  readonly effect: ComponentChildren;
  /** Does what `effect` says, and no more. Undefined if there is nothing to do. */
  readonly run: (() => Promise<Outcome>) | undefined;
  /** A name that the user must type to confirm. */
  readonly typed?: string | undefined;
  /** Whether the count has shown that nothing is lost. */
  readonly isHarmless?: boolean;
}

interface Common {
  readonly label: string;
  /** The text of the dialog, above its fields. */
  readonly question?: ComponentChildren;
  readonly fields?: readonly Field[];
  /** Why the action is not available now. It disables the button, and is shown beside it. */
  readonly obstacle?: string | undefined;
}

interface Reversible extends Common {
  readonly run: (entered: Entered) => Promise<Outcome>;
  readonly plan?: never;
}

interface Irreversible extends Common {
  /** Counts what the action affects, and changes nothing. The signal aborts when the dialog closes. */
  readonly plan: (entered: Entered, signal: AbortSignal) => Promise<Plan>;
  readonly run?: never;
}

type ActionProps = Reversible | Irreversible;

async function carryOut(run: () => Promise<Outcome>): Promise<{ outcome: Outcome; hasFailed: boolean }> {
  try {
    return { outcome: await run(), hasFailed: false };
  } catch (error) {
    noteError(error);
    return { outcome: failed(error), hasFailed: true };
  } finally {
    await refresh();
  }
}

export function Action(props: ActionProps): JSX.Element {
  const { label, obstacle } = props;
  const ask = (): void => openDialog(label, <Question {...props} />);
  return (
    <>
      <button type="button" disabled={obstacle !== undefined} onClick={ask}>
        {label}
      </button>
      {obstacle !== undefined && <span class="quiet">{obstacle}</span>}
    </>
  );
}

type Step =
  | { readonly name: 'asking' | 'counting' }
  | { readonly name: 'confirming'; readonly plan: Plan }
  | { readonly name: 'running'; readonly plan: Plan | undefined };

function Question({ label, question, fields = [], run, plan: makePlan }: ActionProps): JSX.Element {
  const countsAtOnce = makePlan !== undefined && fields.length === 0;
  const [step, setStep] = useState<Step>({ name: countsAtOnce ? 'counting' : 'asking' });
  const [problem, setProblem] = useState<string>();
  const [text, setText] = useState('');
  const [closed] = useState(() => new AbortController());
  const form = useRef<HTMLFormElement>(null);
  const plan = 'plan' in step ? step.plan : undefined;

  const count = async (entered: Entered): Promise<void> => {
    setStep({ name: 'counting' });
    try {
      setStep({ name: 'confirming', plan: await makePlan!(entered, closed.signal) });
    } catch (error) {
      noteError(error);
      setProblem(textOf(error));
      setStep({ name: 'asking' });
    }
  };
  const perform = async (action: () => Promise<Outcome>): Promise<void> => {
    setStep({ name: 'running', plan });
    isDialogBusy.value = true;
    const { outcome, hasFailed } = await carryOut(action);
    if (closed.signal.aborted) {
      // The action has opened another dialog.
      lastOutcome.value = outcome;
      return;
    }
    isDialogBusy.value = false;
    if (hasFailed) {
      // The input is kept, and a plan is counted again, because a part of it may have been carried out.
      setProblem(outcome.text);
      setStep({ name: 'asking' });
      return;
    }
    lastOutcome.value = outcome;
    // The table lets go of its rows first, so that the focus does not return to a row that is about to disappear.
    setTimeout(() => closed.signal.aborted || closeDialog());
  };
  const isWaiting = step.name === 'counting' || step.name === 'running';
  const isBlocked = isWaiting || (plan !== undefined && (plan.run === undefined || text !== (plan.typed ?? '')));
  const submit = (event: Event): void => {
    event.preventDefault();
    if (isBlocked) return;
    setProblem(undefined);
    const entered = enteredIn(form.current!, fields);
    if (run !== undefined) void perform(() => run(entered));
    else if (plan?.run !== undefined) void perform(plan.run);
    else void count(entered);
  };
  useLayoutEffect(() => {
    if (countsAtOnce) void count({});
    return () => closed.abort();
  }, []);
  // Without a name to type, Cancel has the focus, so that pressing Enter twice confirms nothing.
  useLayoutEffect(() => {
    if (plan !== undefined) form.current!.querySelector<HTMLElement>('.typed input, .cancel')!.focus();
  }, [plan]);

  const editAgain = (): void => {
    setText('');
    if (step.name === 'confirming') setStep({ name: 'asking' });
  };
  return (
    <form ref={form} onSubmit={submit}>
      <div>{question}</div>
      {fields.length > 0 && (
        <fieldset disabled={isWaiting} onInput={editAgain}>
          {fields.map(({ name, label: title, type = 'text', ...field }) => (
            <label key={name} class={type === 'checkbox' ? 'check' : ''}>
              {title}
              <Input {...field} name={name} type={type} />
            </label>
          ))}
        </fieldset>
      )}
      <div role="status">{step.name === 'counting' ? 'Counting…' : plan?.effect}</div>
      {plan?.typed !== undefined && (
        <label class="typed">
          <span>
            Type <strong>{plan.typed}</strong> to confirm
          </span>
          <input value={text} autocomplete="off" onInput={({ currentTarget }) => setText(currentTarget.value)} />
        </label>
      )}
      <Alert text={problem} />
      <p class="buttons">
        <button
          type="submit"
          class={plan === undefined || plan.isHarmless ? 'main' : 'main danger'}
          disabled={isBlocked}
          // The first click of a double click may have put this button under the pointer.
          onClick={(event) => event.detail > 1 && event.preventDefault()}
        >
          {makePlan !== undefined && plan === undefined ? 'Preview' : label}
        </button>
        <button
          type="button"
          class="cancel"
          autofocus={fields.length === 0}
          disabled={step.name === 'running'}
          onClick={closeDialog}
        >
          Cancel
        </button>
        {step.name === 'running' && <span class="quiet">Waiting for the cluster…</span>}
      </p>
    </form>
  );
}

function enteredIn(form: HTMLFormElement, fields: readonly Field[]): Entered {
  const entered = [...new FormData(form)].map(([name, value]) => {
    const isVerbatim = fields.some((field) => field.name === name && (field.type === 'long text' || field.choices));
    return [name, isVerbatim ? String(value) : String(value).trim()];
  });
  return Object.fromEntries(entered);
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
