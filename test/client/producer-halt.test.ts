/** An unknown outcome in one partition, and its effect on the other partitions of the producer. */
import { describe, expect, test } from 'vitest';
import type { Producer } from '../../src/client/producer/producer.ts';
import type { ProducerOptions } from '../../src/client/producer/producer-options.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import { outcomeOf, type Scene, scene } from './support/setup.ts';

test('accepted records of other partitions are still sent, also those in an open batch', async () => {
  const { world, cluster, client, topic } = await scene({ partitions: 2 });
  const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 2, maxInFlight: 1 });
  await world.run(producer.send({ value: 'before', partition: 0 }));
  // Partition 0 does not answer any more. Partition 1 does, but only after the outcome of the first is decided.
  const held: (() => void)[] = [];
  let isHeld = true;
  cluster.incoming = (session, frame) => {
    if (frame.message.kind !== 'append') return false;
    if (frame.message.partition === 0) return true;
    if (isHeld) held.push(() => cluster.handle(session, frame));
    return isHeld;
  };
  const lost = outcomeOf(producer.send({ value: 'lost', partition: 0 }));
  // The time limit starts at the last ack, so partition 1 starts later.
  await world.settle();
  await world.advance(5_000);
  const others = ['a', 'b', 'c'].map((value) => outcomeOf(producer.send({ value, partition: 1 })));
  expect(await world.run(lost)).toBe('TIMEOUT unknown');
  isHeld = false;
  for (const arrive of held) arrive();
  expect(await world.run(Promise.all(others))).toEqual(['ok', 'ok', 'ok']);
  expect(topic.partitions[1]!.values()).toEqual(['a', 'b', 'c']);
});

test('if no node can be reached, an append reports that instead of a timeout', async () => {
  const { world, cluster, client } = await scene();
  const topic = client.topic('orders', utf8);
  const producer = topic.producer();
  await world.run(Promise.all([topic.append({ value: 'a' }), producer.send({ value: 'b' })]));
  for (const node of cluster.nodes) node.kill();
  await world.settle();
  const refusal = expect.objectContaining({
    code: 'CONNECTION',
    outcome: 'none',
    message: expect.stringMatching(/n1/),
  });
  await expect(world.run(topic.append({ value: 'c' }))).rejects.toEqual(refusal);
  await expect(world.run(producer.send({ value: 'd' }))).rejects.toEqual(refusal);
});

describe('resume()', () => {
  async function halted(options?: ProducerOptions): Promise<Scene & { readonly producer: Producer<string, string> }> {
    const it = await scene();
    const producer = it.client.topic('orders', utf8).producer(options);
    await it.world.run(producer.send({ value: 'before' }));
    it.cluster.incoming = (_, { message }) => message.kind === 'append';
    expect(await it.world.run(outcomeOf(producer.send({ value: 'lost' })))).toBe('TIMEOUT unknown');
    it.cluster.incoming = undefined;
    return { ...it, producer };
  }

  test('clears the failure that stopped the producer: close() does not throw it again', async () => {
    const { world, producer } = await halted();
    producer.resume();
    await world.run(producer.send({ value: 'after' }));
    expect(await world.run(outcomeOf(producer.close()))).toBe('ok');
  });

  test('is named by the error of a stopped producer, and so is autoResume where it is allowed', async () => {
    const [anonymous, named] = [await halted(), await halted({ id: 'loader', epoch: 1 })];
    expect(() => anonymous.producer.enqueue({ value: 'a' })).toThrow(/call resume\(\), or .* autoResume: true\.$/);
    expect(() => named.producer.enqueue({ value: 'a' })).toThrow(/call resume\(\)\.$/);
    const topic = named.client.topic('orders', utf8);
    expect(() => topic.producer({ id: 'loader', epoch: 1, autoResume: true })).toThrow(/cannot have autoResume/);
    expect(() => topic.producer({ autoResume: 'yes' as never })).toThrow(/true or false/);
  });

  test('is called by autoResume, which sends no failed record again, and leaves the failure to flush()', async () => {
    const { world, producer, partition } = await halted({ autoResume: true });
    await world.run(producer.send({ value: 'after' }));
    expect(partition.values()).toEqual(['before', 'after']);
    expect(partition.producers.size).toBe(1);
    expect(await world.run(outcomeOf(producer.flush()))).toBe('TIMEOUT unknown');
    expect(await world.run(outcomeOf(producer.close()))).toBe('ok');
  });

  test('is required to clear the failure: without it close() throws', async () => {
    const { world, producer } = await halted();
    expect(await world.run(outcomeOf(producer.close()))).toBe('TIMEOUT unknown');
  });
});

test('the acks of a producer that was closed early end with an error', async () => {
  const { world, cluster, client } = await scene();
  const producer = client.topic('orders', utf8).producer();
  const acks = producer.acks.getReader();
  await world.run(producer.send({ value: 'a' }));
  cluster.incoming = (_, { message }) => message.kind === 'append';
  const lost = outcomeOf(producer.send({ value: 'b' }));
  await world.settle();
  await client.close();
  expect(await world.run(lost)).toBe('CLOSED unknown');
  expect((await world.run(acks.read())).value).toMatchObject({ offset: 0 });
  expect(await world.run(outcomeOf(acks.read()))).toBe('CLOSED none');
});
