/** The buttons that retry, run, answer or drop one job. */

import type { JSX } from 'preact';
import { parseLossless } from '../base/json-text.ts';
import type { JobDetails } from '../client/browser.ts';
import { Action, type Entered, type Plan } from './action.tsx';
import { isFinished, isSleeping } from './job-state.ts';
import { changed, type Outcome, unchanged } from './outcome.tsx';
import { detailSlots, usePolled } from './query.ts';
import { may, mayRetry } from './rights.ts';
import type { Session } from './session.ts';

/** How often a row's details are read while the row itself stays the same. */
const DETAILS_AGAIN_MS = 300_000;

export interface JobRef {
  readonly topic: string;
  readonly queue: string;
  readonly id: string;
}

interface JobActionsProps extends Session, Omit<JobRef, 'id'> {
  readonly job: JobDetails;
}

/** The actions for a row of the postponed jobs, which does not say what its job waits for. */
export function PostponedActions(props: JobActionsProps): JSX.Element {
  const { client, topic, queue, job } = props;
  const { value } = usePolled(
    ['postponed job', topic, queue, job.job, job.dueMs, job.error],
    (signal) => detailSlots.run(() => client.admin.getJob(topic, queue, job.job, { signal })),
    DETAILS_AGAIN_MS,
    { isDetail: true },
  );
  return <JobActions {...props} job={value?.job === job.job ? { ...value, state: job.state } : job} />;
}

export function JobActions({ client, caller, topic, queue, job }: JobActionsProps): JSX.Element {
  const { admin } = client;
  const { job: id, state, waitsFor } = job;
  const mayWork = may(caller, 'work', topic);
  const stateNow = async (signal?: AbortSignal) => (await admin.getJob(topic, queue, id, { signal })).state;
  const outcomeOf =
    (verb: string, before: JobDetails['state'] = state) =>
    async (hasChanged: number | boolean): Promise<Outcome> => {
      if (hasChanged) return changed(`${verb} job ${id}.`);
      const now = await stateNow();
      return unchanged(`Job ${id} is no longer ${before}.${now === before ? '' : ` It is ${now} now.`}`);
    };
  const planDrop = async (_: Entered, signal: AbortSignal): Promise<Plan> => {
    const now = await stateNow(signal);
    if (isFinished(now)) return { effect: `Job ${id} is ${now} already.`, run: undefined };
    const started = now === 'running' ? ' Its running handler will be asked to stop.' : '';
    return {
      effect: `This drops 1 ${now} job, ${id}.${started} No worker will receive it again. It cannot be undone.`,
      run: () => admin.dropJobs(topic, queue, { job: id, state: now }).then(outcomeOf('Dropped', now)),
    };
  };
  const answer = async ({ name = '', value = '' }: Entered): Promise<Outcome> => {
    await client.admin.run('answerJob', { topic, queue, job: id, name, value: parseAnswer(value) });
    return changed(`Answered “${name}” of job ${id}.`);
  };
  return (
    <>
      {state === 'dead' && mayRetry(caller, topic) && (
        <Action
          label="Retry"
          question={`This runs job ${id} again.`}
          run={() => admin.redriveQueue(topic, queue, { job: id }).then(outcomeOf('Retried'))}
        />
      )}
      {waitsFor?.kind === 'time' && mayWork && !isSleeping(job) && (
        <Action
          label="Run now"
          question={`This ends the delay of job ${id}.`}
          run={() => admin.runJob(topic, queue, id).then(outcomeOf('Ended the delay of'))}
        />
      )}
      {waitsFor?.kind === 'answer' && mayWork && (
        <Action
          label="Answer"
          question={`The handler of job ${id} receives exactly this value from waitFor(), so check what it expects. An answer cannot be changed.`}
          fields={[
            { name: 'name', label: 'Name', choices: waitsFor.names },
            { name: 'value', label: 'Value as JSON', type: 'long text', isRequired: true },
          ]}
          run={answer}
        />
      )}
      {!isFinished(state) && mayWork && <Action label="Drop" plan={planDrop} />}
    </>
  );
}

function parseAnswer(text: string): unknown {
  try {
    return parseLossless(text);
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause;
    throw new Error('The value must be JSON. Text needs double quotes.', { cause });
  }
}
