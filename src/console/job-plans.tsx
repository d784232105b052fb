/** Plans the retry or the drop of many jobs. A plan lists its jobs, and then changes only those. */

import pLimit from 'p-limit';
import type { JSX } from 'preact';
import type { Admin, JobState } from '../client/browser.ts';
import type { Plan } from './action.tsx';
import { count, counted } from './format.ts';
import { changed, type Outcome, unchanged } from './outcome.tsx';

interface Selection {
  readonly admin: Admin;
  readonly topic: string;
  readonly queue: string;
  readonly state: JobState;
  /** Selects the jobs whose whole error is this text. */
  readonly error: string | undefined;
}

const limitRequests = pLimit(16);

export async function planRetry(selection: Selection, signal: AbortSignal): Promise<Plan> {
  const { admin, topic, queue } = selection;
  const ids = await idsOf(selection, signal);
  const run = () => changeEach('Retried', selection, ids, (job) => admin.redriveQueue(topic, queue, { job }));
  return {
    effect: <>This delivers {described(selection, ids)} to the workers again.</>,
    run: ids.length === 0 ? undefined : run,
    isHarmless: true,
  };
}

export async function planDrop(selection: Selection, signal: AbortSignal): Promise<Plan> {
  const { admin, topic, queue, state } = selection;
  const ids = await idsOf(selection, signal);
  const run = () => changeEach('Dropped', selection, ids, (job) => admin.dropJobs(topic, queue, { job, state }));
  return {
    effect: <>This drops {described(selection, ids)}. It cannot be undone.</>,
    run: ids.length === 0 ? undefined : run,
  };
}

async function idsOf({ admin, topic, queue, state, error }: Selection, signal: AbortSignal): Promise<string[]> {
  const ids: string[] = [];
  for await (const job of admin.listJobs(topic, queue, { state, signal })) {
    if (error === undefined || job.error === error) ids.push(job.job);
  }
  return ids;
}

function described({ state, error }: Selection, ids: readonly string[]): JSX.Element {
  return (
    <>
      {counted(ids.length, `${state} job`)}
      {error !== undefined && (
        <>
          {' '}
          whose error is “<bdi>{error}</bdi>”
        </>
      )}
    </>
  );
}

async function changeEach(
  verb: string,
  { state }: Selection,
  ids: readonly string[],
  change: (id: string) => Promise<number>,
): Promise<Outcome> {
  const total = (await limitRequests.map(ids, change)).reduce((sum, one) => sum + one, 0);
  if (total === 0) return unchanged(`The jobs are no longer ${state}.`);
  const others = total < ids.length ? ` The other ${count(ids.length - total)} had left that state.` : '';
  return changed(`${verb} ${counted(total, `${state} job`)}.${others}`);
}
