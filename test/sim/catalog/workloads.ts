/** Topics are recreated and switched to streams, queues change and users lose permissions, during a lasting fault. */
import { FAULTS } from '../faults/all.ts';
import { LASTING_FAULTS } from '../faults/lasting-faults.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import { NodeCalls } from './node-calls.ts';
import { runRaces } from './races.ts';
import { SCENARIOS, type ScenarioRun } from './scenarios.ts';

/** Workloads that restart nodes, move replicas or slow links down. */
const DISRUPTIVE = ['delayed', 'outbox', 'balancing', 'slow-follower', 'long-absence'];

export const CATALOG_WORKLOADS: readonly Workload[] = [
  {
    name: 'catalog',
    chance: 0.08,
    shape: () => ({ chaosMsMin: 5_000, lastingFaultChance: 0.7 }),
    // The two workloads would share their topics.
    create: (context) => changeCatalog(context, context.kinds.includes('calm-catalog') ? [] : SCENARIOS, false),
  },
  {
    name: 'calm-catalog',
    chance: 0.03,
    // `bulk-load` may throttle a volume so much that it cannot fill a segment within the time limit.
    excludes: [...FAULTS.map(({ name }) => name), 'member-changes', 'direct-changes', 'bulk-load'],
    shape: () => ({ chaosMsMin: 11_000, lastingFaultChance: 1 }),
    create: (context) => changeCatalog(context, SCENARIOS, !DISRUPTIVE.some((name) => context.kinds.includes(name))),
  },
  {
    name: 'catalog-races',
    chance: 0.02,
    excludes: [...[...FAULTS, ...LASTING_FAULTS].map(({ name }) => name), 'member-changes', 'direct-changes'],
    shape: () => ({ chaosMsMin: 10_000 }),
    create: (context) =>
      changeCatalog(context, [runRaces], ![...DISRUPTIVE, 'calm-catalog'].some((name) => context.kinds.includes(name))),
  },
];

function changeCatalog(context: WorkloadContext, scenarios: typeof SCENARIOS, isCalm: boolean): WorkloadRun {
  const anomalies = new Anomalies('catalog');
  let runs: readonly ScenarioRun[] = [];
  return {
    async prepare({ sdk }) {
      runs = await Promise.all(scenarios.map((scenario) => scenario(sdk.admin, { ...context, anomalies, isCalm })));
    },
    async run(it) {
      const calls = new NodeCalls(it, anomalies);
      await Promise.all(runs.map(({ run }) => it.sleep(400 + it.random.below(1_500)).then(() => run(it, calls))));
    },
    check() {
      for (const { check } of runs) check?.();
      anomalies.check();
    },
  };
}
