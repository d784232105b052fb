/** The records that one cluster has committed, with their times. Trims and compaction remove none of them. */
import { type LoggedRecord, LoggedRecords } from '../invariants/logged-records.ts';
import type { Invariant } from '../invariants/view.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Scheduler } from '../world/scheduler.ts';

export interface Committed extends LoggedRecord {
  readonly partition: number;
  /** When the first replica applied it. No client was told of it earlier. */
  readonly atMs: number;
  readonly appendTimeMs: number;
  readonly producerEpoch: number | undefined;
  /** The first offset of its partition at that time. */
  readonly logStart: number;
  /** It was removed in an earlier cluster before it could be copied. */
  readonly isAbsent?: boolean;
}

export interface CommittedPartition {
  readonly records: readonly Committed[];
  readonly trims: readonly { readonly before: number; readonly atMs: number }[];
  readonly earliest: number;
  readonly tail: number;
}

export const EMPTY: CommittedPartition = { records: [], trims: [], earliest: 0, tail: 0 };

interface Group {
  readonly records: Omit<Committed, 'partition'>[];
  readonly trims: CommittedPartition['trims'][number][];
  readonly earliest: number;
  readonly tail: number;
  readonly appliedIndex: number;
}

export class CommittedRecords {
  readonly invariants: readonly Invariant[];
  readonly #groups = new Map<number, Group>();

  constructor(scheduler: Scheduler) {
    const logged = new LoggedRecords();
    const applied: Invariant['applied'] = ({ id }, { index, term, producer, appendTimeMs }, state) => {
      const { records = [], trims = [], earliest = 0, appliedIndex = 0 } = this.#groups.get(id) ?? {};
      if (index <= appliedIndex) return;
      const stamp = {
        atMs: trueTimeMs(scheduler),
        appendTimeMs,
        producerEpoch: producer?.epoch,
        logStart: state.logStart,
      };
      records.push(...logged.of(id, index, term).map((record) => ({ ...record, ...stamp })));
      if (state.logStart > earliest) trims.push({ before: state.logStart, atMs: stamp.atMs });
      this.#groups.set(id, {
        records,
        trims,
        earliest: state.logStart,
        tail: state.highWatermark,
        appliedIndex: index,
      });
    };
    this.invariants = [logged.invariant, { applied }];
  }

  of(group: number, partition: number): CommittedPartition {
    const { records, trims, earliest, tail } = this.#groups.get(group) ?? EMPTY;
    return { records: records.map((record) => ({ ...record, partition })), trims, earliest, tail };
  }
}
