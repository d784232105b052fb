/** Many stored schedules: what they cost while they wait, and when all are due in the same second. */
import { setTimeout as delay } from 'node:timers/promises';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';
import { scrape } from '../scrape.ts';

const NODES = 3;
const TOPIC = 'digests';
const IN_FLIGHT = 128;
const IDLE_MS = 5_000;
const TICK_TARGET_MS = 50;
/** It has no daylight saving time, so the due time can be computed here. */
const ZONE = { name: 'Asia/Tokyo', offsetMs: 9 * 3_600_000 } as const;

export const storedSchedules: Scenario = defineScenario({
  name: 'schedules',
  description: 'Stored schedules: memory and CPU while they wait, and the rate of runs when all are due at once.',
  options: { schedules: { default: 30_000, least: 1, description: 'stored schedules' } },
  async run(context, { schedules }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC);
    /** @returns how long it took. */
    const storeAll = async (atMs: number): Promise<number> => {
      const at = new Date(atMs + ZONE.offsetMs);
      const times = {
        cron: `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`,
        timeZone: ZONE.name,
      };
      const begunMs = performance.now();
      let next = 0;
      const store = async (): Promise<void> => {
        while (next < schedules) {
          const name = `user-${next++}`;
          await client.admin.storeSchedule(name, times, { topic: TOPIC, key: name, value: name });
        }
      };
      await Promise.all(Array.from({ length: IN_FLIGHT }, store));
      return performance.now() - begunMs;
    };
    const empty = await cluster.look();
    const storingMs = await storeAll(Date.now() + 12 * 3_600_000);
    await delay(IDLE_MS);
    const full = await cluster.look();
    await delay(IDLE_MS);
    const idle = await cluster.look();
    const most = (field: 'rssBytes' | 'cpuSeconds', from: typeof idle): number =>
      Math.max(...idle.nodes.map(({ sample }, node) => sample[field] - from.nodes[node]!.sample[field]));

    const dueMs = Math.ceil((Date.now() + 1.5 * storingMs + 2_000) / 1_000) * 1_000;
    await storeAll(dueMs);
    if (Date.now() >= dueMs) throw new Error('The schedules came due before all were stored. Is the machine idle?');
    await delay(dueMs - Date.now());
    await cluster.caughtUp(cluster.nodes[0]!, TOPIC, schedules, 300_000);
    const runningMs = Date.now() - dueMs;
    await cluster.checkTail(TOPIC, schedules);
    const scrapes = await Promise.all(cluster.nodes.map(({ address }) => scrape(address)));
    const tickMs = 1_000 * Math.max(...scrapes.map((series) => series.get('logdrive_event_loop_lag_seconds')!));
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'stored', unit: 'records/s', better: 'higher' }, [(schedules * 1_000) / storingMs]),
        figureOf({ name: 'memory beyond an empty node', unit: 'MB', better: 'lower' }, [most('rssBytes', empty) / 1e6]),
        figureOf({ name: 'idle CPU time per second', unit: 'ms', better: 'lower' }, [
          (1e6 * most('cpuSeconds', full)) / IDLE_MS,
        ]),
        figureOf({ name: 'runs', unit: 'records/s', better: 'higher' }, [(schedules * 1_000) / runningMs]),
        figureOf({ name: 'longest event-loop delay', unit: 'ms', better: 'lower', target: TICK_TARGET_MS }, [tickMs]),
      ],
    };
  },
});
