/**
 * Takes the next step of one stored schedule, by the rules of protocol/schedule. A run has three steps:
 *
 *   1. Begin: the table commits the run's due time and its target partition.
 *   2. The record is appended there as the schedule's producer, with the due time as the epoch.
 *   3. The table commits that the run is done, or that the attempt has failed.
 *
 * Why no crash loses, doubles or miscounts a run:
 *
 *   - Before 1, nothing was sent.
 *   - From 1 on the row has a target, until it is known whether the record arrived. Nothing else is attempted
 *     meanwhile, so a later run cannot supersede one that may be done. A leader writes only within its term.
 *   - Whoever finds a target asks that partition with a fence (delivery.ts). If the record has arrived, the run
 *     is done. Otherwise it never will, even from a deposed leader, and the next attempt uses a new producer id.
 *   - If the table has lost entries, a later run may make the partition refuse the fence. Those entries had gone
 *     past this run, so it is done.
 */
import { onLogError } from '../../base/background.ts';
import type { AppendRequest, Caller } from '../../broker/api.ts';
import type { Context } from '../../broker/feature.ts';
import { expectCurrentCatalog } from '../../broker/nodes/catalog-sync.ts';
import { type CatalogTopic, isReadOnly, mirrorOf } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import { encodeRecordBatch, LogError, routingKeyOf } from '../../protocol/index.ts';
import {
  accepted,
  active,
  begun,
  done,
  epochOf,
  FAILURE_CHARS_MAX,
  newTarget,
  nextStep,
  requestedMsOf,
  runAfter,
  type ScheduleState,
  settledUntil,
  type Target,
} from '../../protocol/schedule/index.ts';
import type { Authors } from './authors.ts';
import { payerOf, type Row } from './machine/index.ts';
import type { Rows } from './rows.ts';
import { batchOf, jobOf } from './stored-record.ts';

/** When to take the next step. */
export type Outcome =
  /** At `wakeMs`. If it is absent, the row decides. */
  | { readonly kind: 'continue'; readonly wakeMs?: number }
  /** After a back-off, or when the next run is due. */
  | { readonly kind: 'failed'; readonly nextRunMs: number }
  /** When permissions have changed, or when the next run is due. */
  | { readonly kind: 'refused'; readonly nextRunMs: number };

/** How long a finished schedule stays listed. Storing it again starts no more runs, and renews this time. */
export const FINISHED_KEPT_MS: number = 7 * 24 * 3_600_000;
const APPEND_MS = 5_000;
const NEVER = Number.POSITIVE_INFINITY;
const CONTINUE: Outcome = { kind: 'continue' };

export class Runs {
  readonly #context: Context;
  readonly #rows: Rows;
  readonly #authors: Authors;
  readonly #caller: Caller = { name: 'schedules', address: '', protocol: 'in-process', inflightBytes: 0 };

  constructor(context: Context, rows: Rows, authors: Authors) {
    this.#context = context;
    this.#rows = rows;
    this.#authors = authors;
  }

  /** When step() has something to do, unless the catalog changes. This evaluates no cron expression. */
  wakeMsOf(row: Row): number {
    const { state, nextMs, pausedBy, isRevoked, finishedMs } = row.progress;
    if (this.#rows.isOrphaned(row) || this.#isNewlyRevoked(row)) return 0;
    const topic = this.#rows.topicOf(row);
    if (topic === undefined || mirrorOf(topic) !== undefined) return NEVER;
    if (state.target !== undefined) return 0;
    if (finishedMs !== undefined) return finishedMs + FINISHED_KEPT_MS;
    if (pausedBy !== undefined || isRevoked === true || isReadOnly(topic)) return NEVER;
    return requestedMsOf(state) === undefined ? nextMs : 0;
  }

  /**
   * @param joinedMs When the leader noticed that the step is due. A wait for its turn does not make a run a missed one.
   * @throws LogError if the table cannot be written.
   */
  async step(row: Row, joinedMs: number): Promise<Outcome> {
    const { env, removalClock } = this.#context;
    const { state, finishedMs } = row.progress;
    if (this.wakeMsOf(row) > env.clock.nowMs()) return CONTINUE;
    if (this.#rows.isOrphaned(row)) return await this.#delete(row);
    if (this.#isNewlyRevoked(row)) return await this.#markRevoked(row);
    if (state.target !== undefined) return await this.#resolve(row, state.target);
    if (finishedMs !== undefined) {
      const isExpired = removalClock.isExpired(FINISHED_KEPT_MS, finishedMs);
      return isExpired ? await this.#delete(row) : { kind: 'continue', wakeMs: env.clock.nowMs() + 3_600_000 };
    }
    const topic = this.#rows.topicOf(row)!;
    const { kind, dueMs } = await this.#rows.sliced(() => nextStep(state, env.clock.nowMs(), joinedMs));
    if (kind === 'wait') return { kind: 'continue', wakeMs: dueMs };
    if (kind === 'run') return await this.#attempt(row, topic, dueMs);
    await this.#write(row, () => (kind === 'skip' ? settledUntil(state, dueMs) : accepted(state, dueMs)));
    return CONTINUE;
  }

  async #attempt(row: Row, topic: CatalogTopic, dueMs: number): Promise<Outcome> {
    const { env, host, routes } = this.#context;
    const { name, definition, progress } = row;
    const { author, importers = [] } = definition;
    const job = await this.#rows.sliced(() => jobOf(definition.record));
    const { key } = job.record;
    const begin = (): ScheduleState => begun(progress.state, dueMs);
    try {
      for (const one of [author, ...importers]) this.#authors.expectMayRun(one, { name, topic: topic.name, key });
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return await this.#fail(row, begin, error, error.retriable ? 'failed' : 'refused');
    }
    const { clusterId } = host.catalog;
    const target = newTarget({ dueMs, clusterId }, topic, routingKeyOf({ ...job.options, key }) ?? name);
    const { groupId } = topic.partitions[target.partition]!;
    // Waiting for a leader would hold up the schedules of other partitions.
    if (routes.leader(groupId) === undefined) return await this.#fail(row, begin, routes.withoutLeader(groupId));
    const sent = await this.#write(row, () => ({ ...active(begin(), env.clock.nowMs()), target }));
    const { state } = sent.progress;
    try {
      const append = (): Promise<unknown> =>
        this.#authors.append(payerOf(definition), {
          ...requestOf(state, target),
          ...batchOf(job, dueMs, env.clock.nowMs()),
        });
      await this.#rows.sliced(append);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return await this.#fail(sent, () => (error.outcome === 'none' ? { ...state, target: undefined } : state), error);
    }
    return await this.#finish(sent, dueMs);
  }

  /** Finds out whether the record of a begun run has arrived. */
  async #resolve(row: Row, target: Target): Promise<Outcome> {
    const { state } = row.progress;
    const hasArrived = await this.#fence(state, target).catch(
      onLogError((error) => error.code === 'PRODUCER_FENCED' || error),
    );
    if (LogError.is(hasArrived)) return await this.#fail(row, () => state, hasArrived);
    if (hasArrived) return await this.#finish(row, target.dueMs);
    await this.#write(row, () => ({ ...state, id: this.#rows.newProducerId(), target: undefined }));
    return CONTINUE;
  }

  /** @returns whether the record has arrived. */
  async #fence(state: ScheduleState, target: Target): Promise<boolean> {
    const { env, host, produce, routes } = this.#context;
    // The schedule may have been moved to another topic since, and the old one deleted.
    const isKnown = (): boolean => host.catalog.topic(target.topic)?.id === target.topicId;
    if (!isKnown()) await expectCurrentCatalog(this.#context);
    if (!isKnown()) return false;
    const { groupId } = routes.partition({ id: target.topicId }, target.partition).partition;
    if (routes.leader(groupId) === undefined) throw routes.withoutLeader(groupId);
    // A fence appends nothing, but its batch is checked, and a compacted topic demands a key.
    const record = { key: Buffer.from('fence'), value: new Uint8Array(0) };
    const batch = encodeRecordBatch([record], { nowMs: env.clock.nowMs(), crc32c });
    return (await produce.append({ ...requestOf(state, target), batch, isFence: true }, this.#caller)).isDuplicate;
  }

  async #finish(row: Row, dueMs: number): Promise<Outcome> {
    await this.#write(row, () => done(row.progress.state, dueMs));
    this.#context.metrics.add('logdrive_stored_schedule_runs_total');
    return CONTINUE;
  }

  async #fail(
    row: Row,
    compute: () => ScheduleState,
    error: LogError,
    kind: 'failed' | 'refused' = 'failed',
  ): Promise<Outcome> {
    const { env } = this.#context;
    const failedMs = env.clock.nowMs();
    const failure = error.message.slice(0, FAILURE_CHARS_MAX);
    env.logger.debug({ schedule: row.name, code: error.code }, 'a run of a stored schedule failed');
    const { state } = (await this.#write(row, () => ({ ...compute(), failure }))).progress;
    return { kind, nextRunMs: await this.#rows.sliced(() => runAfter(state, failedMs)) };
  }

  #isNewlyRevoked({ definition: { author, importers }, progress }: Row): boolean {
    if (progress.isRevoked === true) return false;
    return this.#authors.isRevoked(author) || importers?.some((one) => this.#authors.isRevoked(one)) === true;
  }

  async #markRevoked(row: Row): Promise<Outcome> {
    await this.#rows.update(row, () => ({ ...row.progress, isRevoked: true }));
    return CONTINUE;
  }

  async #delete({ name }: Row): Promise<Outcome> {
    await this.#rows.delete(name);
    return CONTINUE;
  }

  #write(row: Row, compute: () => ScheduleState): Promise<Row> {
    return this.#rows.update(row, () => ({ ...row.progress, state: compute() }));
  }
}

function requestOf({ id }: ScheduleState, target: Target): Omit<AppendRequest, 'batch'> {
  const producer = { id, epoch: epochOf(target), sequence: 0 };
  return {
    topic: { id: target.topicId },
    partition: target.partition,
    producer,
    redirect: false,
    timeoutMs: APPEND_MS,
  };
}
