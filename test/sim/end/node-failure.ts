/**
 * After the other faults, one node hangs, is cut off or is killed, and stays so. Clients with default settings must
 * continue within the time that docs/reference/client/connecting.md states, whether they have a list, one address or a
 * balancer.
 */
import { type Client, createClient } from '../../../src/client/client.ts';
import { CONNECT_DEFAULTS } from '../../../src/client/connection/options.ts';
import { json } from '../../../src/client/records/codec.ts';
import { orUndefined, platformOf, type SimClient } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';

export const NODE_FAILURE = 'node-failure';
/** The time limit of the whole phase. */
export const NODE_FAILURE_MS = 60_000;

const PROMISED_MS = 10_000;
const TOPIC = 'continued';

export async function failOneNode(it: SimClient): Promise<void> {
  const { random, process } = it;
  const { cluster } = it.world;
  const { scheduler } = cluster;
  const ids = (await it.sdk.admin.cluster()).nodes.map(({ id }) => id);
  if (ids.length < 3 || !ids.every((id) => cluster.isUp(id))) return;
  cluster.heartbeatMs = CONNECT_DEFAULTS.heartbeatMs;
  const victim = random.pick(ids);
  const others = ids.filter((id) => id !== victim);
  const noticeMs = random.pick([0, 1_000, 6_000]);
  let failedMs = Number.POSITIVE_INFINITY;

  const platform = platformOf(cluster, process);
  const urlOf = (id: string): string => `ws://${id}/v1/ws`;
  const openSocket = () =>
    platform.openSocket(urlOf(scheduler.nowMs < failedMs + noticeMs ? victim : random.pick(others)));
  const ways: Record<string, () => Client> = {
    'a list': () => createClient(platform, ids.map(urlOf)),
    'one address': () => createClient(platform, urlOf(victim)),
    'a balancer': () => createClient({ ...platform, openSocket }, urlOf('balancer'), { discover: false }),
  };
  const clients = Object.entries(ways).map(([way, open]) => ({ way, producer: open(), reader: open() }));
  await clients[0]!.producer.admin.ensureTopic({ name: TOPIC, replicas: 3 });

  const waiting = new Map<string, number>();
  const tasks: (() => Promise<void>)[] = [];
  for (const { way, producer, reader } of clients) {
    const topic = producer.topic(TOPIC, json());
    await topic.append({ value: 'before' });
    const subscription = reader.topic(TOPIC, json()).subscribe();
    await subscription.started();
    const limitMs = PROMISED_MS + (way === 'a balancer' ? noticeMs : 0);
    waiting.set(`a producer with ${way}`, limitMs).set(`a reader with ${way}`, limitMs);
    tasks.push(
      async () => {
        while ((await orUndefined(topic.append({ value: 'after' }))) === undefined) await it.sleep(50);
        waiting.delete(`a producer with ${way}`);
      },
      async () => {
        for await (const { value } of subscription) if (value === 'after') break;
        waiting.delete(`a reader with ${way}`);
      },
    );
  }

  await it.sleep(500 + random.below(2_000));
  failedMs = scheduler.nowMs;
  const how = random.pick(['hung', 'cut off', 'killed']);
  if (how === 'hung') cluster.node(victim).process!.pause(NODE_FAILURE_MS);
  if (how === 'killed') cluster.keepDown(victim);
  // The links of a hung node time out too.
  for (const other of others) cluster.network.cutUntilHealed(victim, other);
  const watch = async (): Promise<void> => {
    for (; waiting.size > 0; await it.sleep(50)) {
      for (const [who, limitMs] of waiting) {
        if (scheduler.nowMs > failedMs + limitMs)
          throw new Violation(`${who} still waits ${limitMs} ms after ${victim} was ${how}`);
      }
    }
  };
  await Promise.all([watch(), ...tasks.map((task) => task())]);
  it.count(`clients continued without a node that was ${how}`);
}
