/** Finds the acknowledgments that complete jobs, in a queue of one partition whose name no other workload uses. */
import { isAck, offsetsOf } from '../../../src/features/queues/machine/index.ts';
import { changeOf, firstSteps } from '../invariants/queue-rules.ts';
import type { Invariant } from '../invariants/view.ts';

export function watchCompletions(queue: string, onCompleted: (offset: number) => void): Invariant {
  const isNew = firstSteps();
  return {
    queued({ id }, step) {
      const before = step.before.get(queue);
      if (before === undefined || !isNew(id, step)) return;
      const change = changeOf(step);
      if (change.kind !== 'settle' || change.queue !== queue || !isAck(change.settlement)) return;
      for (const offset of offsetsOf(change.ranges)) {
        if (!before.isDecided(offset) && before.find(offset)?.grant === change.grant) onCompleted(offset);
      }
    },
  };
}
