/** Faults of processes and their clocks. */
import { CLOCK_ERROR_MS_MAX } from '../world/process.ts';
import { awhile, type Fault, jumpClock } from './fault.ts';

/** The ratio of two clock rates that locks, jobs and read leases promise to tolerate. */
export const TOLERATED_RATIO = 1.1;

/** Clients keep the true rate. The nodes all err to one side, so that no two clocks differ by more than the ratio. */
export const TOLERATED_DRIFT: Fault = {
  name: 'tolerated-drift',
  everyMs: 1_000,
  strike({ cluster, nodeIds }, random) {
    // Fast nodes are the dangerous case, because they end a session early.
    const rate = random.chance(0.8) ? TOLERATED_RATIO : 1 / TOLERATED_RATIO;
    for (const id of nodeIds) {
      const { process, faults } = cluster.node(id);
      faults.clockRate = random.chance(0.75) ? rate : 1;
      if (process !== undefined) process.rate = faults.clockRate;
    }
    return true;
  },
};

export const PROCESS_FAULTS: readonly Fault[] = [
  {
    name: 'kill',
    everyMs: 900,
    strike: ({ cluster, nodeIds }, random) => cluster.restart(random.pick(nodeIds), 'kill', awhile(random)),
  },
  {
    name: 'power',
    everyMs: 900,
    strike: ({ cluster, nodeIds }, random) => cluster.restart(random.pick(nodeIds), 'power', awhile(random)),
  },
  {
    name: 'blackout',
    everyMs: 2_500,
    strike({ cluster, nodeIds }, random) {
      const struck = nodeIds.map((id) => cluster.restart(id, random.chance(0.8) ? 'power' : 'kill', random.below(800)));
      return struck.includes(true);
    },
  },
  {
    name: 'crash-at-call',
    everyMs: 700,
    strike({ cluster, nodeIds }, random) {
      const node = cluster.node(random.pick(nodeIds));
      if (node.process === undefined || node.crashIn !== undefined) return false;
      const how = random.chance(0.6) ? 'power' : 'kill';
      node.crashIn = { calls: 1 + random.below(random.pick([4, 30, 150])), how, downMs: awhile(random) };
      return true;
    },
  },
  {
    // During the calls that replace, truncate and seal files. They are too few to be hit by counting all calls.
    name: 'crash-at-change',
    everyMs: 500,
    strike({ cluster, nodeIds }, random) {
      const node = cluster.node(random.pick(nodeIds));
      if (node.process === undefined || node.crashIn !== undefined) return false;
      const kind = random.pick(['rename', 'syncDirectory', 'setBytes', 'remove', 'flush'] as const);
      node.crashIn = { kind, calls: 1 + random.below(3), how: 'power', downMs: awhile(random) };
      return true;
    },
  },
  {
    // The process is killed during a write, so that the next one finds the data in the cache but not on the disk. Then
    // the power is cut.
    name: 'kill-then-power',
    everyMs: 1_200,
    strike({ cluster, nodeIds, later }, random) {
      const id = random.pick(nodeIds);
      const node = cluster.node(id);
      if (node.process === undefined || node.crashIn !== undefined) return false;
      node.crashIn = { kind: 'writeDurable', calls: 1 + random.below(8), how: 'kill', downMs: random.below(30) };
      later(100 + random.below(1_500), () => void cluster.restart(id, 'power', awhile(random)));
      return true;
    },
  },
  {
    name: 'crash-loop',
    everyMs: 2_500,
    strike({ cluster, nodeIds, later }, random) {
      const id = random.pick(nodeIds);
      // Each time during recovery.
      for (let round = 0, atMs = 0; round < 4; round += 1, atMs += 20 + random.below(80)) {
        const how = random.chance(0.5) ? 'power' : 'kill';
        later(atMs, () => void cluster.restart(id, how, 5));
      }
      return cluster.isUp(id);
    },
  },
  {
    name: 'restart',
    everyMs: 1_500,
    strike: ({ cluster, nodeIds }, random) =>
      cluster.shutDown(random.pick(nodeIds), random.below(400), random.chance(0.5)),
  },
  {
    name: 'rolling-restart',
    everyMs: 4_000,
    strike({ cluster, nodeIds, later }, random) {
      nodeIds.forEach((id, at) => {
        later(at * 700, () => void cluster.shutDown(id, 20 + random.below(100), true));
      });
      return true;
    },
  },
  {
    name: 'pause',
    everyMs: 900,
    strike({ cluster, nodeIds }, random) {
      const { process } = cluster.node(random.pick(nodeIds));
      process?.pause(awhile(random));
      return process !== undefined;
    },
  },
  {
    name: 'stall',
    everyMs: 300,
    strike({ cluster, nodeIds }, random) {
      const { process } = cluster.node(random.pick(nodeIds));
      process?.pause(10 + random.below(150));
      return process !== undefined;
    },
  },
  {
    name: 'clock-jump',
    everyMs: 600,
    strike({ cluster, nodeIds }, random) {
      const node = cluster.node(random.pick(nodeIds));
      jumpClock(cluster, node, (random.below(3) - 1) * random.below(CLOCK_ERROR_MS_MAX));
      return true;
    },
  },
  {
    name: 'clock-drift',
    everyMs: 1_500,
    strike({ cluster, nodeIds }, random) {
      const { process, faults } = cluster.node(random.pick(nodeIds));
      faults.clockRate = 0.5 + 1.5 * random.next();
      if (process !== undefined) process.rate = faults.clockRate;
      return true;
    },
  },
];
