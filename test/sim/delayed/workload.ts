/** Delayed records (P22), while their topics change and time is skipped. In the end everything becomes due. */
import { LATER_TOPIC } from '../../../src/features/later/later-topic.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import { MINUTE_MS, trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload } from '../workloads/workload.ts';
import { Arrivals } from './arrivals.ts';
import { DelayedOracle } from './delayed-oracle.ts';
import { LeaderTime } from './leader-time.ts';
import { delayWithOneProducer, repeatInPart } from './own-producers.ts';
import { shortValue, Targets } from './targets.ts';
import { type LongDelays, Timers } from './timers.ts';

const NAME = 'delayed';
/** Time for every node to catch up with the catalog after the faults. */
const CATCH_UP_MS = 500;
/** More than twice the longest pause between two attempts of a delivery. */
export const DELIVERY_MS = 22_000;

export const DELAYED: Workload = {
  name: NAME,
  chance: 0.1,
  // The checks of compaction assume that a run is shorter than a day.
  excludes: ['compaction'],
  create(context) {
    const { random, kinds } = context;
    const anomalies = new Anomalies(NAME);
    const arrivals = new Arrivals(context, `${NAME}-`, anomalies);
    const targets = new Targets(`${NAME}-`, arrivals, random);
    const leaderTime = new LeaderTime(context.view, LATER_TOPIC.name);
    const run = async (it: SimClient): Promise<void> => {
      const { scheduler } = it.process;
      const oracle = new DelayedOracle(arrivals, targets, anomalies, scheduler, kinds, leaderTime);
      await targets.create(it);
      const clients = ['timers-1', 'timers-2'].map((name) => context.newClient(name));
      // Long delays make a run longer, because nodes need some seconds to agree on skipped time.
      const longDelays = random.pick<LongDelays>(['none', 'none', 'none', 'some', 'growing']);
      await Promise.all([
        targets.change(it),
        ...clients.map((client) => new Timers(client, oracle, targets, longDelays).run()),
        random.chance(0.5) && delayWithOneProducer(it, oracle, targets),
        random.chance(0.5) && repeatInPart(it, arrivals, targets, anomalies),
      ]);
      await Promise.all(clients.map(({ sdk }) => sdk.close()));
      await it.sleep(CATCH_UP_MS);
      if (random.chance(0.3)) await compareList(it, oracle, targets.pickTopic(random), anomalies);
      const calmMs = trueTimeMs(scheduler);
      scheduler.skippedMs += Math.max(0, oracle.lastDueMs - calmMs);
      await it.waitFor(() => oracle.missing().length === 0, DELIVERY_MS);
      oracle.checkAtEnd(calmMs);
    };
    return { invariants: [leaderTime.invariant, arrivals.invariant], run, check: () => anomalies.check() };
  },
};

/** Every record that is not due yet must be listed. */
async function compareList(it: SimClient, oracle: DelayedOracle, topic: string, anomalies: Anomalies): Promise<void> {
  const listed = new Set<string | undefined>();
  await retry(it, [], async () => {
    for await (const { id } of it.sdk.admin.listLater(topic)) listed.add(id);
  });
  for (const { id, records } of oracle.waitingAt(trueTimeMs(it.process.scheduler) + MINUTE_MS)) {
    const first = records[0]!;
    if (first.topic === topic && !listed.has(id))
      anomalies.add('unlisted-record', `${shortValue(first.value)} waits for ${topic} as ${id}, but is not listed`);
  }
}
