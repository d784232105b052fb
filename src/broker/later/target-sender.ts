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
 * The target forgets a producer seven days after its last append. So a way that was idle for a day begins a new epoch.
 * A lot that surely never arrived is given back, and has no age. A person decides about one that may have arrived more
 * than six days ago.
 */
import type { Env } from '../../env.ts';
import {
  type Catalog,
  encodeLaterCommand,
  type Later,
  type LaterCommand,
  minuteOf,
  type Way,
} from '../../machines/index.ts';
import type { StreamLog } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import { assert, decodeRecords, encodeRecordBatch, FAILURE_TEXT_CHARS_MAX, LogError } from '../../protocol/index.ts';
import type { AppendRequest } from '../api.ts';
import { clusterProducerId } from '../cluster-producers.ts';
import { expectAppended } from '../leader-requests.ts';
import type { Deliveries } from './deliveries.ts';
import type { Chosen } from './minute.ts';
import type { Minutes } from './minutes.ts';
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
  catalog(): Pick<Catalog, 'topicOfGroup' | 'isDeleted'>;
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
  /** It does not end by itself. */
  readonly isUndecided: boolean;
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

export class TargetSender {
  readonly #parts: TargetSenderParts;
  readonly #target: number;
  /** With records for the target that may not have been sent. */
  readonly #minutes = new Set<number>();
  /** Those that the target does not take, such as records of a closed stream. */
  readonly #refused = new Set<number>();
  #trouble: Trouble | undefined;
  #oldestMs: number | undefined;
  #isSending = false;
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
    return this.#isSending && this.#trouble === undefined && (this.#firstMinute ?? minute) < minute;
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
    if (this.#isSending || isEnded() || env.clock.monotonicMs() < this.#retryAtMs) return;
    if (this.#minutes.size === 0 && machine.way(target).lot === undefined && !catalog().isDeleted(target)) return;
    this.#isSending = true;
    this.#sendAll()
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
        this.#isSending = false;
      });
  }

  /** Sends records again that may have arrived, or drops them. @returns how many. */
  async resolve(isDropped: boolean): Promise<number> {
    const target = this.#target;
    const { lot, epoch, sequence } = this.#parts.machine.way(target);
    if (lot === undefined || this.#trouble?.isUndecided !== true || this.#isSending) return 0;
    if (isDropped) await this.#propose({ kind: 'relayed', target, epoch, sequence });
    await this.#propose({ kind: 'recall', target, epoch: epoch + 1 });
    this.#retryAtMs = 0;
    return lot.records;
  }

  async #sendAll(): Promise<void> {
    const { machine, minutes, catalog, isEnded, readyMs, batchBytesMax, onDropped } = this.#parts;
    const target = this.#target;
    while (!isEnded()) {
      if (catalog().isDeleted(target)) return await this.#drop();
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
      const bytesMax = Math.min(LOT_BYTES_MAX, batchBytesMax);
      const chosen = loaded.choose(target, way, { untilMs, bytesMax, refused: this.#refused });
      if (chosen === undefined) {
        // More may be due in the present one.
        if (minute === minuteOf(untilMs)) return;
        this.#minutes.delete(minute);
        continue;
      }
      if (chosen.items.length > 0) await this.#begin(way, chosen, rewinds);
      else await this.#propose({ kind: 'drop', target, rewinds, ...chosen.last });
      if (chosen.refused > 0) {
        for (const id of this.#refused) this.#parts.deliveries.dropped(id);
        this.#refused.clear();
        onDropped(chosen.refused);
      }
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

  async #begin(way: Way, { items, last }: Chosen, rewinds: number): Promise<void> {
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
    const isBegun = await this.#propose({ kind: 'lot', target, ...place, rewinds, places, records, last });
    if (isBegun) await this.#deliver(machine.way(target), known);
  }

  /** @param known What is in the lot, which nobody has sent yet. Undefined: it has to be read, and may have arrived. */
  async #deliver(way: Way, known: readonly Waiting[] | undefined): Promise<void> {
    const { env, groupId, catalog, minutes, append, onSent } = this.#parts;
    const target = this.#target;
    const { epoch, sequence, sinceMs } = way;
    const lot = way.lot!;
    const topic = catalog().topicOfGroup(target);
    if (topic === undefined) throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    const nowMs = env.clock.nowMs();
    if (nowMs - sinceMs > LOT_MS_MAX) {
      throw undecided(lot.records, topic.name, `has not acknowledged them since ${new Date(sinceMs).toISOString()}`);
    }
    const waiting = known ?? (await minutes.read(lot.places));
    assert(waiting.length === lot.places.length, 'a minute is not deleted before all of it was sent');
    this.#oldestMs = waiting[0]!.dueMs;
    const { partition } = topic.partitions.find((placed) => placed.groupId === target)!;
    const producer = { id: clusterProducerId(groupId), epoch, sequence };
    const where = { topic: { id: topic.id }, partition, isAnywhere: true, redirect: false } as const;
    try {
      await append({ ...where, batch: joined(waiting), producer, timeoutMs: APPEND_MS });
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.code === 'CLOSED_STREAM') {
        this.#refuse(waiting, error);
        // Also when it was sent before: the target knows producers before streams, so that nothing of it arrived.
        await this.#propose({ kind: 'recall', target, epoch: epoch + 1 });
        return;
      }
      const isForgotten = FORGOTTEN.includes(error.code);
      if (known !== undefined && error.outcome === 'none') {
        const next = isForgotten ? Math.max(epoch, error.details.epoch ?? 0) + 1 : epoch;
        await this.#propose({ kind: 'recall', target, epoch: next });
        if (isForgotten) return;
      }
      throw isForgotten ? undecided(lot.records, topic.name, 'does not know any more what it got') : error;
    }
    await this.#propose({ kind: 'relayed', target, epoch, sequence });
    onSent(lot.records);
    for (const { id } of waiting) this.#parts.deliveries.settled(id);
  }

  /** Remembers the batches with the records that the error names. They will not be part of the next lot. */
  #refuse(waiting: readonly Waiting[], error: LogError): void {
    const { env, catalog } = this.#parts;
    const text = String(error.details.records);
    // The end of a long list may be cut within a number.
    const records = text
      .split(',')
      .slice(0, text.length < FAILURE_TEXT_CHARS_MAX ? undefined : -1)
      .map(Number);
    let before = 0;
    for (const { id, batch } of waiting) {
      const end = before + decodeRecords(batch).length;
      if (records.some((at) => at >= before && at < end)) this.#refused.add(id);
      before = end;
    }
    assert(this.#refused.size > 0, 'an append is refused for one of its records');
    const fields = { topic: catalog().topicOfGroup(this.#target)?.name, batches: this.#refused.size, err: error };
    env.logger.warn(fields, 'records for later were dropped: their stream is closed');
  }

  #failed(error: LogError): void {
    const { env, isEnded, catalog } = this.#parts;
    // Another node leads the partition, and goes on.
    if (isEnded() || error.code === 'NOT_LEADER') return;
    const isUndecided = FORGOTTEN.includes(error.code);
    if (error.message !== this.#trouble?.what) {
      const fields = { topic: catalog().topicOfGroup(this.#target)?.name, target: this.#target, err: error };
      if (isUndecided) env.logger.error(fields, 'records that are due wait until a person decides about them');
      else env.logger.warn(fields, 'records that are due cannot be appended; retrying');
    }
    this.#trouble = { what: error.message, isUndecided };
    this.#retryAtMs = env.clock.monotonicMs() + this.#retryMs;
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
  }

  async #propose(command: LaterCommand): Promise<boolean> {
    return expectAppended(await this.#parts.log.propose(encodeLaterCommand(command))).result as boolean;
  }
}

function undecided(records: number, topic: string, why: string): LogError {
  const what = `${records} records may be in topic "${topic}" or not: it ${why}.`;
  const advice = `Look there, then run \`logdrive later resolve ${topic}\`, with --drop if it has them.`;
  return new LogError('SEQUENCE_GAP', `${what} ${advice}`, { outcome: 'unknown' });
}

/** One batch with the records of all. The target writes into it. */
function joined(waiting: readonly Waiting[]): Uint8Array {
  if (waiting.length === 1) return new Uint8Array(waiting[0]!.batch);
  const records = waiting.flatMap(({ batch }) => decodeRecords(batch));
  return encodeRecordBatch(records, { nowMs: 0, crc32c, isStored: true });
}
