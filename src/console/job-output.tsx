/** What the handler of a job has reported: its progress and its result. */

import type { JSX } from 'preact';
import { stringifyExact } from '../base/json-text.ts';
import type { JobDetails } from '../client/browser.ts';
import { Excerpt } from './excerpt.tsx';

export function Progress({ job: { progress, state } }: { job: JobDetails }): JSX.Element | null {
  if (progress === undefined) return null;
  const isFraction = typeof progress === 'number' && progress >= 0 && progress <= 1;
  return (
    <section class="card">
      <h2>{state === 'running' ? 'Progress' : 'Last progress'}</h2>
      {isFraction && <progress class="wide" aria-label="Progress" value={progress} />}
      <Json label="Progress" value={progress} />
    </section>
  );
}

export function Result({ job: { outcome, result, resultOmitted } }: { job: JobDetails }): JSX.Element | null {
  if (outcome !== 'completed') return null;
  return (
    <section class="card">
      <h2>Result</h2>
      {result === undefined ? (
        <p class="quiet">
          {resultOmitted == null
            ? 'The worker reported no result.'
            : `The result is unavailable: it was ${resultOmitted}.`}
        </p>
      ) : (
        <Json label="Result" value={result} />
      )}
    </section>
  );
}

function Json({ label, value }: { label: string; value: unknown }): JSX.Element {
  return <Excerpt label={label} view="JSON" bytes={new TextEncoder().encode(stringifyExact(value))} />;
}
