/**
 * What a promotion needs besides the records. It is kept in the target, because the source may be lost by then.
 *
 *   CLUSTER topic     TOPIC                     the mirror's last report
 *   CLUSTER item      TOPIC FEATURE KEY         an exported item: hash, number of further parts, and its first part
 *   CLUSTER part      TOPIC FEATURE KEY HASH N  a further part, written before the item that names it
 *   CLUSTER received  TOPIC FEATURE KEY         a promotion has imported this item
 *   CLUSTER promotion TOPIC                     a promotion has begun and has not finished
 *   CLUSTER own       TOPIC                     a takeover has kept the topic, and no complete export is stored yet
 *   CLUSTER unchecked TOPIC PARTITION           the copy may lack a tombstone
 *   CLUSTER trimmed   TOPIC PARTITION           the last trim of the source that overtook the copy
 *   CLUSTER term      TOPIC PARTITION           no copied record has a higher term in the source
 *   CLUSTER reach     TOPIC PARTITION           the stored state may describe uncopied records below this offset
 *   CLUSTER forked    TOPIC PARTITION           the source has proven a loss before the copy's cursor
 *   CLUSTER deferred  TOPIC PARTITION           the checks of that cursor that wait for an archive
 *   CLUSTER letters   TOPIC                     the stored state relies on uncopied letters of this dead-letter topic
 *   CLUSTER request   -                         `mirror switch` asks for a round of state
 *   CLUSTER claim     - TARGET                  the mirror that may write, as row-writer.ts describes
 *
 * Except for `topic`, kinds with shorter keys are padded to five words.
 */
import { createHash } from 'node:crypto';
import type { Client, Tail, Timeline } from '../../client/index.ts';
import { MIRROR_STATE_TOPIC, stepsTopicOf } from '../../protocol/index.ts';
import {
  deadLetterTopicsOf,
  GROUPS,
  type GroupValue,
  groupsIn,
  type ItemId,
  isSettingsItem,
  type StateItem,
} from '../state/index.ts';
import type { LockHolder } from './row-writer.ts';
import { type RowChange, type RowKey, Rows } from './rows.ts';

/** How far the copy of a partition has come. Times are those of the mirror's clock. */
export interface Progress {
  readonly partition: number;
  /** All records below this offset are copied. It is undefined while that is not known. */
  readonly next: number | undefined;
  /** The tail that the source last reported. */
  readonly tail: number;
  /** When the source reported that tail; undefined if it never did. */
  readonly tailAtMs: number | undefined;
  /** The lag in bytes, estimated from the size of the copied records. */
  readonly lagBytes: number;
  /** Every record that the source had acknowledged by this time is copied. */
  readonly syncedAtMs: number | undefined;
  /** The row `term` is current. A mirror of 0.6.0 copied without updating it, and omitted this field. */
  readonly hasTerm?: boolean;
  /** Why the last repetition of a deferred check has failed, apart from an unreadable archive. */
  readonly checkError?: string | undefined;
}

export interface Report {
  readonly atMs: number;
  /** The id of the topic in the target; undefined if the mirror has not made the topic its copy. */
  readonly copyId: number | undefined;
  readonly progress: readonly Progress[];
  /** The start of the last complete round of state whose records and trims are copied too. */
  readonly stateAtMs?: number | undefined;
  /** The last request that had been made before that round began. */
  readonly answered?: number | undefined;
  /** The topics of the source that have its steps and dead letters. Older reports lack this field. */
  readonly related?: readonly string[] | undefined;
  readonly problem?: string | undefined;
  /** The topic should be copied, but cannot be adopted, or waits for an operator's decision. */
  readonly isRefused?: boolean | undefined;
}

/** The tails of a dead-letter topic in the source. */
export interface LetterTails {
  readonly name: string;
  readonly id: number;
  readonly tails: readonly number[];
}

/** The tails of a dead-letter topic, and the timeline on which they lie. */
export interface NotedLetters extends LetterTails {
  readonly timeline: Timeline;
}

/** A trim of the source beyond the end of the copy, which therefore has a gap up to that offset. */
export interface OvertakingTrim {
  readonly before: number;
  /** The tail of the source after the trim. The copy keeps its older records until it has reached it. */
  readonly tail?: number;
  /** The tails of the topic's dead-letter topics after the trim, as far as they could be read. */
  readonly letters: readonly NotedLetters[];
  /** The source had carried jobs. The stored state may lack their parcels until the mirror itself applies the trim. */
  readonly hasParcels?: true;
}

/** A check of a copy's cursor that only an unreadable archive could have decided. */
export interface DeferredCheck {
  readonly offset: number;
  /** The term that was stored with that offset, if there was one. */
  readonly term?: number | undefined;
  /** The end of the copy at that time. The record before it has not been compared with the source. */
  readonly end: number;
}

/** The tail that a partition of the source had after an export. */
export type Reach = Pick<Tail, 'topic' | 'partition' | 'offset'>;

/** The kind of the rows in which version 0.3.0 stored delayed records. */
export const LEGACY_DELAYED = 'later';

const NEWLINE = 0x0a;
const PRESENT = Buffer.from('1');
const NO_BYTES = new Uint8Array(0);
const REPORT_VERSION = 2;

/** The name of the lock that elects the mirror of a source cluster. */
export function lockOf(clusterId: string): string {
  return `${MIRROR_STATE_TOPIC}.${clusterId}`;
}

/** The table of a cluster. It keeps the bodies of groups, of the settings of queues, and where `keepsBody` says so. */
export function stateRows(
  client: Client,
  keepsBody: (kind: string, topic: string) => boolean = () => false,
  holder?: LockHolder,
): Rows {
  const retain = ([, kind, topic, feature = '', key = '']: RowKey, value: Uint8Array): Uint8Array => {
    if (feature === GROUPS || isSettingsItem({ feature, key }) || keepsBody(kind, topic)) return value;
    if (kind === 'item') return value.subarray(0, value.indexOf(NEWLINE) + 1);
    return kind === 'part' || kind === LEGACY_DELAYED ? NO_BYTES : value;
  };
  return new Rows(client, retain, holder);
}

/** The rows that concern one source cluster. Reads return what the last `rows.refresh()` found. */
export class MirrorState {
  readonly rows: Rows;
  readonly clusterId: string;

  constructor(rows: Rows, clusterId: string) {
    this.rows = rows;
    this.clusterId = clusterId;
  }

  /** Returns the last report, or undefined if there is none or the row holds a summary (legacy-state.ts). */
  reportOf(topic: string): Report | undefined {
    const row = this.rows.get([this.clusterId, 'topic', topic]);
    const report = row && (JSON.parse(row.value.toString()) as Report & { readonly version?: number });
    return report?.version === REPORT_VERSION ? report : undefined;
  }

  async writeReports(reports: ReadonlyMap<string, Report | undefined>): Promise<void> {
    const changes = [...reports].map(([topic, report]): RowChange => {
      return [[this.clusterId, 'topic', topic], report && json({ ...report, version: REPORT_VERSION })];
    });
    await this.rows.write(changes);
  }

  itemsOf(topic: string): readonly ItemId[] {
    const rows = this.rows.list(this.clusterId, 'item', topic);
    return rows.map(({ key: [, , , feature, key] }) => ({ feature: feature!, topic, key: key! }));
  }

  /** The stored groups of a topic that commit output. */
  committingGroupsOf(topic: string): readonly GroupValue[] {
    const ids = this.itemsOf(topic).filter(({ feature }) => feature === GROUPS);
    return groupsIn(this.load(ids)).filter(({ targets }) => targets !== undefined);
  }

  /** Whether a stored queue has its jobs, its steps or its dead letters in a topic. */
  isUsedByQueues(topic: string): boolean {
    const queues = this.rows.topics().flatMap((name) => this.itemsOf(name).filter(isSettingsItem));
    return [...this.load(queues)].some((item) =>
      [item.topic, stepsTopicOf(item.topic), ...deadLetterTopicsOf(item)].includes(topic),
    );
  }

  /** A topic, and the topics that its records reach through the stored groups. */
  downstreamOf(topic: string): ReadonlySet<string> {
    const reached = new Set([topic]);
    for (const input of reached)
      for (const target of this.committingGroupsOf(input).flatMap(({ targets }) => targets!)) reached.add(target);
    return reached;
  }

  has(id: ItemId): boolean {
    return this.rows.get(this.#keyOf('item', id)) !== undefined;
  }

  /** Loads items one at a time, and skips those without a value. */
  *load(ids: readonly ItemId[]): Generator<StateItem> {
    for (const id of ids) {
      const { hash, parts, first } = this.#headOf(id)!;
      const rest = this.#partKeys(id, hash, parts).map((key) => this.rows.get(key)!.value);
      const value: unknown = JSON.parse(Buffer.concat([first, ...rest]).toString());
      if (value !== null) yield { ...id, value };
    }
  }

  /**
   * Stores the items that have changed, in order. A failure leaves each one whole, in its old or its new version. An
   * item with the value null is never imported: it stands for state that the copy has from an earlier time.
   */
  async store(items: readonly StateItem[]): Promise<void> {
    // An item may be larger than a record. If the cluster refuses parts of this size, the next call has smaller ones.
    const partBytes = this.rows.valueBytesMax;
    const changes = items.flatMap((item): readonly RowChange[] => {
      const bytes = json(item.value);
      const hash = hashOf(bytes);
      if (this.#headOf(item)?.hash === hash) return [];
      const parts = Math.ceil(bytes.length / partBytes) - 1;
      const part = (at: number): Buffer => bytes.subarray(at * partBytes, (at + 1) * partBytes);
      return [
        ...this.#partKeys(item, hash, parts).map((key, at): RowChange => [key, part(at + 1)]),
        [this.#keyOf('item', item), Buffer.concat([Buffer.from(`${hash} ${parts}\n`), part(0)])],
        ...this.#partDeletions(item),
      ];
    });
    await this.rows.write(changes);
  }

  async remove(ids: readonly ItemId[]): Promise<void> {
    await this.rows.write(ids.flatMap((id) => this.#deletions(id)));
  }

  /** Replaces items by receipts, from which a later failback learns that this cluster has had them. */
  async markReceived(ids: readonly ItemId[]): Promise<void> {
    await this.rows.write(
      ids.flatMap((id): readonly RowChange[] => [[this.#keyOf('received', id), PRESENT], ...this.#deletions(id)]),
    );
  }

  /** Writes receipts, and keeps the items. */
  async addReceipts(ids: readonly ItemId[]): Promise<void> {
    await this.rows.write(ids.map((id): RowChange => [this.#keyOf('received', id), PRESENT]));
  }

  wasReceived(id: ItemId): boolean {
    return this.rows.get(this.#keyOf('received', id)) !== undefined;
  }

  /** The tails of the topic when its unfinished promotion began, if there is one. */
  promotionOf(topic: string): readonly number[] | undefined {
    const row = this.rows.get(this.#padded('promotion', topic));
    return row && (JSON.parse(row.value.toString()) as readonly number[]);
  }

  async setPromotion(topic: string, tails: readonly number[] | undefined): Promise<void> {
    await this.rows.write([[this.#padded('promotion', topic), tails && json(tails)]]);
  }

  hasOwnState(topic: string): boolean {
    return this.rows.get(this.#padded('own', topic)) !== undefined;
  }

  async setOwnState(topic: string, hasOwnState: boolean): Promise<void> {
    await this.rows.write([[this.#padded('own', topic), hasOwnState ? PRESENT : undefined]]);
  }

  isUnchecked(topic: string, partition: number): boolean {
    return this.rows.get(this.#padded('unchecked', topic, String(partition))) !== undefined;
  }

  async setUnchecked(topic: string, partition: number, isUnchecked: boolean): Promise<void> {
    await this.rows.write([[this.#padded('unchecked', topic, String(partition)), isUnchecked ? PRESENT : undefined]]);
  }

  /** The term in the cursor of a copy's end. It is undefined if a mirror may have copied without storing it. */
  termOf(topic: string, partition: number): number | undefined {
    const progress = this.reportOf(topic)?.progress[partition];
    if (progress !== undefined && progress.hasTerm !== true) return undefined;
    const row = this.rows.get(this.#padded('term', topic, String(partition)));
    return row && Number(row.value.toString());
  }

  async setTerm(topic: string, partition: number, term: number): Promise<void> {
    await this.rows.write([[this.#padded('term', topic, String(partition)), json(term)]]);
  }

  isForked(topic: string, partition: number): boolean {
    return this.rows.get(this.#padded('forked', topic, String(partition))) !== undefined;
  }

  async setForked(topic: string, partition: number): Promise<void> {
    await this.rows.write([[this.#padded('forked', topic, String(partition)), PRESENT]]);
  }

  deferredChecksOf(topic: string, partition: number): readonly DeferredCheck[] {
    const row = this.rows.get(this.#padded('deferred', topic, String(partition)));
    return row === undefined ? [] : (JSON.parse(row.value.toString()) as readonly DeferredCheck[]);
  }

  async setDeferredChecks(topic: string, partition: number, checks: readonly DeferredCheck[]): Promise<void> {
    const value = checks.length === 0 ? undefined : json(checks);
    await this.rows.write([[this.#padded('deferred', topic, String(partition)), value]]);
  }

  /** Describes the oldest deferred check of a partition, if it has one. */
  deferralOf(topic: string, partition: number): string | undefined {
    const [check] = this.deferredChecksOf(topic, partition);
    if (check === undefined) return undefined;
    const term = check.term === undefined ? '' : ` of term ${check.term}`;
    const what = `The copy has not been checked for a fork before offset ${check.offset}${term}`;
    const error = this.reportOf(topic)?.progress[partition]?.checkError;
    const failure = error === undefined ? '' : ` The last attempt to check it failed: ${error}`;
    return `${what}, because an archive could not be read.${failure}`;
  }

  reachOf(topic: string, partition: number): number {
    return Number(this.rows.get(this.#padded('reach', topic, String(partition)))?.value.toString() ?? 0);
  }

  async raiseReaches(reaches: readonly Reach[]): Promise<void> {
    const higher = reaches.filter(({ topic, partition, offset }) => offset > this.reachOf(topic, partition));
    await this.rows.write(
      higher.map(({ topic, partition, offset }) => [this.#padded('reach', topic, String(partition)), json(offset)]),
    );
  }

  trimOf(topic: string, partition: number): OvertakingTrim | undefined {
    const row = this.rows.get(this.#padded('trimmed', topic, String(partition)));
    return row && (JSON.parse(row.value.toString()) as OvertakingTrim);
  }

  async setTrim(topic: string, partition: number, trim: OvertakingTrim): Promise<void> {
    await this.rows.write([[this.#padded('trimmed', topic, String(partition)), json(trim)]]);
  }

  /** The dead-letter topic that the stored state of the topic's queues has not waited for, if there is one. */
  missingLettersOf(topic: string): string | undefined {
    return this.rows.get(this.#padded('letters', topic))?.value.toString();
  }

  async setMissingLetters(topic: string, letters: string | undefined): Promise<void> {
    if (letters === this.missingLettersOf(topic)) return;
    await this.rows.write([[this.#padded('letters', topic), letters === undefined ? undefined : Buffer.from(letters)]]);
  }

  /** A request is numbered by its offset, so no clocks are compared to tell that a round began after it. */
  get lastRequest(): number | undefined {
    return this.rows.get(this.#padded('request', '-'))?.offset;
  }

  async requestRound(): Promise<number> {
    return (await this.rows.write([[this.#padded('request', '-'), PRESENT]]))!;
  }

  /** Deletes everything about a topic, whichever cluster it came from. Parts go last, so that no item lacks one. */
  async clear(topic: string): Promise<void> {
    await this.rows.refresh();
    // A refusal that describes no copy stays, or every attempt to create the copy would remove it from the status.
    const report = this.reportOf(topic);
    const isRefusal = report?.isRefused === true && report.copyId === undefined && report.progress.length === 0;
    const refusal = isRefusal ? this.rows.get([this.clusterId, 'topic', topic]) : undefined;
    const keys = this.rows.listAll(topic).flatMap((row) => (row === refusal ? [] : [row.key]));
    // In a row of kind `schedule` (legacy-state.ts), the third word is the name of a schedule.
    const own = keys.filter(([, kind]) => kind !== 'schedule').sort((a, b) => a.length - b.length);
    if (own.length === 0) return;
    await this.rows.write(own.map((key) => [key, undefined]));
    await this.rows.refresh();
  }

  #headOf(id: ItemId): { readonly hash: string; readonly parts: number; readonly first: Buffer } | undefined {
    const value = this.rows.get(this.#keyOf('item', id))?.value;
    if (value === undefined) return undefined;
    const end = value.indexOf(NEWLINE);
    const [hash, parts] = value.toString('latin1', 0, end).split(' ');
    return { hash: hash!, parts: Number(parts), first: value.subarray(end + 1) };
  }

  #deletions(id: ItemId): readonly RowChange[] {
    return [[this.#keyOf('item', id), undefined], ...this.#partDeletions(id)];
  }

  #partDeletions(id: ItemId): readonly RowChange[] {
    const head = this.#headOf(id);
    return head === undefined ? [] : this.#partKeys(id, head.hash, head.parts).map((key) => [key, undefined]);
  }

  #partKeys(id: ItemId, hash: string, parts: number): readonly RowKey[] {
    return Array.from({ length: parts }, (_, at) => [...this.#keyOf('part', id), hash, String(at + 1)]);
  }

  #keyOf(kind: string, { topic, feature, key }: ItemId): RowKey {
    return [this.clusterId, kind, topic, feature, key];
  }

  #padded(kind: string, topic: string, word = '-'): RowKey {
    return [this.clusterId, kind, topic, word, '-'];
  }
}

/** A string that identifies an item. */
export function nameOf({ feature, topic, key }: ItemId): string {
  return `${topic} ${feature} ${key}`;
}

/** 128 bits of SHA-256, in hexadecimal. */
export function hashOf(data: Uint8Array | string): string {
  return createHash('sha256').update(data).digest('hex').slice(0, 32);
}

function json(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}
