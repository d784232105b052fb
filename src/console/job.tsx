/** The page of one job: its state, what it waits for, its history and its record, with the actions on it. */

import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { formatDuration } from '../base/format.ts';
import type { JobDetails } from '../client/browser.ts';
import { OPTIONS_HEADER } from '../client/connection/wire-constants.ts';
import { Excerpt } from './excerpt.tsx';
import { count, counted, dateTime, size } from './format.ts';
import { JobActions, type JobRef } from './job-actions.tsx';
import { Failures, Timeline } from './job-history.tsx';
import { Progress, Result } from './job-output.tsx';
import { hasAttemptCount, isFinished, ownKeyOf } from './job-state.ts';
import { usePolled } from './query.ts';
import { may } from './rights.ts';
import { linkTo } from './route.ts';
import type { Session } from './session.ts';
import { Alert, Copy, Facts, Heading, State, Time } from './ui.tsx';

/** Poll intervals by state. A job that is about to change is polled more often. */
const POLL_MS: Readonly<Record<JobDetails['state'], number>> = {
  waiting: 2_000,
  running: 2_000,
  postponed: 5_000,
  dead: 10_000,
  completed: 30_000,
  dropped: 30_000,
  finished: 30_000,
};

export function Job({ topic, queue, id, ...now }: Session & JobRef): JSX.Element {
  const { admin } = now.client;
  const { value: job, problem } = usePolled(
    ['job', topic, queue, id],
    (signal) => admin.getJob(topic, queue, id, { signal }),
    ({ state }) => POLL_MS[state],
  );
  const link = new URL(linkTo(['queues', topic, queue, id]), `${location.origin}${location.pathname}`).href;
  return (
    <>
      <Heading title={`Job ${id}`}>
        {job && <State name={job.outcome ?? job.state} />}
        <p class="quiet">
          {job?.name != null && (
            <>
              name <strong>{job.name}</strong>,{' '}
            </>
          )}
          {job && ownKeyOf(job) != null && (
            <>
              key <strong>{job.key}</strong>,{' '}
            </>
          )}
          in queue <a href={linkTo(['queues', topic, queue])}>{queue}</a> of{' '}
          <a href={linkTo(['topics', topic])}>{topic}</a>
        </p>
      </Heading>
      <Alert text={problem} />
      {job === undefined ? (
        <p class="quiet loading">Loading…</p>
      ) : (
        <>
          <p role="status" class="summary">
            {summaryOf(job)}
          </p>
          <div class="buttons">
            <JobActions {...now} topic={topic} queue={queue} job={job} />
            <Copy label="Copy link" text={() => link} />
            {job.record?.encoding === 'utf8' && job.record.key && (
              <a href={linkTo(['queues', topic, queue], { key: job.record.key })}>
                All jobs with this {ownKeyOf(job) == null ? 'name' : 'key'}
              </a>
            )}
          </div>
          {job.missing?.map(({ part, reason }) => (
            <Alert key={part} text={`Incomplete ${part}: ${reason}.`} />
          ))}
          <div class="split">
            <div class="column">
              <Failures job={job} />
              <Timeline job={job} topic={topic} />
            </div>
            <div class="column">
              <Result job={job} />
              <Progress job={job} />
              <Details job={job} topic={topic} mayRead={may(now.caller, 'read', topic)} />
              {job.record && <Value record={job.record} />}
            </div>
          </div>
        </>
      )}
    </>
  );
}

/** Says in one sentence where the job stands, and what it waits for. */
function summaryOf({ state, waitsFor, worker, deadSinceMs, deliveries, outcome, finishedMs }: JobDetails): string {
  if (waitsFor?.kind === 'answer') {
    const names = waitsFor.names.map((name) => `“${name}”`).join(' or ');
    return `Waits for an answer to ${names}${waitsFor.untilMs == null ? '' : `, until ${dateTime(waitsFor.untilMs)}`}.`;
  }
  if (waitsFor?.kind === 'time') return `Due at ${dateTime(waitsFor.untilMs)}.`;
  if (waitsFor?.kind === 'worker') {
    const { isPaused, workers, ahead, reason, behind } = waitsFor;
    const position = ahead === 0 ? '' : `, behind ${counted(ahead, 'job')} in its partition`;
    if (isPaused) return `Waits for the paused queue to resume${position}.`;
    if (reason != null) return `Waits${behind == null ? '' : ` for job ${behind}`} because ${reason}.`;
    return `Waits for a worker${position}. ${workers === 0 ? 'No worker is' : `${counted(workers, 'worker')} ${workers === 1 ? 'is' : 'are'}`} connected.`;
  }
  if (state === 'running') return `Attempt ${count(deliveries)} is running${worker == null ? '' : ` on ${worker}`}.`;
  if (state === 'dead')
    return `Dead${deadSinceMs == null ? '' : ` since ${dateTime(deadSinceMs)}`}. It runs again only if you retry it.`;
  const when = finishedMs == null ? '' : ` at ${dateTime(finishedMs)}`;
  if (state === 'completed') return `A worker completed this job${when}.`;
  if (outcome === 'rejected') return `This job failed${when}. It has no dead letter, so it cannot be retried.`;
  if (state === 'dropped') return `This job was dropped${when}. It did not complete.`;
  if (state === 'finished') return 'This job has left the queue, which no longer knows whether it succeeded.';
  return `This job is ${state}.`;
}

function Details({ job, topic, mayRead }: { job: JobDetails; topic: string; mayRead: boolean }): JSX.Element {
  const { isKeyUnknown, state, deliveries, worker, partition, offset, record } = job;
  const { name, priority, maxDeliveries, backoffMs } = job;
  const position = `partition ${partition}, offset ${count(offset)}`;
  const href = linkTo(['topics', topic, 'records'], { partition: String(partition), from: String(offset) });
  // The options of the job have rows of their own.
  const headers = record?.headers
    .filter(({ key }) => key !== OPTIONS_HEADER)
    .map((header) => {
      return [header.key, `${header.value}${record.encoding === 'base64' ? ' (base64)' : ''}`] as const;
    });
  return (
    <section class="card">
      <h2>Details</h2>
      <Facts
        rows={[
          ...(name == null ? [] : [['Name', name] as const]),
          ['Key', isKeyUnknown ? 'unknown' : (ownKeyOf(job) ?? '–')],
          ['Created', <Time key="created" ms={record?.timestampMs} />],
          ...(hasAttemptCount(job) ? [['Attempts used', count(deliveries)] as const] : []),
          ...(maxDeliveries == null ? [] : [['Attempts allowed', count(maxDeliveries)] as const]),
          ...(backoffMs == null ? [] : [['Backoff', backoffMs.map(formatDuration).join(', ')] as const]),
          ...(priority == null ? [] : [['Priority', count(priority)] as const]),
          ...(isFinished(state) ? [] : [['Last worker', worker ?? '–'] as const]),
          [
            'Record',
            mayRead ? (
              <a key="record" href={href}>
                {position}
              </a>
            ) : (
              position
            ),
          ],
        ]}
      />
      {headers !== undefined && headers.length > 0 && (
        <>
          <h2>Headers</h2>
          <Facts rows={headers} />
        </>
      )}
    </section>
  );
}

function Value({ record }: { record: NonNullable<JobDetails['record']> }): JSX.Element {
  const { encoding, value, valueBytes, isCut } = record;
  const bytes = useMemo(
    () =>
      encoding === 'utf8'
        ? new TextEncoder().encode(value)
        : Uint8Array.from(atob(value), (char) => char.charCodeAt(0)),
    [encoding, value],
  );
  return (
    <section class="card">
      <h2>
        Value{' '}
        <span class="quiet">
          {size(valueBytes)}
          {isCut === true && `, truncated to ${size(bytes.length)}: the record has the rest`}
        </span>
      </h2>
      <Excerpt label="Value" bytes={bytes} />
    </section>
  );
}
