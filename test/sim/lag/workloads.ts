/** A follower falls behind on a slow link or in a long absence, while readers ask each node for the end of the log. */
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import { EndReaders } from './end-readers.ts';
import { isReady, LaggingTopic } from './lagging-topic.ts';
import { restartInTurn } from './rolling-restart.ts';

/** The producer writes about 25 bytes per millisecond. */
const RECORD_BYTES_MAX = 3_000;
const APPEND_PAUSE_MS_MAX = 100;
const SLOW_BYTES_PER_MS = [8, 16];
/** These links are slow too, but they let a follower catch up. */
const CATCH_UP_BYTES_PER_MS = [60, 200];
const READ_EVERY_MS = 300;
/** How long a follower of the healthy cluster lags at the end of a run. */
const FINAL_LAG_MS = 6_000;

export const LAG_WORKLOADS: readonly Workload[] = [
  {
    name: 'slow-follower',
    chance: 0.04,
    shape: () => ({ chaosMsMin: 5_000 }),
    create: (context) => ({
      ...duringFaults('slow-follower', slowLinks, context),
      // Other faults often take the leader away, and the readers are then refused.
      async conclude(it) {
        const topic = new LaggingTopic('slowed', it.world.cluster, context);
        await it.sdk.admin.ensureTopic({ name: topic.name });
        await topic.append(it.sdk, RECORD_BYTES_MAX);
        let isDone = false;
        const lagging = slowLink(it, topic, () => it.sleep(FINAL_LAG_MS))
          .then(() => cutOffFollower(it, topic))
          .then(() => (isDone = true));
        await Promise.all([lagging, appendAndRead(it, topic, () => isDone)]);
        // The run continues only when the slow link has delivered what it holds.
        const hasCaughtUp = (id: string): boolean => (topic.replicaOn(id)?.reads.tail ?? 0) >= topic.ackedEnd;
        await it.waitFor(() => topic.replicas.every(hasCaughtUp), Number.POSITIVE_INFINITY);
      },
    }),
  },
  {
    name: 'long-absence',
    chance: 0.04,
    shape: () => ({ chaosMsMin: 5_000 }),
    create: (context) => ({
      ...duringFaults('long-absence', absences, context),
      conclude: (it) => restartInTurn(it, new LaggingTopic('restarted', it.world.cluster, context)),
    }),
  },
];

/** @param lag Makes followers lag until the faults end. */
function duringFaults(name: string, lag: typeof slowLinks, context: WorkloadContext): WorkloadRun {
  return {
    prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name })),
    async run(it) {
      const topic = new LaggingTopic(name, it.world.cluster, context);
      await Promise.all([lag(it, topic), appendAndRead(it, topic, () => it.world.isOver)]);
    },
  };
}

async function appendAndRead(it: SimClient, topic: LaggingTopic, isDone: () => boolean): Promise<void> {
  const produce = async (): Promise<void> => {
    for (; !isDone(); await it.sleep(it.random.below(APPEND_PAUSE_MS_MAX))) {
      it.countOperation();
      await orUndefined(topic.append(it.sdk, it.random.below(RECORD_BYTES_MAX)));
    }
  };
  await Promise.all([produce(), new EndReaders(it, topic, isDone).run(READ_EVERY_MS)]);
}

async function slowLinks(it: SimClient, topic: LaggingTopic): Promise<void> {
  const isHealed = (): boolean => it.world.isHealed;
  while (!isHealed()) await slowLink(it, topic, () => it.waitFor(isHealed, 2_000 + it.random.below(6_000)));
}

async function slowLink(it: SimClient, topic: LaggingTopic, wait: () => Promise<void>): Promise<void> {
  const { random, world } = it;
  const { slowNodes } = world.cluster.network;
  const follower = random.pick(topic.replicas.filter((id) => id !== topic.leader));
  slowNodes.set(follower, random.pick(SLOW_BYTES_PER_MS));
  it.count('link to a follower slowed');
  await wait();
  slowNodes.delete(follower);
}

/** Clients still reach the follower, which must not take its own tail for the end. */
async function cutOffFollower(it: SimClient, topic: LaggingTopic): Promise<void> {
  const { network, nodes } = it.world.cluster;
  const follower = it.random.pick(topic.replicas.filter((id) => id !== topic.leader));
  for (const id of nodes.keys()) if (id !== follower) network.cutUntilHealed(follower, id);
  await it.sleep(FINAL_LAG_MS);
  network.heal();
}

/** Restarts one replica after the other, each as soon as the one before is ready. */
async function absences(it: SimClient, topic: LaggingTopic): Promise<void> {
  const { random, world } = it;
  const { cluster } = world;
  for (let turn = random.below(3); !world.isHealed; turn += 1) {
    const id = topic.replicas[turn % topic.replicas.length]!;
    if (cluster.shutDown(id, 1_000 + random.below(2_000), true)) it.count('node absent for long');
    cluster.network.slowNodes.set(id, random.pick(CATCH_UP_BYTES_PER_MS));
    await it.sleep(50);
    await it.waitFor(() => world.isHealed || isReady(cluster, id), Number.POSITIVE_INFINITY);
  }
}
