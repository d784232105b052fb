/**
 * Nodes count as crowded with very few awake leaders, so all clients of the run meet leaders that take turns and
 * followers without commit notices. On the healthy cluster at the end, a read at level `any` must see every record
 * that all replicas had stored a moment earlier, whether or not its follower has had a reader.
 */
import type { Client } from '../../../src/client/client.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { Partition } from '../../../src/partition/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import { clientOf } from '../lag/lagging-topic.ts';
import { TIMING } from '../world/cluster.ts';
import type { Workload, WorkloadContext } from './workload.ts';

const TOPIC = 'crowded';
/** Each of five nodes leads two partitions. */
const PARTITIONS = 10;
const APPEND_PAUSE_MS_MAX = 300;
const CHECKS = 12;
/** A notice that is sent at once arrives within this time. A late one takes at least five heartbeats. */
const NOTICE_MS = 60;

export const CROWDED_NODES: Workload = {
  name: 'crowded-nodes',
  chance: 0.06,
  // With leases, leaders send every round.
  excludes: ['leases'],
  options: (random) => ({
    timing: { ...TIMING, quiesceTicks: 100 },
    crowding: { leadersMax: random.pick([0, 0, 1]), readerEntries: random.pick([1, 2, 3]) },
  }),
  create: (context) => ({
    prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS })),
    async run(it) {
      for (; !it.world.isOver; await it.sleep(it.random.below(APPEND_PAUSE_MS_MAX))) {
        it.countOperation();
        await appendToAll(it);
      }
    },
    async conclude(it) {
      const clients = new Map([...it.world.cluster.nodes.keys()].map((id) => [id, clientOf(it, [id])]));
      // A connection and the lookup of the topic must not count as the time of a read.
      await Promise.all(
        [...clients.values()].map((client) => orUndefined(client.topic(TOPIC).read({ partition: 0, level: 'any' }))),
      );
      for (let check = 0; check < CHECKS; check += 1) {
        for (let count = it.random.below(3); count > 0; count -= 1) await appendToAll(it);
        await checkFreshness(it, context, clients, it.random.below(3));
      }
      await Promise.all([...clients.values()].map((client) => client.close()));
    },
  }),
};

function appendToAll(it: SimClient): Promise<({ readonly offset?: number | undefined } | undefined)[]> {
  const topic = it.sdk.topic(TOPIC, utf8);
  return Promise.all(
    Array.from({ length: PARTITIONS }, (_, partition) => orUndefined(topic.append({ value: 'x', partition }))),
  );
}

async function checkFreshness(
  it: SimClient,
  context: WorkloadContext,
  clients: ReadonlyMap<string, Client>,
  partition: number,
): Promise<void> {
  const { groupId, replicas } = context.view().catalog.topic(TOPIC)!.partitions[partition]!;
  const replicaOn = (id: string): Partition | undefined => it.world.cluster.nodes.get(id)?.partitions.get(groupId);
  const offset = (await appendToAll(it))[partition]?.offset;
  const leader = replicas.map(replicaOn).find((replica) => replica?.isReadyLeader);
  if (offset === undefined || leader === undefined) return;
  const { term } = leader;
  const followers = replicas.filter((id) => replicaOn(id) !== leader);
  const isStored = (): boolean => followers.every((id) => leader.isInStep(id));
  await it.waitFor(isStored, 1_000);
  if (!isStored()) return;
  await it.sleep(NOTICE_MS);
  const read = async (id: string): Promise<void> => {
    const isLate = (replicaOn(id)?.reads.tail ?? 0) <= offset;
    const askedMs = it.process.scheduler.nowMs;
    const page = await orUndefined(clients.get(id)!.topic(TOPIC).read({ partition, from: { offset }, level: 'any' }));
    if (page === undefined || leader.term !== term || !leader.isReadyLeader) return;
    if (isLate) it.count('read checked on a follower without a notice');
    const where = `in ${TOPIC}/${partition}: a read on ${id}`;
    if (page.records.length === 0) throw new Violation(`stale-follower ${where} lacks offset ${offset}`);
    const tookMs = it.process.scheduler.nowMs - askedMs;
    if (isLate && tookMs > 2 * NOTICE_MS) throw new Violation(`late-notice ${where} took ${tookMs} ms`);
  };
  await Promise.all(followers.map(read));
}
