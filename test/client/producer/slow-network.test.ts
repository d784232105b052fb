/** The exact order of a producer's messages on a slow network. distant.test.ts has the same with real nodes. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/records/codec.ts';
import { readBatchHeader } from '../../../src/protocol/index.ts';
import type { FakeCluster } from '../support/fake-cluster.ts';
import { scene } from '../support/setup.ts';

/** Delays each HELLO and each append. */
function delay(cluster: FakeCluster, ms: number): void {
  cluster.incoming = (session, frame) => {
    if (frame.message.kind !== 'hello' && frame.message.kind !== 'append') return false;
    cluster.world.platform.timers.after(ms, () => cluster.handle(session, frame));
    return true;
  };
}

test('small batches leave in steps of a sixth of the round trip, until five are in flight', async () => {
  const { world, client, partition } = await scene({ arrange: (cluster) => delay(cluster, 60) });
  const producer = client.topic('orders', utf8).producer();
  await world.run(producer.send({ value: 'first' }));
  for (let count = 0; count < 15; count++) {
    producer.enqueue({ value: 'a' });
    await world.advance(3.9);
  }
  await world.advance(200);
  expect(partition.batches.map(({ bytes }) => readBatchHeader(bytes).recordCount)).toEqual([1, 1, 2, 3, 2, 3, 4]);
});

test('a producer changes from a follower to the leader only when no batch is in flight', async () => {
  const { world, cluster, client, partition } = await scene({
    servers: ['ws://n2:4437/v1/ws'],
    arrange: (fake) => delay(fake, 60),
  });
  const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 1 });
  const nodes = (): string[] =>
    cluster.received.flatMap(({ node, frame }) => (frame.message.kind === 'append' ? node : []));
  for (const value of ['a', 'b', 'c']) {
    producer.enqueue({ value });
    await world.advance(35);
  }
  // The leader has been connected since 60 ms, and the follower has answered for 'b' at 95 ms.
  expect(nodes()).toEqual(['n2', 'n2', 'n1']);
  await world.advance(30);
  expect(partition.values()).toEqual(['a', 'b']);
  await world.run(producer.flush());
  expect(partition.values()).toEqual(['a', 'b', 'c']);
});
