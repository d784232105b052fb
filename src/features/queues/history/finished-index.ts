/**
 * The finished jobs in one replica of a steps topic, by queue and in the order in which they ended. The index follows
 * the committed log, and is never stored. So it agrees with the history whoever writes, deletes, trims or restores
 * that, and a crash cannot damage it. A node that starts reads the log once.
 */
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import type { Partition } from '../../../partition/index.ts';
import { type DecodedRecord, firstLeftBy, markerOf } from '../../../protocol/index.ts';
import { type JobPosition, jobIdAt } from '../jobs/job-ids.ts';
import { queueIn } from '../settings/settings.ts';
import { decodeEnding, type HistoryState, stateAfter } from './entries.ts';
import { SortedRows } from './sorted-rows.ts';

interface QueueRows extends Readonly<Record<HistoryState, SortedRows>> {
  /** The job key and the time of each row of the other tables, whose columns are those of FinishedRow. */
  readonly byJob: SortedRows;
}

/** When a job ended, its job key, and the offset of its history in the steps topic. */
export type FinishedRow = readonly [finishedMs: number, jobKey: number, offset: number];

const READ_BYTES = 128 * 1024;
/** How many rows are checked between two yields after a trim. */
const ROWS_AT_ONCE = 5_000;
/** The offsets of one partition among the job keys. */
const PARTITION_SPAN = 2 ** 45;
/** Beyond this number of queues, only existing ones get tables. Each takes 10 KB, and any worker can invent a name. */
const QUEUES_MAX = 100;
const STATES: readonly HistoryState[] = ['completed', 'dropped'];
const HISTORY_STREAM = /^([^/]+)\/~(\d+-(\d+)-(\d+))$/;
const TILDE = 0x7e;
const NO_ROWS = new SortedRows(3);

/** The position of a job as one number. */
export function jobKeyOf({ partition, offset }: JobPosition): number {
  return partition * PARTITION_SPAN + offset;
}

export function positionOfKey(jobKey: number): JobPosition {
  return { partition: Math.floor(jobKey / PARTITION_SPAN), offset: jobKey % PARTITION_SPAN };
}

export class FinishedIndex {
  readonly #reads: Partition['reads'];
  #topic: CatalogTopic;
  readonly #nextTick: () => Promise<void>;
  readonly #queues = new Map<string, QueueRows>();
  /** The index has the records in [#from, #next). */
  #from = 0;
  #next = 0;
  #advancing: Promise<void> | undefined;
  /** Whether a history was left out because of QUEUES_MAX. */
  #hasSkipped = false;

  /** @param topic The topic of the jobs. Histories of an earlier topic of its name are left out. */
  constructor(reads: Partition['reads'], topic: CatalogTopic, nextTick: () => Promise<void>) {
    this.#reads = reads;
    this.#topic = topic;
    this.#nextTick = nextTick;
  }

  /**
   * Continues with a later version of the jobs' topic, which must give each job the same id.
   * @returns false if the index must be rebuilt.
   */
  adopt(topic: CatalogTopic): boolean {
    const { id, partitions, timelines, queues = [] } = topic;
    const known = this.#topic;
    if (topic === known) return true;
    if (id !== known.id || partitions.length !== known.partitions.length) return false;
    if (JSON.stringify(timelines) !== JSON.stringify(known.timelines)) return false;
    if (this.#hasSkipped && queues.some(({ name }) => queueIn(known, name) === undefined)) return false;
    this.#topic = topic;
    return true;
  }

  rowsOf(queue: string, state: HistoryState): Pick<SortedRows, 'size' | 'countBelow' | 'ranksOf' | 'slice'> {
    return this.#queues.get(queue)?.[state] ?? NO_ROWS;
  }

  find(queue: string, state: HistoryState, jobKey: number): FinishedRow | undefined {
    const rows = this.#queues.get(queue);
    return rows && rowIn(rows, state, jobKey);
  }

  /** Resolves when the index has all that is committed now. @throws LogError if the log cannot be read. */
  async catchUp(): Promise<void> {
    const { earliest, tail } = this.#reads;
    while (this.#from < earliest || this.#next < tail) {
      this.#advancing ??= this.#advance().finally(() => {
        this.#advancing = undefined;
      });
      await this.#advancing;
    }
  }

  async #advance(): Promise<void> {
    await this.#nextTick();
    const { earliest } = this.#reads;
    if (this.#from < earliest) return await this.#forgetBelow(earliest);
    const from = this.#next;
    const read = await this.#reads.read(from, READ_BYTES);
    if (read.kind === 'trimmed' && this.#reads.earliest > from) return;
    if (read.kind !== 'batches' || read.nextOffset <= from) throw unreadable(from, read.kind);
    for (const batch of read.batches) {
      for (const record of recordsOf(batch)?.values() ?? []) if (record.offset >= from) this.#follow(record);
    }
    this.#next = read.nextOffset;
  }

  async #forgetBelow(earliest: number): Promise<void> {
    for (const [queue, rows] of this.#queues) {
      for (const table of STATES.map((state) => rows[state])) {
        for (let end = table.size; end > 0; end -= ROWS_AT_ONCE) {
          for (const [finishedMs, jobKey, offset] of table.slice(end - ROWS_AT_ONCE, end)) {
            if (offset! < earliest) this.#remove(queue, rows, finishedMs!, jobKey!);
          }
          await this.#nextTick();
        }
      }
    }
    this.#from = earliest;
    this.#next = Math.max(this.#next, earliest);
  }

  #follow(record: DecodedRecord): void {
    const job = this.#jobOf(record);
    if (job === undefined) return;
    const { queue, jobKey } = job;
    const rows = this.#queues.get(queue);
    if (rows === undefined && this.#queues.size >= QUEUES_MAX && queueIn(this.#topic, queue) === undefined) {
      this.#hasSkipped = true;
      return;
    }
    const known = rows && (rowIn(rows, 'completed', jobKey) ?? rowIn(rows, 'dropped', jobKey));
    const marker = markerOf(record);
    if (marker !== undefined) {
      if (known === undefined || record.offset < this.#reads.markersFrom) return;
      const isTrimmed = (marker === 'trim' || marker === 'clear') && known[2] < firstLeftBy(record);
      if (marker === 'delete' || isTrimmed) this.#remove(queue, rows!, known[0], jobKey);
      return;
    }
    const ending = decodeEnding(record.value);
    // The last record may be a late write of a deposed leader.
    if (ending === undefined || ending.finishedMs < (known?.[0] ?? 0)) return;
    if (known !== undefined) this.#remove(queue, rows!, known[0], jobKey);
    const own = rows ?? { completed: new SortedRows(3), dropped: new SortedRows(3), byJob: new SortedRows(2) };
    own[stateAfter(ending)].add([ending.finishedMs, jobKey, record.offset]);
    own.byJob.add([jobKey, ending.finishedMs]);
    this.#queues.set(queue, own);
  }

  #remove(queue: string, rows: QueueRows, finishedMs: number, jobKey: number): void {
    for (const state of STATES) rows[state].delete(finishedMs, jobKey);
    rows.byJob.delete(jobKey, finishedMs);
    if (rows.byJob.size === 0) this.#queues.delete(queue);
  }

  /** The job whose history the record belongs to, if any. */
  #jobOf({ key }: DecodedRecord): { readonly queue: string; readonly jobKey: number } | undefined {
    if (key?.includes(TILDE) !== true) return undefined;
    const match = HISTORY_STREAM.exec(Buffer.from(key.buffer, key.byteOffset, key.length).toString());
    if (match === null) return undefined;
    const [partition, offset] = [Number(match[3]), Number(match[4])];
    if (partition >= this.#topic.partitions.length || offset >= PARTITION_SPAN) return undefined;
    if (match[2] !== jobIdAt(this.#topic, partition, offset)) return undefined;
    return { queue: match[1]!, jobKey: jobKeyOf({ partition, offset }) };
  }
}

function rowIn(rows: QueueRows, state: HistoryState, jobKey: number): FinishedRow | undefined {
  const job = rows.byJob.ceiling(jobKey, 0);
  if (job?.[0] !== jobKey) return undefined;
  const row = rows[state].ceiling(job[1]!, jobKey);
  return row !== undefined && row[0] === job[1] && row[1] === jobKey ? [row[0]!, jobKey, row[2]!] : undefined;
}
