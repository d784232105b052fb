// @module-tag slow
import { expect, test } from 'vitest';
import type { TopicInfo } from '../../src/protocol/index.ts';
import { SimCluster } from './support/sim-cluster.ts';

test('a crowded node that stalls before every tick keeps its leaderships', async () => {
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 100 };
  const cluster = new SimCluster(['n1', 'n2', 'n3'], { timing, crowding: { leadersMax: 1 } });
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: 12 });
  await cluster.time.advance(1_000);
  const leaderships = async (): Promise<unknown> => {
    const { partitions } = (await cluster.wait(cluster.broker('n2').run('describeTopic', { topic: 't' }))) as TopicInfo;
    return partitions.map(({ leader, term }) => ({ leader, term }));
  };
  const before = await leaderships();
  // All nodes stall together, as on an overloaded machine. The replies arrive between two stalls.
  for (let stall = 0; stall < 40; stall++) {
    for (const id of cluster.nodes.keys()) cluster.pause(id, 300);
    await cluster.time.advance(305);
  }
  await cluster.time.advance(2_000);
  expect(await leaderships()).toEqual(before);
});
