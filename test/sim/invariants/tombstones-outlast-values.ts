/**
 * A tombstone stays for its whole retention after any replica last held an older record of its key. The time of such a
 * removal is the append time of the last applied entry, which never decreases, so wrong clocks excuse nothing.
 */
import { plainOf } from '../../../src/partition/compressed-entries.ts';
import { type KeyedRecord, visitKeys } from '../../../src/protocol/index.ts';
import { type Invariant, Violation } from './view.ts';

type Keyed = Pick<KeyedRecord, 'key' | 'offset'>;

interface GroupTimes {
  appendTimeMs: number;
  compactedByAll: number;
  /** By the offset of a record, until when some replica held an older record of its key. */
  readonly olderHeldUntilMs: Map<number, number>;
}

export function tombstonesOutlastValues(): Invariant {
  const groups = new Map<number, GroupTimes>();
  return {
    applied({ id }, header, state) {
      const times = groups.get(id) ?? { appendTimeMs: 0, compactedByAll: 0, olderHeldUntilMs: new Map() };
      groups.set(id, times);
      times.appendTimeMs = Math.max(times.appendTimeMs, header.appendTimeMs);
      times.compactedByAll = Math.max(times.compactedByAll, state.compactedByAll);
    },
    thinning({ id }, { node }, entry, kept, { map, policy, nowMs }) {
      const times = groups.get(id);
      if (times === undefined) return;
      const keptOffsets = new Set(recordsOf(kept).map(({ offset }) => offset));
      for (const { key, offset } of recordsOf(plainOf(entry))) {
        if (keptOffsets.has(offset)) continue;
        const latest = map.latest(key!) ?? offset;
        if (latest > offset) {
          // Below that offset, only a disk that was set back, or a replica that has left, still has older records.
          if (latest >= times.compactedByAll) times.olderHeldUntilMs.set(latest, times.appendTimeMs);
          continue;
        }
        const afterMs = nowMs - Math.max(entry.header.appendTimeMs, times.olderHeldUntilMs.get(offset) ?? 0);
        if (afterMs > policy.tombstoneRetentionMs) continue;
        throw new Violation(
          `${node} removes the last record of a key, at offset ${offset} of group ${id}, only ${afterMs} ms after ` +
            `the key had a value; tombstones stay for ${policy.tombstoneRetentionMs} ms`,
        );
      }
    },
  };
}

function recordsOf(batch: Uint8Array): readonly Keyed[] {
  const records: Keyed[] = [];
  if (batch.length > 0) visitKeys(batch, ({ key, offset }) => void records.push({ key, offset }));
  return records;
}
