/** Races between a change of the catalog and one node that misses it. Their windows are too short for random faults. */
import type { BrokerApi } from '../../../src/api/index.ts';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { NodeCalls } from './node-calls.ts';
import { appendTo, type Scenario, type Stage } from './scenarios.ts';

interface Race extends Stage {
  readonly it: SimClient;
  readonly calls: NodeCalls;
  /** The catalog's leader, and the node that misses its change. */
  readonly leader: string;
  readonly late: string;
  readonly topic: string;
}

const MIRROR = { source: 'eu', clusterId: 'a'.repeat(32), topicId: 1, epoch: 1 };

/** Changes that were checked against a topic travel while it is recreated. */
async function changeRecreated({ it, calls, leader, late, topic, random, view, anomalies }: Race): Promise<void> {
  const create = () => calls.on(leader, (api) => api.run('createTopic', { name: topic }));
  await create();
  for (let round = 0; round < 4; round += 1) {
    await calls.on(leader, (api) => api.run('setMirror', { topic, mirror: MIRROR }));
    const id = view().catalog.topic(topic)?.id;
    const fields = { topic, maxRecords: id, ifCopy: `${id}` };
    const racing: Promise<unknown>[] = [];
    const stepMs = random.pick([0.3, 1, 4]);
    for (let sent = 0; sent < 8; sent += 1) {
      racing.push(calls.on(late, (api) => api.run('setRetention', fields)));
      await it.sleep(stepMs);
    }
    if (random.chance(0.5)) it.world.cluster.network.stall(late, leader, 300);
    racing.push(calls.on(leader, (api) => api.run('deleteTopic', { topic })));
    for (const waitMs of [0.01, 100]) racing.push(it.sleep(waitMs).then(create));
    await Promise.all(racing);
    const after = view().catalog.topic(topic);
    if (after === undefined) return;
    if (after.id !== id && after.retention.maxRecords === id)
      anomalies.add('inherited-change', `${topic} with id ${after.id} has a change for id ${id}`);
  }
}

/** Cuts the late node off, and returns the function that reconnects it. */
function isolate({ it, calls, late }: Race): () => void {
  const { network, peers } = it.world.cluster;
  const others = calls.nodes.filter((id) => id !== late);
  const wires = others.flatMap((id) => [[id, late] as const, [late, id] as const]);
  for (const wire of wires) network.cut(...wire);
  for (const id of others) peers.disconnect(id, late);
  return () => {
    for (const wire of wires) network.restore(...wire);
  };
}

/** A node that was down during a deletion gets a request before its links are up. */
async function askRestarted(race: Race): Promise<void> {
  const { it, calls, leader, late, topic, random, anomalies } = race;
  const { cluster } = it.world;
  await calls.on(leader, (api) => api.run('createTopic', { name: topic }));
  // The node must have stored that the topic is committed.
  await calls.on(leader, (api) => api.run('setRetention', { topic, maxRecords: 1 }));
  if (it.world.isHealed) return;
  cluster.end(late, 'kill');
  const deleted = await calls.on(leader, (api) => api.run('deleteTopic', { topic }));
  const reconnect = isolate(race);
  cluster.boot(late);
  await it.waitFor(() => cluster.node(late).broker !== undefined, 1_000);
  const found = calls.on(late, async (api) => api.findTopic(topic));
  await it.sleep(random.below(300));
  reconnect();
  if ((await found) && deleted && !it.world.isHealed)
    anomalies.add('deleted-topic', `${late} served ${topic} after its start`);
}

/** A node that is cut off during a deletion accepts a delayed record, which it can store only when it returns. */
async function delayIsolated(race: Race): Promise<void> {
  const { it, calls, leader, late, topic, random, anomalies } = race;
  const delay = (api: BrokerApi) => api.append({ ...appendTo(topic, 0), later: { delayMs: 10 } });
  await calls.on(leader, (api) => api.run('createTopic', { name: topic }));
  await calls.on(late, delay);
  const reconnect = isolate(race);
  const deleted = await calls.on(leader, (api) => api.run('deleteTopic', { topic }));
  await it.sleep(500 + random.below(500));
  const stored = calls.on(late, delay);
  await it.sleep(1_000 + random.below(250));
  reconnect();
  if ((await stored) && deleted && !it.world.isHealed)
    anomalies.add('deleted-target', `${late} acknowledged a record for ${topic}`);
}

const RACES = [changeRecreated, askRestarted, delayIsolated];

export const runRaces: Scenario = async (_, stage) => ({
  async run(it, calls) {
    for (const [at, race] of RACES.entries()) {
      const leader = [...it.world.cluster.running()].find(
        ({ partitions }) => partitions.get(CATALOG_GROUP)?.isReadyLeader,
      )?.id;
      if (!stage.isCalm || leader === undefined || it.world.isHealed) return;
      const late = stage.random.pick(calls.nodes.filter((id) => id !== leader));
      await race({ ...stage, it, calls, leader, late, topic: `catalog-race-${at}` });
      await it.sleep(300);
    }
  },
});
