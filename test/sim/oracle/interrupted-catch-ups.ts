/**
 * Reports replicas that restart after they received compacted entries and before they caught up. Such a replica has
 * lost its read barrier (docs/limits/topics.md, "Compaction"). The barrier is not consulted, so its defects show.
 */
import { hasLostRecords } from '../../../src/partition/compressed-entries.ts';
import type { Note } from '../../../src/tools/crash-lab/history/index.ts';
import type { Invariant } from '../invariants/view.ts';

type Interruption = Omit<Extract<Note, { kind: 'catchUpInterrupted' }>, 'kind' | 'partition'>;

interface Position {
  readonly index: number;
  readonly tail: number;
}

export function interruptedCatchUps(report: (group: number, interruption: Interruption) => void): Invariant {
  /** The furthest applied position of each group. Only records below it can have superseded others. */
  const furthest = new Map<number, Position>();
  /** The position that a replica has to reach, by node and group. */
  const targets = new Map<string, Position>();
  return {
    applied({ id }, { index }, { highWatermark }) {
      if (index > (furthest.get(id)?.index ?? 0)) furthest.set(id, { index, tail: highWatermark });
    },
    appended({ id }, { node }, entries) {
      const target = furthest.get(id);
      if (target !== undefined && entries.some(hasLostRecords)) targets.set(`${node}/${id}`, target);
    },
    stepped({ id }, { node, commit }) {
      const target = targets.get(`${node}/${id}`);
      if (target !== undefined && commit >= target.index) targets.delete(`${node}/${id}`);
    },
    removed(node, id) {
      targets.delete(`${node}/${id}`);
    },
    opened({ id }, { node, observed }) {
      const target = targets.get(`${node}/${id}`);
      if (target !== undefined) report(id, { node, logEnd: observed.log.nextOffset, targetTail: target.tail });
    },
  };
}
