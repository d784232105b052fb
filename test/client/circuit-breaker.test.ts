/** The option `breaker`: appends to a topic that keep failing fail at once, and the first success ends it. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import { LogError } from '../../src/protocol/index.ts';
import { outcomeOf, type Scene, scene } from './support/setup.ts';

const TIME_LIMIT_MS = 2_000;

async function withoutLeader(breaker: boolean): Promise<Scene> {
  const nodes = ['n1', 'n2', 'gone'];
  const it = await scene({ breaker, nodes, servers: ['n1', 'n2'], requestTimeoutMs: TIME_LIMIT_MS });
  it.cluster.createTopic('others', 1);
  it.cluster.node('gone').kill();
  it.topic.partitions[0]!.leader = 'gone';
  return it;
}

type Append = (it: Scene) => () => Promise<unknown>;

const WAYS: readonly (readonly [string, Append])[] = [
  [
    'append()',
    ({ client }) =>
      () =>
        client.topic('orders', utf8).append({ value: 'a' }),
  ],
  [
    'a producer',
    ({ client }) => {
      const producer = client.topic('orders', utf8).producer();
      return () => producer.send({ value: 'a' });
    },
  ],
];

describe.each(WAYS)('with a breaker, %s', (_, way) => {
  test('fails at once after ten failures, is tried once a second, and goes on after a success', async () => {
    const it = await withoutLeader(true);
    const { world, client, topic } = it;
    const append = way(it);
    for (let i = 0; i < 10; i++) expect(await world.run(outcomeOf(append()))).toBe('NO_LEADER none');

    const sinceMs = world.nowMs;
    const error: unknown = await world.run(append().catch((thrown: unknown) => thrown));
    expect(LogError.is(error) && error).toMatchObject({ code: 'CIRCUIT_OPEN', outcome: 'none', retriable: true });
    expect((error as LogError).details).toEqual({ topic: 'orders', retryAfterMs: 1_000 });
    expect((error as LogError).message).toContain('NO_LEADER');
    expect(world.nowMs - sinceMs).toBeLessThan(10);
    expect(await world.run(outcomeOf(client.topic('others', utf8).append({ value: 'b' })))).toBe('ok');

    await world.advance(1_000);
    const tried = outcomeOf(append());
    expect(await world.run(outcomeOf(append()))).toBe('CIRCUIT_OPEN none');
    expect(await world.run(tried)).toBe('NO_LEADER none');

    topic.partitions[0]!.leader = 'n1';
    await world.advance(1_000);
    expect(await world.run(outcomeOf(append()))).toBe('ok');
    expect(await world.run(outcomeOf(Promise.all([append(), append()])))).toBe('ok');
    expect(topic.partitions[0]!.values()).toEqual(['a', 'a', 'a']);
  });

  test('counts only failures in a row', async () => {
    const it = await withoutLeader(true);
    const { world, topic } = it;
    const append = way(it);
    for (let i = 0; i < 9; i++) await world.run(outcomeOf(append()));
    topic.partitions[0]!.leader = 'n1';
    expect(await world.run(outcomeOf(append()))).toBe('ok');
    topic.partitions[0]!.leader = 'gone';
    for (let i = 0; i < 10; i++) expect(await world.run(outcomeOf(append()))).toBe('NO_LEADER none');
    expect(await world.run(outcomeOf(append()))).toBe('CIRCUIT_OPEN none');
  });

  test('takes its time where the option is off', async () => {
    const it = await withoutLeader(false);
    const append = way(it);
    for (let i = 0; i < 12; i++) expect(await it.world.run(outcomeOf(append()))).toBe('NO_LEADER none');
  });
});

test('errors that are not temporary do not open it', async () => {
  const { world, client } = await scene({ breaker: true });
  const append = () => client.topic('missing', utf8).append({ value: 'a' });
  for (let i = 0; i < 12; i++) expect(await world.run(outcomeOf(append()))).toBe('TOPIC_NOT_FOUND none');
});

test('a writable stream waits, and loses nothing', async () => {
  const it = await withoutLeader(true);
  const { world, client, topic } = it;
  const orders = client.topic('orders', utf8);
  for (let i = 0; i < 10; i++) await world.run(outcomeOf(orders.append({ value: 'a' })));
  const writer = orders.producer().writable.getWriter();
  const written = Promise.all(['b', 'c', 'd'].map((value) => writer.write({ value })));
  await world.advance(500);
  topic.partitions[0]!.leader = 'n1';
  await world.run(Promise.all([written, writer.close()]));
  expect(topic.partitions[0]!.values()).toEqual(['b', 'c', 'd']);
});

test('the option is true or false', async () => {
  const options = { breaker: { failures: 5 } as unknown as boolean };
  expect(await outcomeOf(scene(options))).toBe('INVALID none');
});
