/**
 * Sends what is due to one target, in due order, each record once. The sender is an idempotent producer whose epoch and
 * sequence are replicated state of `.later`:
 *
 *   1. `lot` is committed: these records, from this sequence on.
 *   2. They are appended to the target as one batch under that sequence.
 *   3. `relayed` is committed: everything up to the last of them was sent.
 *
 * Whatever fails, the lot is sent again as it was committed, by this leader or the next one:
 *
 *   - Before 1 nothing was sent, and the next leader finds the records in their minute.
 *   - Between 1 and 2 the target has `sequence` as the next one, and takes the batch.
 *   - Between 2 and 3 it has a higher one, and acknowledges the batch without appending it. The same holds for the late
 *     request of an earlier leader.
 *   - After 3 the place of the last record hides all of them. Nothing that comes later is due before it: the leader
 *     accepts only what is due after the time that it has closed (later-leader.ts).
 *
 * Records that belong to another partition by now are moved before 1, and those that the target refuses for good are
 * dropped after their lot was aborted (revisions.ts). So a lot never changes while its outcome is unknown.
 *
 * The target forgets a producer seven days after its last append. So a way that was idle for a day begins a new epoch.
 * A lot that surely never arrived is given back, and has no age. A person decides about one that may have arrived more
 * than six days ago.
 */
import type { Env } from '../../base/env.ts';
import type { AppendRequest } from '../../broker/api.ts';
import { clusterProducerId } from '../../broker/cluster-producers.ts';
import { expectAppended } from '../../broker/leader-requests.ts';
import type { Catalog, CatalogTopic } from '../../machines/index.ts';
import type { StreamLog } from '../../node/index.ts';
import { assert, decodeRecords, LogError } from '../../protocol/index.ts';
import type { Deliveries } from './deliveries.ts';
import { ROUTING_LEVEL } from './later-topic.ts';
import { encodeLaterCommand, type Later, type LaterCommand, minuteOf, type Way } from './machine/index.ts';
import type { Item } from './minute.ts';
import type { Minutes } from './minutes.ts';
import { type Revision, rerouted, withoutRefused } from './revisions.ts';
import { batchOf, followsKeys, hasStrayKeys } from './routing.ts';
import type { Waiting } from './waiting.ts';

export interface TargetSenderParts {
  readonly env: Env;
  /** Of the partition of `.later`. */
  readonly groupId: number;
  readonly machine: Later;
  readonly minutes: Minutes;
  readonly deliveries: Deliveries;
  readonly log: Pick<StreamLog, 'propose'>;
  readonly batchBytesMax: number;
  catalog(): Pick<Catalog, 'topicOfGroup' | 'isDeleted' | 'level'>;
  tryRaiseLevel(level: number): Promise<unknown>;
  /**
   * Commits changes to waiting batches.
   * @param rewinds How often the clock had gone back when they were chosen.
   * @returns false: it went back since, and nothing was changed.
   */
  revise(revisions: readonly Revision[], rewinds: number): Promise<boolean>;
  append(request: AppendRequest): Promise<unknown>;
  /** Everything that is due until then can be read, and nothing more will be. */
  readyMs(): number;
  onSent(records: number): void;
  onDropped(records: number): void;
  /** This node leads the partition no more. */
  isEnded(): boolean;
}

/** Why nothing more is sent for now. */
export interface Trouble {
  readonly what: string;
  /** An operator must decide whether to resend or drop. */
  readonly needsOperator: boolean;
  /** An operator may decide that, also about a stall that can end by itself. */
  readonly isResolvable: boolean;
}

/** An append of a lot that has failed. */
interface Attempt {
  readonly way: Way;
  readonly waiting: readonly Waiting[];
  /** The name of the topic. */
  readonly name: string;
  /** Nobody has sent the lot before. */
  readonly isFirst: boolean;
}

/** Of the records of a lot, unless a single batch has more. */
const LOT_BYTES_MAX = 1024 * 1024;
const APPEND_MS = 5_000;
const DAY_MS = 24 * 3_600_000;
const IDLE_MS_MAX = DAY_MS;
const LOT_MS_MAX = 6 * DAY_MS;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 10_000;
/** The target does not know the producer any more. */
const FORGOTTEN: readonly string[] = ['SEQUENCE_GAP', 'PRODUCER_FENCED'];
/** The target will refuse the same batch again. */
const FINAL: readonly string[] = ['TOO_LARGE', 'INVALID', 'FORBIDDEN'];

export class TargetSender {
  readonly #parts: TargetSenderParts;
  readonly #target: number;
  /** With records for the target that may not have been sent. */
  readonly #minutes = new Set<number>();
  /** Buckets that were revised since they were last read. */
  readonly #revised = new Set<number>();
  /** What `later resolve --drop` drops: the records that the target refused in the last attempt. */
  #refused: readonly Revision[] | undefined;
  /** Batches that are still to be sent one by one, to find the one for which their lot was refused. */
  #singly = 0;
  #trouble: Trouble | undefined;
  #oldestMs: number | undefined;
  /** Sending or resolving, of which one runs at a time. It never rejects with a LogError. */
  #work: Promise<unknown> | undefined;
  #isOver = false;
  #retryAtMs = 0;
  #retryMs = RETRY_MS_MIN;

  constructor(parts: TargetSenderParts, target: number) {
    this.#parts = parts;
    this.#target = target;
  }

  get trouble(): Trouble | undefined {
    return this.#trouble;
  }

  /** The due time of the first record that is under way or cannot be sent. */
  get oldestMs(): number | undefined {
    return this.#oldestMs;
  }

  /** The target was deleted, and nothing is left of it. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** It works on what was due before the minute. */
  isBehind(minute: number): boolean {
    return this.#work !== undefined && this.#trouble === undefined && (this.#firstMinute ?? minute) < minute;
  }

  /** The minute has records for the target. */
  add(minute: number): void {
    this.#minutes.add(minute);
  }

  needs(minute: number): boolean {
    return this.#minutes.has(minute);
  }

  /** Sends what is due. One call works at a time; others return at once. */
  send(): void {
    const { env, isEnded, machine, catalog } = this.#parts;
    const target = this.#target;
    if (this.#work !== undefined || isEnded() || env.clock.monotonicMs() < this.#retryAtMs) return;
    if (this.#minutes.size === 0 && machine.way(target).lot === undefined && !catalog().isDeleted(target)) return;
    this.#work = this.#sendAll()
      .then(
        () => {
          this.#trouble = undefined;
          this.#oldestMs = undefined;
          this.#retryMs = RETRY_MS_MIN;
        },
        (error: unknown) => {
          // Any other error is a broken invariant.
          if (!LogError.is(error)) throw error;
          this.#failed(error);
        },
      )
      .finally(() => {
        this.#work = undefined;
      });
  }

  /** Sends records again that were refused or may have arrived, or drops them. @returns how many. */
  async resolve(isDropped: boolean): Promise<number> {
    if (this.#trouble?.isResolvable !== true) return 0;
    while (this.#work !== undefined) await this.#work;
    const resolved = this.#resolve(isDropped);
    // The caller gets the error.
    this.#work = Promise.allSettled([resolved]);
    try {
      return await resolved;
    } finally {
      this.#work = undefined;
      this.#retryAtMs = 0;
    }
  }

  async #resolve(isDropped: boolean): Promise<number> {
    const { machine } = this.#parts;
    const target = this.#target;
    const { lot, epoch, sequence } = machine.way(target);
    const refused = this.#refused;
    if (refused !== undefined) {
      if (isDropped) {
        this.#refused = undefined;
        if (lot !== undefined) await this.#propose({ kind: 'recall', target, epoch: epoch + 1 });
        await this.#dropRefused(refused, 'an operator dropped delayed records that their topic refuses');
      }
      return droppedBy(refused);
    }
    if (lot === undefined || this.#trouble?.needsOperator !== true) return 0;
    if (isDropped) await this.#propose({ kind: 'relayed', target, epoch, sequence });
    await this.#propose({ kind: 'recall', target, epoch: epoch + 1 });
    return lot.records;
  }

  async #sendAll(): Promise<void> {
    const { machine, minutes, catalog, isEnded, readyMs, batchBytesMax } = this.#parts;
    const target = this.#target;
    this.#refused = undefined;
    while (!isEnded()) {
      if (catalog().isDeleted(target)) return await this.#drop();
      for (const minute of this.#revised) {
        await minutes.load(minute, Number.POSITIVE_INFINITY);
        this.#revised.delete(minute);
      }
      const way = machine.way(target);
      if (way.lot !== undefined) {
        await this.#deliver(way, undefined);
        continue;
      }
      const { rewinds } = machine;
      const untilMs = readyMs();
      const minute = this.#firstMinute;
      if (minute === undefined || minute > minuteOf(untilMs)) return;
      const loaded = await minutes.load(minute, untilMs);
      const bytesMax = this.#singly > 0 ? 0 : Math.min(LOT_BYTES_MAX, batchBytesMax);
      const items = loaded.choose(target, way, { untilMs, bytesMax });
      if (items.length > 0) await this.#begin(way, items, rewinds);
      // More may be due in the present one.
      else if (minute === minuteOf(untilMs)) return;
      else this.#minutes.delete(minute);
    }
  }

  get #firstMinute(): number | undefined {
    let first: number | undefined;
    for (const minute of this.#minutes) if (first === undefined || minute < first) first = minute;
    return first;
  }

  /** The target was deleted, and takes what waits for it along. */
  async #drop(): Promise<void> {
    const { machine, minutes, readyMs, onDropped } = this.#parts;
    const target = this.#target;
    const way = machine.way(target);
    const untilMs = readyMs();
    this.#parts.deliveries.droppedAll(target);
    for (const minute of [...this.#minutes].filter((one) => one < minuteOf(untilMs))) {
      let dropped = 0;
      for (const { records } of (await minutes.load(minute, untilMs)).left(target, way)) dropped += records;
      onDropped(dropped);
      this.#minutes.delete(minute);
    }
    if (this.#minutes.size > 0) return;
    if (machine.has(target)) await this.#propose({ kind: 'forget', target });
    this.#isOver = true;
  }

  async #begin(way: Way, items: readonly Item[], rewinds: number): Promise<void> {
    const { env, machine, minutes } = this.#parts;
    const target = this.#target;
    const isOld = way.sinceMs > 0 && env.clock.nowMs() - way.sinceMs > IDLE_MS_MAX;
    const place = isOld ? { epoch: way.epoch + 1, sequence: 0 } : { epoch: way.epoch, sequence: way.sequence };
    const places = items.map(({ place }) => place);
    const records = items.reduce((sum, item) => sum + item.records, 0);
    this.#oldestMs = items[0]!.dueMs;
    // While others load their minutes, this one may have to make room.
    const held = items.map(({ batch }) => batch);
    const missing = places.filter((_, at) => held[at] === undefined);
    const read = new Map((await minutes.read(missing)).map(({ place, batch }) => [place, batch]));
    const known = items.map((item, at): Waiting => ({ ...item, batch: held[at] ?? read.get(item.place)! }));
    if (await this.#reroute(known, rewinds)) return;
    const { dueMs, id } = items.at(-1)!;
    const last = { dueMs, id };
    const isBegun = await this.#propose({ kind: 'lot', target, ...place, rewinds, places, records, last });
    if (isBegun) await this.#deliver(machine.way(target), known);
  }

  /** Moves the records whose keys belong to other partitions by now. @returns false if there are none to move. */
  async #reroute(batches: readonly Waiting[], rewinds: number): Promise<boolean> {
    const topic = this.#topic;
    const strays = batches.filter((waiting) => hasStrayKeys(topic, waiting) && followsKeys(topic, waiting));
    if (!strays.every((waiting) => this.#mayMove(waiting))) await this.#parts.tryRaiseLevel(ROUTING_LEVEL);
    const movable = strays.filter((waiting) => this.#mayMove(waiting));
    if (movable.length === 0) return false;
    await this.#revise(rerouted(topic, movable), rewinds);
    return true;
  }

  /** A leader of 0.3.0 would report a moved batch as canceled. */
  #mayMove({ isCommitted }: Waiting): boolean {
    return isCommitted || this.#parts.catalog().level >= ROUTING_LEVEL;
  }

  /** @throws LogError NOT_YET */
  get #topic(): CatalogTopic {
    const topic = this.#parts.catalog().topicOfGroup(this.#target);
    if (topic === undefined) throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    return topic;
  }

  /** @param known What is in the lot, which nobody has sent yet. Undefined: it has to be read, and may have arrived. */
  async #deliver(way: Way, known: readonly Waiting[] | undefined): Promise<void> {
    const { env, groupId, minutes, deliveries, catalog, append, onSent } = this.#parts;
    const target = this.#target;
    const { epoch, sequence, sinceMs } = way;
    const lot = way.lot!;
    const topic = this.#topic;
    const nowMs = env.clock.nowMs();
    if (nowMs - sinceMs > LOT_MS_MAX) {
      throw undecided(lot.records, topic.name, `has not acknowledged them since ${new Date(sinceMs).toISOString()}`);
    }
    const waiting = known ?? (await minutes.read(lot.places));
    assert(waiting.length === lot.places.length, 'a minute is not deleted before all of it was sent');
    this.#oldestMs = waiting[0]!.dueMs;
    const { partition } = topic.partitions.find((placed) => placed.groupId === target)!;
    const producer = { id: clusterProducerId(groupId), epoch, sequence };
    const isFirst = known !== undefined;
    // Without `isAnywhere` the target refuses records outside their stream, of which this node may not know yet.
    // A leader of 0.3.0 always sets it, and its request may still arrive, so such a lot must not be refused and moved.
    const isAnywhere =
      (!isFirst && catalog().level < ROUTING_LEVEL) ||
      waiting.some((one) => hasStrayKeys(topic, one) && !(followsKeys(topic, one) && this.#mayMove(one)));
    const where = { topic: { id: topic.id }, partition, isAnywhere, redirect: false } as const;
    try {
      await append({ ...where, batch: joined(waiting), producer, timeoutMs: APPEND_MS });
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return await this.#onRefusal(error, { way, waiting, name: topic.name, isFirst });
    }
    this.#singly = Math.max(0, this.#singly - 1);
    await this.#propose({ kind: 'relayed', target, epoch, sequence });
    onSent(lot.records);
    for (const { id } of waiting) deliveries.settled(id);
  }

  /** Aborts a lot that is known not to have arrived. @throws LogError unless the sender can go on at once. */
  async #onRefusal(error: LogError, { way, waiting, name, isFirst }: Attempt): Promise<void> {
    const target = this.#target;
    const { code, details } = error;
    const { records } = way.lot!;
    // A target checks producers before streams, so a lot that is refused for its streams did not arrive earlier either.
    const isForStreams = details.records !== undefined;
    const isForgotten = FORGOTTEN.includes(code);
    const isOnlyRequest = isFirst && error.outcome === 'none';
    // The target may have room again when an earlier request arrives, so the lot keeps its epoch and sequence.
    if (code === 'STREAMS_FULL' && !isOnlyRequest) throw this.#offerDrop(error, waiting, name);
    if (!isForStreams && !isOnlyRequest) {
      if (isForgotten) throw undecided(records, name, 'does not know any more what it got');
      throw FINAL.includes(code) ? undecided(records, name, `refuses them now (${error.message})`) : error;
    }
    // Late requests with the aborted lot are refused for the same reason, and fenced once the new epoch has appended.
    const epoch = isForStreams || isForgotten ? Math.max(way.epoch, details.epoch ?? 0) + 1 : way.epoch;
    await this.#propose({ kind: 'recall', target, epoch });
    if (isForgotten) return;
    if (code === 'CLOSED_STREAM') {
      const refused = withoutRefused(waiting, error);
      return await this.#dropRefused(refused, 'records for later were dropped: their stream is closed');
    }
    if (code === 'INVALID' && isForStreams) {
      throw new LogError('NOT_YET', 'The records belong to another partition by now, and will be sent there.');
    }
    if (code === 'TOO_LARGE' && waiting.length > 1) {
      this.#singly = waiting.length;
      return;
    }
    if (!FINAL.includes(code) && code !== 'STREAMS_FULL') throw error;
    throw this.#offerDrop(error, waiting, name);
  }

  /** Remembers the refused records for `later resolve --drop`. @returns the error, with that advice. */
  #offerDrop(error: LogError, waiting: readonly Waiting[], name: string): LogError {
    this.#refused = withoutRefused(waiting, error);
    const advice = `To drop the refused records, run \`logdrive later resolve ${name} --drop\`.`;
    return new LogError(error.code, `${error.message} ${advice}`, { cause: error });
  }

  async #dropRefused(revisions: readonly Revision[], message: string): Promise<void> {
    const { env, machine, catalog, onDropped } = this.#parts;
    assert(revisions.length > 0, 'an append is refused for one of its records');
    if (!(await this.#revise(revisions, machine.rewinds))) return;
    const records = droppedBy(revisions);
    onDropped(records);
    env.logger.warn({ topic: catalog().topicOfGroup(this.#target)?.name, batches: revisions.length, records }, message);
  }

  #revise(revisions: readonly Revision[], rewinds: number): Promise<boolean> {
    // Before the append, which may also take effect if it fails.
    for (const { waiting } of revisions) this.#revised.add(minuteOf(waiting.dueMs));
    return this.#parts.revise(revisions, rewinds);
  }

  #failed(error: LogError): void {
    const { env, isEnded, catalog } = this.#parts;
    // Another node leads the partition, and goes on.
    if (isEnded() || error.code === 'NOT_LEADER') return;
    const needsOperator = FORGOTTEN.includes(error.code) || FINAL.includes(error.code);
    if (error.message !== this.#trouble?.what) {
      const fields = { topic: catalog().topicOfGroup(this.#target)?.name, target: this.#target, err: error };
      if (needsOperator) env.logger.error(fields, 'records that are due wait until a person decides about them');
      else env.logger.warn(fields, 'records that are due cannot be appended; retrying');
    }
    this.#trouble = { what: error.message, needsOperator, isResolvable: needsOperator || this.#refused !== undefined };
    this.#retryAtMs = env.clock.monotonicMs() + this.#retryMs;
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
  }

  async #propose(command: LaterCommand): Promise<boolean> {
    return expectAppended(await this.#parts.log.propose(encodeLaterCommand(command))).result as boolean;
  }
}

function droppedBy(revisions: readonly Revision[]): number {
  return revisions.reduce((sum, { dropped }) => sum + dropped, 0);
}

function undecided(records: number, topic: string, why: string): LogError {
  const what = `${records} records may be in topic "${topic}" or not: it ${why}.`;
  const advice = `Look there, then run \`logdrive later resolve ${topic}\`, with --drop if it has them.`;
  return new LogError('SEQUENCE_GAP', `${what} ${advice}`, { outcome: 'unknown' });
}

/** One batch with the records of all. The target writes into it. */
function joined(waiting: readonly Waiting[]): Uint8Array {
  if (waiting.length === 1) return new Uint8Array(waiting[0]!.batch);
  return batchOf(waiting.flatMap(({ batch }) => decodeRecords(batch)));
}
