/** The leaders of a crowded node do not wait for their turns to react to the state of a link. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Host } from '../../src/node/index.ts';
import type { TopicInfo } from '../../src/protocol/index.ts';
import { endLater, killAll } from './support/endings.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

afterEach(killAll);

/** With two nodes, no follower can win an election while the link is lost. */
async function withCutLink() {
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 100 };
  const cluster = new SimCluster(['n1', 'n2'], { timing, crowding: { leadersMax: 1 } });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: 16, replicas: 2 });
  await cluster.time.advance(500);
  const terms = async (): Promise<number[]> => {
    const { partitions } = (await cluster.wait(cluster.broker('n2').run('describeTopic', { topic: 't' }))) as TopicInfo;
    return partitions.map(({ term }) => term);
  };
  const before = await terms();
  cluster.cut.add('n1>n2').add('n2>n1');
  return { cluster, terms, before };
}

test('after a brief loss of a link, all leaders keep their terms and commit at the next heartbeat', async () => {
  const { cluster, terms, before } = await withCutLink();
  cluster.disconnect('n1', 'n2');
  await cluster.time.advance(200);
  cluster.cut.clear();
  cluster.connect('n1', 'n2');
  const startMs = cluster.time.nowMs;
  const request = { topic: { name: 't' }, producer: undefined, redirect: false };
  const append = (partition: number) => cluster.broker('n1').append({ ...request, partition, batch: batchOf(['a']) });
  await cluster.wait(Promise.all([...before.keys()].map(append)));
  expect(cluster.time.nowMs - startMs).toBeLessThan(80);
  await cluster.time.advance(1_500);
  expect(await terms()).toEqual(before);
});

test('all leaders step down within two heartbeats once their peer was silent for an election timeout', async () => {
  const silences = vi.spyOn(Host.prototype, 'peerSilent');
  onTestFinished(() => silences.mockRestore());
  const { cluster } = await withCutLink();
  const leaders = (): number =>
    [...new Set(silences.mock.contexts as Host[])].flatMap((host) => [...host.led()]).length;
  await cluster.time.advance(300);
  expect(leaders()).toBeGreaterThanOrEqual(16);
  await cluster.time.advance(180);
  expect(leaders()).toBe(0);
});
