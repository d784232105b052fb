/** Finds the dispatches that no other one of their queue and partition has overlapped. */
import type { Invariant } from '../invariants/view.ts';
import type { PriorityOrder } from './priority-order.ts';

export function watchDispatches(priorities: PriorityOrder, nowMs: () => number): Invariant {
  const running = new WeakMap<object, Set<{ isAlone: boolean }>>();
  return {
    jobsUnread(offsets) {
      for (const offset of offsets) priorities.unread.add(offset);
    },
    dispatching({ dispatcher, queue, worker }, onEnd) {
      const others = running.get(dispatcher) ?? new Set();
      const own = { isAlone: others.size === 0 };
      const beganMs = nowMs();
      for (const other of others) other.isAlone = false;
      running.set(dispatcher, others.add(own));
      onEnd((grant) => {
        others.delete(own);
        if (own.isAlone && grant !== undefined) priorities.dispatched({ queue, worker, grant, beganMs });
      });
    },
  };
}
