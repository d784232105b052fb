/** The history of a job: its failed attempts with their errors, and the timeline of its steps. */
import type { JSX } from 'preact';
import { summarizeError } from '../base/error-info.ts';
import type { JobDetails } from '../client/browser.ts';
import { ErrorDetails } from './error-details.tsx';
import { capitalized, count, dateTime } from './format.ts';
import { wasRetriedAfter } from './job-state.ts';
import { Time } from './ui.tsx';

type JobStep = NonNullable<JobDetails['steps']>[number];

export function Failures({ job }: { job: JobDetails }): JSX.Element | null {
  const { attempts = [], hasEarlierAttempts, error, state } = job;
  if (attempts.length === 0) {
    // Without stored attempts, the queue still has the start of the last error, or the reason for a postponement.
    if (error == null || job.waitsFor?.kind === 'answer') return null;
    return (
      <section class="card">
        <h2>{state === 'postponed' ? 'Reason' : 'Last error'}</h2>
        <pre>{error}</pre>
      </section>
    );
  }
  return (
    <section class="card">
      <h2>
        Failed attempts{' '}
        <span class="quiet">newest first{hasEarlierAttempts && `, only the last ${count(attempts.length)}`}</span>
      </h2>
      {[...attempts].reverse().map(({ timeMs, delivery, worker, error: thrown }, at) => (
        <ErrorDetails key={`${timeMs} ${delivery}`} error={thrown} isOpen={at === 0}>
          <strong>Attempt {delivery}</strong>{' '}
          <span class="quiet">
            <Time ms={timeMs} /> on <bdi>{worker}</bdi>
          </span>
          <br />
        </ErrorDetails>
      ))}
    </section>
  );
}

interface TimelineEvent {
  readonly timeMs: number;
  /** Whether the event happened at an unknown time after `timeMs`. */
  readonly isLater?: true;
  readonly text: string;
  readonly tone?: 'good' | 'fair' | 'bad';
  readonly detail?: string | undefined;
}

export function Timeline({ job, topic }: { job: JobDetails; topic: string }): JSX.Element {
  return (
    <section class="card">
      <h2>Timeline</h2>
      <ol class="timeline">
        {eventsOf(job).map(({ timeMs, isLater, text, tone, detail }, at) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: Events have no id, and their rows have no controls.
          <li key={at} data-tone={tone}>
            <span class="quiet">{isLater ? 'later' : <Time ms={timeMs} />}</span>
            <div>
              {text}
              {detail !== undefined && <pre>{detail}</pre>}
            </div>
          </li>
        ))}
      </ol>
      {job.areResultsHidden && (
        <p class="quiet">The values of steps and answers require the “read” permission on {topic}.steps.</p>
      )}
      {job.state === 'completed' && job.outcome == null && (
        <p class="quiet">Only a queue with “history” keeps the steps and result of a completed job.</p>
      )}
    </section>
  );
}

const OUTCOME_TONES = { completed: 'good', dropped: 'fair', rejected: 'bad' } as const;

function eventsOf(job: JobDetails): readonly TimelineEvent[] {
  const { record, steps = [], attempts = [], deadSinceMs, outcome, finishedMs } = job;
  const events = steps.map((step, at) => eventOf(step, steps.slice(0, at)));
  // The steps keep their stored order, because their times may come from the clocks of different leaders.
  for (const [at, { timeMs, delivery, error }] of attempts.entries()) {
    const failure = { timeMs, text: `Attempt ${delivery} failed`, tone: 'bad', detail: summarizeError(error) } as const;
    const retry: readonly TimelineEvent[] = [
      { timeMs, text: 'Dead-lettered', tone: 'bad' },
      { timeMs, isLater: true, text: 'Retried', tone: 'fair' },
    ];
    const place = events.findLastIndex((event) => event.timeMs <= timeMs) + 1;
    events.splice(place, 0, failure, ...(wasRetriedAfter(job, at) ? retry : []));
  }
  if (record !== undefined) events.unshift({ timeMs: record.timestampMs, text: 'Created' });
  if (deadSinceMs != null) events.push({ timeMs: deadSinceMs, text: 'Dead-lettered', tone: 'bad' });
  if (outcome != null && finishedMs != null)
    events.push({ timeMs: finishedMs, text: endOf(job) ?? capitalized(outcome), tone: OUTCOME_TONES[outcome] });
  return events;
}

function endOf({ canceledBy, isReplaced, isMoved, isExpired }: JobDetails): string | undefined {
  if (canceledBy != null) return `Canceled by ${canceledBy}`;
  if (isMoved) return 'Redriven into another queue';
  if (isExpired) return 'Its dead letter was removed';
  return isReplaced ? 'Replaced by a newer job with its name' : undefined;
}

function eventOf(
  { kind, timeMs, name, answeredBy, delivery, untilMs, end, result, isCut }: JobStep,
  earlier: readonly JobStep[],
): TimelineEvent {
  const detail = isCut ? `${result}… (truncated)` : result;
  const until = untilMs == null ? '' : ` until ${dateTime(untilMs)}`;
  switch (kind) {
    case 'attempt':
      return { timeMs, text: `Attempt ${delivery} ${beginningOf(delivery!, earlier)}` };
    case 'step':
      return { timeMs, text: `Step “${name}” completed`, tone: 'good', detail };
    case 'answer':
      return {
        timeMs,
        text: `Answer to “${name}” received${answeredBy == null ? '' : ` from ${answeredBy}`}`,
        tone: 'good',
        detail,
      };
    case 'sleep':
      return end == null
        ? { timeMs, text: `Sleeping in “${name}”${until}`, tone: 'fair' }
        : { timeMs, text: `Sleep “${name}” ended` };
    case 'wait':
      if (end == null) return { timeMs, text: `Waiting for “${name}”${until}`, tone: 'fair' };
      return {
        timeMs,
        text: end === 'timed-out' ? `Wait for “${name}” timed out` : `Resumed with the answer to “${name}”`,
      };
  }
}

/** A sleep or a wait uses up no attempt, and a retry of a dead job counts from 1 again. */
function beginningOf(delivery: number, earlier: readonly JobStep[]): string {
  const previous = earlier.findLast(({ kind }) => kind === 'attempt')?.delivery ?? 0;
  if (delivery > previous) return 'started';
  const wait = earlier.findLast(({ kind }) => kind === 'sleep' || kind === 'wait');
  return delivery === previous && wait !== undefined && wait.end == null ? 'resumed' : 'started again';
}
