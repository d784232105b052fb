/** Memory and producers of single appends. Their behaviour is tested in client.test.ts. */
// @module-tag slow
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { outcomeOf, scene } from './support/setup.ts';

test('the client keeps the internal producers of at most a thousand partitions', async () => {
  const { world, cluster, client } = await scene();
  const names = Array.from({ length: 1_001 }, (_, at) => `t${at}`);
  for (const name of names) cluster.createTopic(name);
  const producerOf = async (name: string): Promise<string | undefined> => {
    cluster.received.length = 0;
    await world.run(client.topic(name, utf8).append({ value: 'a' }));
    const append = cluster.received.find(({ frame }) => frame.message.kind === 'append')?.frame.message;
    return append?.kind === 'append' ? append.producer?.id : undefined;
  };
  const [first, second] = [await producerOf('t0'), await producerOf('t1')];
  for (let at = 2; at < 1_000; at += 100) {
    const some = names.slice(at, Math.min(at + 100, 1_000));
    await world.run(Promise.all(some.map((name) => client.topic(name, utf8).append({ value: 'a' }))));
  }
  expect(await producerOf('t0')).toBe(first);
  await producerOf('t1000');
  expect(await producerOf('t0')).toBe(first);
  expect(await producerOf('t1')).not.toBe(second);
});

test('an aborted waiting append immediately frees its memory', async () => {
  const { world, cluster, client } = await scene();
  cluster.incoming = (_, { message }) => message.kind === 'append';
  const topic = client.topic('orders', utf8);
  // These are too large to be merged, so they occupy all producers.
  const sent = Array.from({ length: 64 }, () => outcomeOf(topic.append({ value: 'a'.repeat(70_000) })));
  const callers = Array.from({ length: 33 }, () => new AbortController());
  const value = 'b'.repeat(1_000_000);
  const waiting = callers.map(({ signal }) => outcomeOf(topic.append({ value }, { signal })));
  await world.settle();
  expect(await world.run(outcomeOf(topic.append({ value })))).toBe('OVERLOADED none');
  for (const caller of callers) caller.abort();
  expect(new Set(await world.run(Promise.all(waiting)))).toEqual(new Set(['ABORTED none']));
  const last = outcomeOf(topic.append({ value }));
  await world.settle();
  cluster.incoming = undefined;
  expect(await world.run(last)).toBe('ok');
  await world.run(Promise.all(sent));
});

test('the caller may reuse its bytes after append(), also before the topic is known', async () => {
  const { world, client, topic } = await scene({ partitions: 8 });
  const [value, key] = [Buffer.from('first'), Buffer.from('k1')];
  const home = topic.partitions[partitionOfKey(key, 8)]!;
  for (let count = 1; count <= 2; count++) {
    const appended = client.topic('orders').append({ key, value });
    value.write('other');
    key.write('k2');
    await world.run(appended);
    expect(home.values()).toEqual(Array.from({ length: count }, () => 'first'));
    value.write('first');
    key.write('k1');
  }
});
