/** Start positions: the tail at the time of the call, and saved positions, also as JSON. */
import { describe, expect, test } from 'vitest';
import type { SavedPosition } from '../../src/client/connection/start-at.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import { subscribe } from './support/reading.ts';
import { fill, type Scene, scene } from './support/setup.ts';

async function rest(it: Scene, from: SavedPosition, partitions = [0, 1]): Promise<string[]> {
  const left: string[] = [];
  const read = async (): Promise<void> => {
    for await (const { value } of subscribe(it, { from, partitions, to: 'tail' })) left.push(value);
  };
  await it.world.run(read());
  return left.sort();
}

async function twoPartitions(): Promise<Scene> {
  const it = await scene({ partitions: 2 });
  fill(it.topic.partitions[0]!, [['a0'], ['a1'], ['a2']]);
  fill(it.topic.partitions[1]!, [['b0'], ['b1'], ['b2']]);
  return it;
}

describe('a saved position', () => {
  test.each([
    { form: 'as it is', saved: (position: ReadonlyMap<number, number>) => position },
    { form: 'as JSON', saved: (position: ReadonlyMap<number, number>) => JSON.parse(JSON.stringify(position)) },
    {
      form: 'as JSON of its entries',
      saved: (all: ReadonlyMap<number, number>) => JSON.parse(JSON.stringify([...all])),
    },
  ])('$form is where the next subscription continues', async ({ saved }) => {
    const it = await twoPartitions();
    const subscription = subscribe(it, { from: { offset: 1 } });
    const records = subscription[Symbol.asyncIterator]();
    await it.world.run(subscription.started());
    const first = (await it.world.run(records.next())).value;
    const position = subscription.position;
    await subscription.close();
    expect(position.size).toBe(2);
    const unread = ['a1', 'a2', 'b1', 'b2'].filter((value) => value !== first.value);
    expect(await rest(it, saved(position))).toEqual(unread);
  });

  test('can be saved with a replacer that handles Maps', async () => {
    const it = await twoPartitions();
    const subscription = subscribe(it);
    const position = await it.world.run(subscription.started());
    const entries = JSON.stringify(position, (_, value) => (value instanceof Map ? [...value] : value));
    expect([entries, JSON.stringify({ position })]).toEqual(['[[0,0],[1,0]]', '{"position":{"0":0,"1":0}}']);
    await subscription.close();
  });

  test("of all partitions also works for one of them; a missing partition starts at 'earliest'", async () => {
    const it = await twoPartitions();
    expect(await rest(it, { 0: 2, 1: 2 }, [1])).toEqual(['b2']);
    expect(await rest(it, { 0: 2 })).toEqual(['a2', 'b0', 'b1', 'b2']);
  });

  test.each([{ 0: '1' }, { 0: -1 }, [5], [[0, 'x']]])('that is malformed is refused: %j', async (from) => {
    const it = await twoPartitions();
    expect(() => subscribe(it, { from: from as never })).toThrow(expect.objectContaining({ code: 'INVALID' }));
  });

  test('with partitions that the topic lacks is refused', async () => {
    const it = await twoPartitions();
    await expect(rest(it, { 0: 1, 7: 1 })).rejects.toEqual(expect.objectContaining({ code: 'PARTITION_NOT_FOUND' }));
  });
});

describe("from 'latest'", () => {
  test('delivers records that are appended right after the call', async () => {
    const it = await scene();
    const topic = it.client.topic('orders', utf8);
    const producer = topic.producer();
    await it.world.run(producer.send({ value: 'old' }));
    const next = topic.subscribe({ from: 'latest' })[Symbol.asyncIterator]().next();
    const sent = producer.send({ value: 'new' });
    expect((await it.world.run(next)).value).toMatchObject({ value: 'new' });
    await it.world.run(sent);
  });

  test('refuses a seek() in a partition that is not read', async () => {
    const it = await scene({ partitions: 2 });
    await it.world.run(it.client.topic('orders').tail(0));
    const subscription = subscribe(it, { from: 'latest', partitions: [1] });
    subscription.seek('earliest', 0);
    const refusal = expect.objectContaining({ code: 'PARTITION_NOT_FOUND' });
    await expect(it.world.run(subscription.started())).rejects.toEqual(refusal);
  });

  test('finds a topic that was deleted and created again', async () => {
    const it = await scene();
    const topic = it.client.topic('orders', utf8);
    await it.world.run(topic.append({ value: 'old' }));
    it.cluster.topics.delete('orders');
    const created = it.cluster.createTopic('orders', 2);
    const subscription = topic.subscribe({ from: 'latest' });
    expect(await it.world.run(subscription.started())).toEqual(
      new Map([
        [0, 0],
        [1, 0],
      ]),
    );
    fill(created.partitions[1]!, [['new']]);
    it.cluster.pumpAll();
    const { value } = await it.world.run(subscription[Symbol.asyncIterator]().next());
    expect(value).toMatchObject({ value: 'new', partition: 1 });
    await subscription.close();
  });
});

describe('read tokens', () => {
  test.each(['99.0.0.1', '1.5.0.1'])('of another topic or partition are refused: %s', async (token) => {
    const it = await scene({ partitions: 2 });
    const records = subscribe(it, { tokens: [token] })[Symbol.asyncIterator]();
    await expect(it.world.run(records.next())).rejects.toEqual(expect.objectContaining({ code: 'STALE_TOKEN' }));
  });
});
