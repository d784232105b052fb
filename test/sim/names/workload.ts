/** Named and delayed jobs, and the concurrency of a queue (P27, P30 to P32), while workers die and stall. */

import { retry } from '../clients/operators.ts';
import { LeaderTime } from '../delayed/leader-time.ts';
import { Members } from '../groups/members.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { settleDelayed, untilOver } from '../queues/settling.ts';
import type { Committed } from '../regions/committed-records.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload } from '../workloads/workload.ts';
import type { ClusterClocks } from './name-oracle.ts';
import { Notices, TOPIC, WORKERS } from './notices.ts';

export const NAMED_JOBS: Workload = {
  name: 'named-jobs',
  chance: 0.08,
  // Workers measure their leases.
  excludes: ['clock-drift'],
  shape: () => ({ chaosMsMin: 6_000 }),
  create({ random, kinds, logged, view, newClient, fail }) {
    const records: Committed[] = [];
    const appliedIndexes = new Map<number, number>();
    let nowMs = (): number => 0;
    let hasJumped = (): boolean => false;
    const leaderTime = new LeaderTime(view, TOPIC);
    /** When a node last read each time from its cluster clock. */
    const readAtMs = new Map<number, number>();
    const timeRead: Invariant['timeRead'] = (_, timeMs) => void readAtMs.set(timeMs, nowMs());
    const clocks: ClusterClocks = {
      hasJumped: () => hasJumped(),
      leaderMs: () => leaderTime.latestMs,
      wasRead: (timeMs, sinceMs) => (readAtMs.get(timeMs) ?? 0) >= sinceMs,
    };
    const applied: Invariant['applied'] = ({ id }, { index, term }, { logStart }) => {
      if (index <= (appliedIndexes.get(id) ?? 0)) return;
      appliedIndexes.set(id, index);
      const added = logged.of(id, index, term);
      if (added.length === 0) return;
      const { partition } =
        view()
          .catalog.topic(TOPIC)
          ?.partitions.find(({ groupId }) => groupId === id) ?? {};
      if (partition === undefined) return;
      for (const record of added)
        records.push({ ...record, partition, atMs: nowMs(), appendTimeMs: 0, producerEpoch: undefined, logStart });
    };
    const report = (kind: string, text: string): void => fail(new Violation(`${kind} in named-jobs: ${text}`));
    const notices = new Notices(
      { nowMs: () => nowMs(), clocks, records: () => records, report, note: () => undefined },
      random,
    );
    const hasOrdinary = kinds.includes('ordinary-records');
    return {
      invariants: [leaderTime.invariant, { applied, timeRead }],
      prepare: (it) => retry(it, [], () => notices.setUp(it)),
      async run(it) {
        nowMs = () => trueTimeMs(it.process.scheduler);
        hasJumped = () => it.process.scheduler.hasClockJumped;
        const members = new Members({ it, slots: WORKERS, newClient, workOf: (own) => notices.workOf(own) });
        members.startAll();
        await Promise.all([
          notices.produce(it),
          members.disturbUntilHealed(),
          hasOrdinary && notices.appendOrdinary(it),
        ]);
        await untilOver(it);
        await settleDelayed(it, () => {
          members.startAll();
          return notices.oracle.remaining() ?? notices.problemInQueue(it);
        });
        await members.drain();
      },
    };
  },
};
