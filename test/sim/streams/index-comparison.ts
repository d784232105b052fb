/** Compares the index by stream of each replica with a walk over its log, after each event that changed the log. */
import type { Partition } from '../../../src/partition/partition.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import type { StreamRow } from '../../../src/partition/streams/stream-table.ts';
import { walk } from '../../partition/streams/support/walk.ts';
import type { LoggedRecord, LoggedRecords } from '../invariants/logged-records.ts';
import { type ReplicaView, type View, Violation } from '../invariants/view.ts';

export class IndexComparison {
  readonly #view: View;
  readonly #logged: LoggedRecords;
  readonly #partitionsOf: (node: string) => ReadonlyMap<number, Partition> | undefined;
  /** The log of each partition when it was compared last. */
  readonly #compared = new WeakMap<Partition, { high: number; low: number; logStart: number }>();
  #checks = 0;

  constructor(
    view: View,
    logged: LoggedRecords,
    partitionsOf: (node: string) => ReadonlyMap<number, Partition> | undefined,
  ) {
    this.#view = view;
    this.#logged = logged;
    this.#partitionsOf = partitionsOf;
  }

  check(node: string | undefined, onViolation: (error: Violation) => void): void {
    // The view sees every change of a log, so most events need no comparison.
    if (node === undefined || this.#view.checks === this.#checks) return;
    this.#checks = this.#view.checks;
    for (const [group, partition] of this.#partitionsOf(node) ?? []) {
      if (partition.streams === undefined || partition.isClosed) continue;
      const replica = this.#view.groups.get(group)?.replicas.get(node);
      if (replica === undefined || this.#view.hadForgedEntry(node, group)) continue;
      const problem = this.#problemOf(group, partition, replica);
      if (problem !== undefined) onViolation(new Violation(`group ${group} on ${node}: ${problem}`));
    }
  }

  #problemOf(group: number, partition: Partition, replica: ReplicaView): string | undefined {
    const { log } = replica.observed;
    // A read barrier can hold `earliest` below the log start, where the index is trimmed. No record is readable then.
    const logStart = Math.max(partition.reads.earliest, replica.appliedLogStart);
    const { high, low } = log.lastChain;
    const last = this.#compared.get(partition);
    if (last?.high === high && last.low === low && last.logStart === logStart) return undefined;
    this.#compared.set(partition, { high, low, logStart });
    const streams = new Map<string, LoggedRecord[]>();
    for (let index = log.firstIndex; index <= log.lastIndex; index += 1) {
      for (const record of this.#logged.of(group, index, log.termAt(index)!)) {
        if (record.key === undefined) continue;
        if (!streams.has(record.key)) streams.set(record.key, []);
        streams.get(record.key)!.push(record);
      }
    }
    for (const [stream, records] of streams) {
      const row = rowOf(records, stream, logStart);
      const found = partition.streams!.row(Buffer.from(stream), logStart);
      const isSame =
        row?.last === found?.last && row?.isClosed === found?.isClosed && row?.isDeleted === found?.isDeleted;
      // The index forgets deleted streams before the log does.
      const isForgotten = found === undefined && row?.isDeleted === true;
      if (isSame || isForgotten || this.#isErased(group, stream, log.lastIndex)) continue;
      return `the index has ${stream} as ${JSON.stringify(found)}, and the log as ${JSON.stringify(row)}`;
    }
    return undefined;
  }

  /** A replica that is behind gets entries without the records of streams that were deleted later. */
  #isErased(group: number, stream: string, lastIndex: number): boolean {
    const { commit, committedTerms } = this.#view.groups.get(group)!;
    for (let index = lastIndex + 1; index <= commit; index += 1) {
      const records = this.#logged.of(group, index, committedTerms.get(index) ?? 0);
      if (records.some(({ key, mark }) => key === stream && (mark === MARKS.delete || mark >= MARKS.trim))) return true;
    }
    return false;
  }
}

/** Walks only the records of this stream, because internal topics have a stream for each transaction. */
function rowOf(records: readonly LoggedRecord[], stream: string, logStart: number): StreamRow | undefined {
  const { row } = walk(records, stream, 0);
  if (row === undefined) return undefined;
  const last = records[row.last]!.offset;
  return last < logStart ? undefined : { ...row, first: records[row.first]!.offset, last };
}
