/**
 * Keeps deleted streams deleted. Invariant: a delayed or prepared record that was acknowledged before a deletion began
 * is canceled, or arrives before the deletion's marker. A deletion has these steps:
 *
 *   1. The waiting records are found. If any cannot be canceled, the deletion is refused, and nothing has changed.
 *   2. A conditional deletion closes the stream at the wanted version, so that a conflict cancels nothing.
 *   3. The delayed records are canceled. Those that fall due meanwhile are awaited: they arrive or are dropped.
 *   4. The marker is appended.
 *
 * Without waiting records, 2 and 3 are skipped. After a crash before 4 the stream still exists, and the caller has no
 * acknowledgment. The same call then finishes the deletion, because the marker of 2 names the version that it wanted.
 */
import { Backoff } from '../../base/backoff.ts';
import { sleep } from '../../base/sleep.ts';
import type { Waiting, WaitingRecords } from '../../broker/appends/waiting-records.ts';
import type { Context } from '../../broker/feature.ts';
import { failAsUnknown } from '../../broker/leaders/leader-requests.ts';
import { type CatalogTopic, isReadOnly } from '../../machines/index.ts';
import { assert, jobsTopicOf, LogError } from '../../protocol/index.ts';

/** How long one step waits for due records to arrive. */
const DUE_MS = 2_000;
const POLL_MS_MIN = 10;
const POLL_MS_MAX = 250;
const RETRY_AFTER_MS = 200;

export class WaitingOfStreams {
  readonly #context: Pick<Context, 'env' | 'host'>;
  readonly #records: () => WaitingRecords;

  constructor(context: Pick<Context, 'env' | 'host'>, records: () => WaitingRecords) {
    this.#context = context;
    this.#records = records;
  }

  /** Returns those of the streams for which any record is waiting. */
  async among(topic: CatalogTopic, streams: readonly string[]): Promise<ReadonlySet<string>> {
    const found = this.#isExempt(topic) ? [] : await this.#records().findWaiting(topic, streams);
    return new Set(found.map(({ stream }) => stream));
  }

  /**
   * Step 1.
   * @returns whether there are records to cancel.
   * @throws LogError NOT_YET or INVALID if a record cannot be canceled.
   */
  async hasDelayed(topic: CatalogTopic, streams: readonly string[]): Promise<boolean> {
    if (this.#isExempt(topic)) return false;
    const found = await this.#whenNoneIsDue(() => this.#records().findWaiting(topic, streams));
    const obstacle = found.find(({ kind }) => kind === 'shared') ?? found.find(({ kind }) => kind !== 'delayed');
    if (obstacle !== undefined) throw refusalBy(obstacle, topic.name);
    return found.length > 0;
  }

  /** Step 3. @throws LogError with the outcome 'unknown', because the deletion has begun. */
  async cancel(topic: CatalogTopic, streams: readonly string[]): Promise<void> {
    const [left] = await this.#whenNoneIsDue(() => this.#records().cancelWaiting(topic, streams)).catch(failAsUnknown);
    if (left !== undefined) failAsUnknown(refusalBy(left, topic.name));
  }

  /** Repeats a request while it finds due records, for a limited time. */
  async #whenNoneIsDue(ask: () => Promise<readonly Waiting[]>): Promise<readonly Waiting[]> {
    const { clock, timers } = this.#context.env;
    const deadlineMs = clock.monotonicMs() + DUE_MS;
    const backoff = new Backoff(POLL_MS_MIN, POLL_MS_MAX);
    for (;;) {
      const found = await ask();
      if (!found.some(({ kind }) => kind === 'due') || clock.monotonicMs() >= deadlineMs) return found;
      await sleep(timers, backoff.next());
    }
  }

  /** A read-only topic refuses the marker. The streams of internal topics and of steps end with each job or run. */
  #isExempt(topic: CatalogTopic): boolean {
    const jobs = jobsTopicOf(topic.name);
    const hasSteps = jobs !== undefined && this.#context.host.catalog.topic(jobs)?.queues !== undefined;
    return hasSteps || topic.name.startsWith('.') || isReadOnly(topic);
  }
}

function refusalBy({ stream, kind, id }: Waiting, topic: string): LogError {
  assert(kind !== 'delayed', 'a deletion cancels a batch that has only records of its streams');
  const what = `Stream ${JSON.stringify(stream)} cannot be deleted`;
  if (kind === 'shared') {
    const why = `the delayed batch ${id} has records for it and for other streams. Cancel that batch first.`;
    return new LogError('INVALID', `${what}: ${why}`, { details: { topic } });
  }
  const why =
    kind === 'prepared'
      ? `the open outbox transaction ${id} has a record for it. Delete it again after that transaction's verdict.`
      : `the due batch ${id} has a record for it. Delete it again, or see \`logdrive later ls ${topic}\`.`;
  return new LogError('NOT_YET', `${what} yet: ${why}`, { details: { topic, retryAfterMs: RETRY_AFTER_MS } });
}
