/**
 * Subscriptions with failures: which ones they survive, with every offset once and in order, and which ones end them.
 */
import { describe, expect, test } from 'vitest';
import type { SubscribeOptions } from '../../src/client/consumer/subscription.ts';
import { type Codec, utf8 } from '../../src/client/records/codec.ts';
import { failureOf, forked } from '../../src/protocol/index.ts';
import { batches, cut, flipped, onData, subscribe, take, values } from './support/reading.ts';
import { fill, outcomeOf, type Scene, scene } from './support/setup.ts';

interface Trouble {
  readonly name: string;
  readonly cause: (it: Scene) => void;
}

const SURVIVED: readonly Trouble[] = [
  {
    name: 'the connection breaks in the middle',
    cause: (it) =>
      onData(it.cluster, 2, () => {
        it.world.soon(() => cut(it));
        return 'drop';
      }),
  },
  {
    name: 'the node is killed and stays away',
    cause: ({ cluster }) =>
      onData(cluster, 2, () => {
        cluster.node('n1').kill();
        return 'drop';
      }),
  },
  {
    name: 'the node hangs',
    cause: ({ cluster }) =>
      onData(cluster, 2, () => {
        cluster.node('n1').hang();
        return 'drop';
      }),
  },
  {
    name: 'the node sends GOAWAY',
    cause: ({ cluster }) =>
      onData(cluster, 2, (message, payload) => {
        cluster.node('n1').goAway();
        return { message, payload };
      }),
  },
  {
    name: 'a batch was damaged on the way',
    cause: ({ cluster }) => onData(cluster, 3, (message, payload) => ({ message, payload: flipped(payload) })),
  },
  {
    name: 'a DATA message is lost, so the next one starts after the position',
    cause: ({ cluster }) => onData(cluster, 3, () => 'drop'),
  },
  {
    name: 'a DATA message arrives twice',
    cause: ({ cluster }) => {
      let isDoubled = false;
      cluster.outgoing = (session, channel, message, payload) => {
        if (message.kind === 'data' && !isDoubled) {
          isDoubled = true;
          session.send(channel, message, payload);
        }
        return undefined;
      };
    },
  },
  {
    name: 'a DATA message and its batch have different offsets',
    cause: ({ cluster }) =>
      onData(cluster, 2, (message, payload) => ({
        message: { ...message, nextOffset: message.nextOffset + 1 },
        payload,
      })),
  },
  {
    name: 'a node starts at a wrong offset',
    cause: ({ cluster }) => {
      let isFirst = true;
      cluster.outgoing = (_, __, message, payload) => {
        if (message.kind !== 'position' || !isFirst) return undefined;
        isFirst = false;
        return { message: { ...message, offset: message.offset + 1 }, payload };
      };
    },
  },
  {
    name: 'the node ends the subscription because it drains',
    cause: ({ cluster }) =>
      onData(cluster, 2, (message, payload) => ({
        message: {
          kind: 'end',
          nextOffset: message.fromOffset,
          failure: { code: 'DRAINING', message: '', outcome: 'none', details: {} },
        },
        payload: payload.slice(1),
      })),
  },
];

describe('after these failures every offset is delivered once, in order', () => {
  test.each(SURVIVED)('$name', async ({ cause }) => {
    const it = await scene();
    fill(it.partition, batches(10));
    cause(it);
    expect(await it.world.run(take(subscribe(it, { from: { offset: 0 } }), 30))).toEqual(values(10));
  });

  test.each([1, 2, 3, 4, 5])('connections that break, and lose or damage messages at random, seed %i', async (seed) => {
    const it = await scene({ seed });
    fill(it.partition, batches(40));
    let budget = 15;
    it.cluster.outgoing = (_, __, message, payload) => {
      if (message.kind !== 'data' || budget === 0 || it.world.next() > 0.1) return undefined;
      budget--;
      const choice = it.world.next();
      if (choice < 0.4) return 'drop';
      if (choice < 0.7) return { message, payload: flipped(payload) };
      it.world.soon(() => cut(it));
      return undefined;
    };
    expect(await it.world.run(take(subscribe(it, { maxBufferedBytes: 64 * 1024 }), 120))).toEqual(values(40));
  });

  test('lagging replicas are tried again until one has the position; nothing is delivered twice', async () => {
    const it = await scene({ servers: ['n1'] });
    fill(it.partition, batches(4));
    const records = subscribe(it)[Symbol.asyncIterator]();
    for (let i = 0; i < 12; i++) await it.world.run(records.next());
    fill(it.partition, batches(1, 4));
    for (const id of ['n2', 'n3']) it.cluster.node(id).visibleTo = 3;
    it.cluster.node('n1').kill();
    const next = records.next();
    await it.world.advance(3_000);
    it.cluster.node('n3').visibleTo = Number.MAX_SAFE_INTEGER;
    expect((await it.world.run(next)).value?.offset).toBe(12);
    const asked = it.cluster.received.filter(({ frame }) => frame.message.kind === 'subscribe').map(({ node }) => node);
    expect(new Set(asked)).toEqual(new Set(['n1', 'n2', 'n3']));
  });

  test('a subscription waits until a node returns, for any time', async () => {
    const it = await scene({ nodes: ['n1'] });
    fill(it.partition, batches(2));
    const records = subscribe(it)[Symbol.asyncIterator]();
    for (let i = 0; i < 6; i++) await it.world.run(records.next());
    it.cluster.node('n1').kill();
    const next = records.next();
    await it.world.advance(600_000);
    it.cluster.node('n1').state = 'up';
    fill(it.partition, batches(1, 2));
    expect((await it.world.run(next)).value?.offset).toBe(6);
  });

  test('so does one that starts while no node answers', async () => {
    const it = await scene();
    fill(it.partition, batches(1));
    for (const node of it.cluster.nodes) node.kill();
    const reading = take(subscribe(it), 3);
    await it.world.advance(60_000);
    for (const node of it.cluster.nodes) node.state = 'up';
    expect(await it.world.run(reading)).toEqual(values(1));
  });
});

describe('what ends an iteration', () => {
  test('the same damage on every node is CRC, with the offset', async () => {
    const it = await scene();
    fill(it.partition, batches(3));
    onData(
      it.cluster,
      1,
      (message, payload) => (message.fromOffset === 3 ? { message, payload: flipped(payload) } : { message, payload }),
      100,
    );
    const seen: number[] = [];
    const reading = (async () => {
      for await (const { offset } of subscribe(it)) seen.push(offset);
    })();
    const error = await it.world.run(
      reading.then(
        () => undefined,
        (caught: unknown) => caught,
      ),
    );
    expect(error).toMatchObject({
      code: 'CRC',
      outcome: 'none',
      details: { topic: 'orders', partition: 0, offset: 3 },
    });
    expect(seen).toEqual([0, 1, 2]);
  });

  test('for records that retention removed the error is TRIMMED, with the earliest offset; seek() continues there', async () => {
    const it = await scene();
    fill(it.partition, batches(3));
    it.partition.earliest = 3;
    const subscription = subscribe(it, { from: { offset: 0 } });
    const records = subscription[Symbol.asyncIterator]();
    await expect(it.world.run(records.next())).rejects.toMatchObject({ code: 'TRIMMED', details: { earliest: 3 } });
    subscription.seek({ offset: 3 });
    expect((await it.world.run(records.next())).value?.offset).toBe(3);
  });

  test("onTrimmed 'earliest' continues at the earliest record, and reports what was skipped", async () => {
    const it = await scene();
    fill(it.partition, batches(4));
    const events = it.client.events()[Symbol.asyncIterator]();
    const records = subscribe(it, { onTrimmed: 'earliest', from: { offset: 1 } })[Symbol.asyncIterator]();
    it.partition.earliest = 6;
    expect((await it.world.run(records.next())).value?.offset).toBe(6);
    expect((await it.world.run(events.next())).value).toEqual({
      kind: 'trimmed',
      topic: 'orders',
      partition: 0,
      from: 1,
      to: 6,
    });
  });

  test('a reader of a stream that rests connects again where the node moved it, although the log begins there', async () => {
    const it = await scene({
      arrange: ({ topics }) => {
        topics.get('orders')!.streams = true;
      },
    });
    fill(it.partition, [['a']]);
    const records = it.client.topic('orders', utf8).stream('s').read()[Symbol.asyncIterator]();
    expect((await it.world.run(records.next())).value?.value).toBe('a');
    const next = records.next();
    await it.world.settle();
    // These records belong to other streams.
    fill(it.partition, batches(6));
    it.cluster.rest(19);
    await it.world.settle();
    it.partition.earliest = 19;
    cut(it);
    await it.world.settle();
    fill(it.partition, [['b']]);
    it.cluster.pumpAll();
    expect((await it.world.run(next)).value).toMatchObject({ offset: 19, value: 'b' });
  });

  test.each([
    { name: 'the end of the iteration', to: { offset: 9 } },
    { name: 'everything that is committed', to: undefined },
  ])("onTrimmed 'earliest' passes a gap up to or past $name once what lies before it was seen", async ({ to }) => {
    const it = await scene();
    fill(it.partition, batches(2));
    it.cluster.node('n1').visibleTo = 6;
    const subscription = subscribe(it, { onTrimmed: 'earliest', ...(to && { to }) });
    const records = subscription[Symbol.asyncIterator]();
    // One record of a batch was delivered, and a batch is buffered, when retention removes them.
    await it.world.run(records.next());
    await it.world.settle();
    fill(it.partition, batches(2, 2));
    it.partition.earliest = 12;
    it.cluster.node('n1').visibleTo = Number.MAX_SAFE_INTEGER;
    it.cluster.pumpAll();
    await it.world.settle();
    for (const offset of [1, 2, 3, 4, 5]) {
      expect(subscription.position.get(0)).toBe(offset);
      expect((await it.world.run(records.next())).value?.offset).toBe(offset);
    }
    expect(subscription.position.get(0)).toBe(12);
    expect(subscription.tokens.size).toBe(0);
    await it.world.run(subscription.caughtUp());
    if (to !== undefined) expect((await it.world.run(records.next())).done).toBe(true);
  });

  test.each([
    { name: 'past the tail', from: { offset: 100 }, code: 'OUT_OF_RANGE' },
    { name: 'a partition that is not there', partitions: [7], code: 'PARTITION_NOT_FOUND' },
  ] as const)('$name: $code', async ({ code, name: _name, ...options }) => {
    const it = await scene();
    await expect(it.world.run(take(subscribe(it, options), 1))).rejects.toMatchObject({ code });
  });

  test.each([-1, Number.NaN, 2 ** 53, 1.5])('offset %s is refused by the call itself', async (offset) => {
    const it = await scene();
    expect(() => subscribe(it, { from: { offset } })).toThrow(/integer from 0 to 2\^53 - 1/);
  });

  test.each([{ to: 'latest' }, { onTrimmed: 'skip' }])('%j is refused by the call itself', async (options) => {
    const it = await scene();
    expect(() => subscribe(it, options as SubscribeOptions)).toThrow(expect.objectContaining({ code: 'INVALID' }));
  });

  test('a lost connection with reconnect: false; the outcome is none, because reading has no effect', async () => {
    const it = await scene({ reconnect: false });
    const reading = outcomeOf(take(subscribe(it), 1));
    await it.world.settle();
    cut(it);
    expect(await it.world.run(reading)).toBe('CONNECTION none');
  });

  test('TOPIC_NOT_FOUND for an unknown topic, and for one that was deleted and created again', async () => {
    const it = await scene();
    fill(it.partition, batches(1));
    const nowhere = it.client.topic('nowhere', utf8).subscribe();
    await expect(it.world.run(take(nowhere, 1))).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    const records = subscribe(it)[Symbol.asyncIterator]();
    for (let i = 0; i < 3; i++) await it.world.run(records.next());
    it.cluster.topics.delete('orders');
    fill(it.cluster.createTopic('orders').partitions[0]!, batches(4));
    cut(it);
    const startMs = it.world.nowMs;
    await expect(it.world.run(records.next())).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    expect(it.world.nowMs - startMs).toBeLessThan(1_000);
  });

  test('a later subscription or producer uses the new topic', async () => {
    const it = await scene();
    const topic = it.client.topic('orders', utf8);
    await it.world.run(topic.append({ value: 'of the old one' }));
    it.cluster.topics.delete('orders');
    it.cluster.createTopic('orders');
    await it.world.run(topic.producer().send({ value: 'a' }));
    it.cluster.topics.delete('orders');
    fill(it.cluster.createTopic('orders').partitions[0]!, batches(1));
    expect(await it.world.run(take(subscribe(it), 3))).toEqual(values(1));
  });

  test('a log that lost records which were read is reported', async () => {
    const it = await scene({ requestTimeoutMs: 2_000 });
    fill(it.partition, batches(4));
    const records = subscribe(it)[Symbol.asyncIterator]();
    for (let i = 0; i < 12; i++) await it.world.run(records.next());
    it.partition.batches.splice(2);
    cut(it);
    await expect(it.world.run(records.next())).rejects.toMatchObject({ code: 'OUT_OF_RANGE' });
  });

  test('a record that the codec cannot decode is INVALID, with offset and cause; seek() skips it', async () => {
    const it = await scene();
    fill(it.partition, [['good', 'bad', 'good']]);
    const picky: Codec<string, string> = {
      ...utf8,
      decodeValue(value, record) {
        const text = utf8.decodeValue(value, record);
        if (text === 'bad') throw new RangeError('not this one');
        return text;
      },
    };
    const subscription = it.client.topic('orders', picky).subscribe();
    const records = subscription[Symbol.asyncIterator]();
    await it.world.run(records.next());
    const error: unknown = await it.world.run(
      records.next().then(
        () => undefined,
        (caught: unknown) => caught,
      ),
    );
    expect(error).toMatchObject({ code: 'INVALID', details: { offset: 1 }, cause: new RangeError('not this one') });
    expect(subscription.position.get(0)).toBe(1);
    subscription.seek({ offset: 2 });
    expect((await it.world.run(records.next())).value?.offset).toBe(2);
  });

  test('leaving the loop closes the subscription on the node; aborting throws ABORTED; close() ends it without an error', async () => {
    const it = await scene();
    fill(it.partition, batches(1));
    await it.world.run(take(subscribe(it), 1));
    await it.world.settle();
    expect([...it.cluster.node('n1').sessions].flatMap(({ subscriptions }) => [...subscriptions])).toEqual([]);
    const controller = new AbortController();
    const aborted = outcomeOf(take(subscribe(it, { signal: controller.signal }), 100));
    await it.world.settle();
    controller.abort();
    expect(await it.world.run(aborted)).toBe('ABORTED none');
    const closed = subscribe(it);
    const reading = take(closed, 100);
    await it.world.settle();
    await closed.close();
    expect(await it.world.run(reading)).toEqual(values(1));
  });
});

test('a subscription ends in another cluster, also if its nodes know no cursors and the topic has the same id', async () => {
  const it = await scene();
  fill(it.partition, batches(1));
  const outcome = outcomeOf(take(subscribe(it), values(1).length + 1));
  await it.world.settle();
  it.cluster.id = 'c2';
  cut(it);
  await it.world.settle();
  fill(it.partition, batches(1));
  expect(await it.world.run(outcome)).toBe('TOPIC_NOT_FOUND none');
});

test('a fork is reported although the subscription has read from a node that knows no cursors', async () => {
  const it = await scene();
  fill(it.partition, batches(2));
  const failure = failureOf(forked('orders', 0, 3, 0));
  onData(it.cluster, 1, () => ({ message: { kind: 'end', failure, nextOffset: 3 }, payload: [] }));
  expect(await it.world.run(outcomeOf(take(subscribe(it), 6)))).toBe('STALE_TOKEN none');
});
