/** Leaders measure the lag of their followers, and every node can tell it. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { Call } from '../../src/server/kafka/call.ts';
import { ORDINARY_PORT } from '../../src/server/kafka/ports.ts';
import { METADATA_HANDLERS } from '../../src/server/kafka/topics/metadata.ts';
import type { Message } from '../server/kafka/support/wire.ts';
import { crashAll } from './support/endings.ts';
import type { Growing } from './support/growth.ts';
import { LaggingCluster, OPTIONS, threeNodes } from './support/slow-link.ts';

afterEach(crashAll);

const NONE = { records: 0, lagMs: 0, isLowerBound: false };
const about = (ms: number) => expect.toSatisfy((lagMs: number) => lagMs >= ms && lagMs < ms + 1_000);
const lagProblems = async (cluster: Growing) =>
  (await cluster.run('overview', {}, 'n2')).problems.filter(({ kind }) => kind === 'node-lagging');

test('an idle partition has no lag, and measuring does not wake it', async () => {
  const { cluster } = await threeNodes(4);
  await cluster.append();
  await cluster.time.advance(60_000);
  const groups = new Set<number>();
  for (const id of cluster.nodes.keys()) {
    const peers = cluster.network.node(id)!;
    const send = peers.send.bind(peers);
    peers.send = (to, lane, groupId, chunks) => groups.add(groupId) && send(to, lane, groupId, chunks);
  }
  const nodes = ['n1', 'n2', 'n3'].map((node) => ({ node, ...NONE }));
  expect(await cluster.run('replicaLag', {}, 'n2')).toEqual({ nodes, followers: [], unmeasured: [] });
  expect(await cluster.run('canStop', { nodes: ['n1'] }, 'n2')).toMatchObject({ canStop: true });
  await cluster.time.advance(2_000);
  expect([...groups].filter((groupId) => groupId >= 1 && groupId <= 4)).toEqual([]);
});

test('the lag counts the records that a follower has not stored, and the age of the oldest one', async () => {
  const scene = await threeNodes(2);
  const { cluster } = scene;
  await scene.appendLarge(3);
  await cluster.time.advance(60_000);
  scene.bytesPerSecond.set('n3', 10_000);
  await scene.appendLarge(5);
  await cluster.time.advance(4_000);
  expect(await lagProblems(cluster)).toEqual([]);
  await cluster.time.advance(21_000);
  const lag = { node: 'n3', records: 3, lagMs: about(24_900), isLowerBound: false };
  for (const id of cluster.nodes.keys()) {
    expect(await cluster.run('replicaLag', {}, id)).toEqual({
      nodes: [{ node: 'n1', ...NONE }, { node: 'n2', ...NONE }, lag],
      followers: [{ topic: 't', partition: 0, ...lag }],
      unmeasured: [],
    });
  }
  expect(await cluster.node('n1').broker!.replicas.ledLags()).toEqual([{ node: 'n2', ...NONE }, lag]);
  const text = expect.stringContaining('Node n3 lags by 3 records (25s), most of all in partition 0 of t');
  expect(await lagProblems(cluster)).toEqual([{ severity: 'warning', kind: 'node-lagging', node: 'n3', text }]);
  await cluster.time.advance(30_000);
  expect((await cluster.run('replicaLag', { topic: 't' })).followers).toEqual([]);
  expect(await lagProblems(cluster)).toEqual([]);
});

test('a new leader reports the lag of an absent follower as a lower bound, and its real age once it answers', async () => {
  const scene = await LaggingCluster.of(3, { replicas: 3 }, () => ({ ...OPTIONS, cacheBytesMax: 200_000 }));
  const { cluster } = scene;
  await cluster.stop('n3');
  await scene.appendLarge(10);
  await cluster.time.advance(60_000);
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: 'n2' });
  for (let i = 0; i < 2; i++) await cluster.append();
  const lagOf = async () => (await cluster.run('replicaLag', { topic: 't' })).followers;
  expect(await lagOf()).toMatchObject([{ node: 'n3', records: 2, isLowerBound: true }]);
  scene.bytesPerSecond.set('n3', 100_000);
  await cluster.start('n3', OPTIONS);
  await cluster.time.advance(500);
  expect(await lagOf()).toMatchObject([{ node: 'n3', records: 12, lagMs: about(60_500), isLowerBound: true }]);
  await cluster.time.advance(3_000);
  expect(await lagOf()).toMatchObject([{ node: 'n3', lagMs: about(63_500), isLowerBound: false }]);
});

test('a partition without a leader is reported as unmeasured, and not as free of lag', async () => {
  const { cluster } = await threeNodes();
  await cluster.crash('n2');
  await cluster.crash('n3');
  await cluster.time.advance(5_000);
  const { nodes, unmeasured } = await cluster.run('replicaLag', { topic: 't' });
  expect(unmeasured).toEqual([{ topic: 't', partition: 0 }]);
  expect(nodes.map(({ isLowerBound }) => isLowerBound)).toEqual([true, true, true]);
});

test("every node shows Kafka's clients a follower as out of sync after 30 seconds of lag", async () => {
  const scene = await LaggingCluster.of(3, { partitions: 2 }, (id) => ({ ...OPTIONS, kafkaAddress: `${id}:9092` }));
  const { cluster } = scene;
  const expectInSync = async (afterMs: number, expected: readonly number[]) => {
    await cluster.time.advance(afterMs);
    for (const api of cluster.running()) {
      const call = { api, port: ORDINARY_PORT } as Call;
      const { topics }: Message = await cluster.wait(
        Promise.resolve(METADATA_HANDLERS.Metadata({ topics: null } as Message, call)),
      );
      expect(topics[0].partitions.map(({ isrNodes }: Message) => isrNodes.toSorted())).toEqual([expected, [1, 2, 3]]);
    }
  };
  scene.bytesPerSecond.set('n3', 10_000);
  await scene.appendLarge(4);
  await expectInSync(29_000, [1, 2, 3]);
  await expectInSync(2_000, [1, 2]);
  await expectInSync(10_000, [1, 2, 3]);
});
