/** What an action has done, and the notice that reports it. */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { LogError } from '../client/browser.ts';
import { textOf } from './session.ts';

export interface Outcome {
  readonly kind: 'changed' | 'unchanged' | 'unknown';
  readonly text: string;
}

/** @param text Says what has changed. */
export function changed(text: string): Outcome {
  return { kind: 'changed', text };
}

/** @param reason Says why nothing has changed. */
export function unchanged(reason: string): Outcome {
  return { kind: 'unchanged', text: `Nothing was changed. ${reason}` };
}

/** The outcome of an action that has thrown. */
export function failed(error: unknown): Outcome {
  if (!LogError.is(error) || error.outcome === 'none') return unchanged(textOf(error));
  const text = `The outcome is unknown: the change may have been made. Check before you repeat it. ${error.message}`;
  return { kind: 'unknown', text };
}

/** The outcome of the latest action. */
export const lastOutcome = signal<Outcome | undefined>(undefined);

/** The notice floats above the screen, so that it moves no control, and outlasts the row that it is about. */
export function OutcomeNotice(): JSX.Element {
  const outcome = lastOutcome.value;
  const [dismissed, dismiss] = useState<Outcome>();
  // The notice ends with its screen, and the next user of this tab must not see it.
  useEffect(() => {
    const clear = (): void => {
      lastOutcome.value = undefined;
    };
    addEventListener('hashchange', clear);
    return () => {
      removeEventListener('hashchange', clear);
      clear();
    };
  }, []);
  return (
    <aside aria-label="Outcome" aria-live="polite">
      {outcome !== undefined && outcome !== dismissed && (
        <p class={`outcome ${outcome.kind}`}>
          <span>
            <span aria-hidden="true">{outcome.kind === 'changed' ? '●' : '▲'} </span>
            {outcome.text}
          </span>
          <button type="button" onClick={() => dismiss(outcome)}>
            Dismiss
          </button>
        </p>
      )}
    </aside>
  );
}
