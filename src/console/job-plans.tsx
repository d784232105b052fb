/** Plans the retry or the drop of many jobs. A plan lists its jobs, and then changes only those. */

import type { JSX } from 'preact';
import { isTruncated, type JobSelection, selectJobs } from '../client/admin/job-selection.ts';
import type { Admin, JobState } from '../client/browser.ts';
import type { Plan } from './action.tsx';
import { count, counted } from './format.ts';
import { changed, type Outcome, unchanged } from './outcome.tsx';

interface Selection {
  readonly admin: Admin;
  readonly topic: string;
  readonly queue: string;
  readonly state: JobState;
  /** Selects the jobs that are listed with this error. */
  readonly error: string | undefined;
}

function select({ admin, topic, queue, state, error }: Selection, signal: AbortSignal): ReturnType<typeof selectJobs> {
  return selectJobs(admin, topic, queue, { state, ...(error !== undefined && { error }), signal }, Date.now());
}

export async function planRetry(selection: Selection, signal: AbortSignal): Promise<Plan> {
  const { admin, topic, queue, state } = selection;
  const selected = await select(selection, signal);
  const { jobs } = selected;
  const run = async () => outcomeOf('Retried', state, jobs, await admin.redriveQueue(topic, queue, { jobs }));
  return {
    effect: (
      <>
        This delivers {described(selection, jobs)} to the workers again.{leftOut(selected)}
      </>
    ),
    run: jobs.length === 0 ? undefined : run,
    isHarmless: true,
  };
}

export async function planDrop(selection: Selection, signal: AbortSignal): Promise<Plan> {
  const { admin, topic, queue, state, error } = selection;
  if (isTruncated(error)) {
    const remedy = 'Drop the jobs individually, or with the flag --error of the command line.';
    return { effect: `This error is truncated, so it may match different errors. ${remedy}`, run: undefined };
  }
  const selected = await select(selection, signal);
  const { jobs } = selected;
  const run = async () => outcomeOf('Dropped', state, jobs, await admin.dropJobs(topic, queue, { jobs, state }));
  return {
    effect: (
      <>
        This drops {described(selection, jobs)}. It cannot be undone.{leftOut(selected)}
      </>
    ),
    run: jobs.length === 0 ? undefined : run,
  };
}

function described({ state, error }: Selection, jobs: readonly string[]): JSX.Element {
  return (
    <>
      {counted(jobs.length, `${state} job`)}
      {error !== undefined && (
        <>
          {' '}
          whose error {isTruncated(error) ? 'begins with' : 'is'} “<bdi>{error}</bdi>”
        </>
      )}
    </>
  );
}

function leftOut({ undecided }: JobSelection): JSX.Element | false {
  return (
    undecided > 0 && (
      <p>
        It leaves out {counted(undecided, 'job')} whose error is no longer listed. The flag <code>--error</code> of the
        command line also searches their dead letters.
      </p>
    )
  );
}

function outcomeOf(verb: string, state: JobState, jobs: readonly string[], total: number): Outcome {
  if (total === 0) return unchanged(`The jobs are no longer ${state}.`);
  const others = total < jobs.length ? ` The other ${count(jobs.length - total)} had left that state.` : '';
  return changed(`${verb} ${counted(total, `${state} job`)}.${others}`);
}
