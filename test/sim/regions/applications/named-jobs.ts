/** The workload `named-jobs` across moves: names, due times, replacements and the queue's limit must survive. */
import { Notices, TOPIC, WORKERS } from '../../names/notices.ts';
import { type Application, type ApplicationContext, runMembers } from './application.ts';

export function namedJobs({ world, lineage, random }: ApplicationContext): Application {
  const notices = new Notices(
    {
      nowMs: () => world.nowMs,
      records: () => lineage.recordsOf(TOPIC),
      report: (kind, text) => world.anomalies.add(kind, text),
      note: (forget) => world.journal.note(forget),
    },
    random,
  );
  let problem: string | undefined;
  return {
    topics: [{ name: TOPIC, isFedByNodes: true }],
    setUp: (it) => notices.setUp(it),
    isReady: () => lineage.recordsOf(TOPIC).length > 0,
    async work(it, newClient) {
      problem = 'named jobs are still being enqueued';
      const workers = runMembers({ it, slots: WORKERS, newClient, workOf: (own) => notices.workOf(own) });
      await notices.produce(it);
      for (; !it.world.isOver; await it.sleep(500)) problem = await notices.problemInQueue(it);
      await workers;
    },
    remaining: () => notices.oracle.remaining() ?? problem,
  };
}
