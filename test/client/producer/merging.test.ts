/** Concurrent appends of one client share a batch, and still succeed, fail, time out and abort on their own. */
import { describe, expect, test } from 'vitest';
import { ackOfPart, errorOfPart } from '../../../src/client/producer/merging.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import {
  type AckMessage,
  decodeRecords,
  type ErrorCode,
  type Frame,
  LogError,
  parseReadToken,
} from '../../../src/protocol/index.ts';
import { outcomeOf, type SceneOptions, scene } from '../support/setup.ts';

const NEVER = new AbortController().signal;

const valuesIn = ({ payload }: Frame): string[] =>
  decodeRecords(payload).map(({ value }) => Buffer.from(value).toString());

/** A client that has appended to each partition before. */
async function setUp(options: SceneOptions = {}) {
  const it = await scene(options);
  const { world, cluster, client } = it;
  const orders = client.topic('orders', utf8);
  for (const partition of it.topic.partitions.keys()) await world.run(orders.append({ value: 'first', partition }));
  cluster.received.length = 0;
  const appends = (): Frame[] =>
    cluster.received.map(({ frame }) => frame).filter(({ message }) => message.kind === 'append');
  return {
    ...it,
    orders,
    /** The values of each APPEND, joined. */
    sent: (): string[] => appends().map((frame) => valuesIn(frame).join('')),
    stored: (): string => it.partition.values().slice(1).join(''),
    /** Starts one call for each letter. */
    start: (letters: string, signals: Record<string, AbortSignal> = {}): Promise<string>[] =>
      [...letters].map((value) => outcomeOf(orders.append({ value }, { signal: signals[value] ?? NEVER }))),
    /** Handles each APPEND with this value: refuses it, ignores it, or with undefined lets it pass. */
    onValue(value: string, react: () => ErrorCode | 'ignore' | undefined): void {
      cluster.incoming = (session, frame) => {
        const { message } = frame;
        if (message.kind !== 'append' || !valuesIn(frame).includes(value)) return false;
        const reaction = react();
        if (reaction !== undefined && reaction !== 'ignore') session.nack(message.requestId, reaction);
        return reaction !== undefined;
      };
    },
  };
}

describe('concurrent calls', () => {
  test('share a batch in their order, and each gets its own offsets and token', async () => {
    const { world, orders, partition, sent } = await setUp();
    const acks = await world.run(
      Promise.all([
        orders.append({ value: 'a' }),
        orders.append({ value: 'b', key: 'k', timestamp: 5, headers: { h: 'v' } }),
        orders.appendBatch([{ value: 'c' }, { value: 'd' }]),
        orders.append({ value: 'e' }),
      ]),
    );
    expect(sent()).toEqual(['abcde']);
    expect(acks.map(({ offset }) => offset)).toEqual([1, 2, 3, 5]);
    expect(acks[2]).toMatchObject({ count: 2, lastOffset: 4, duplicate: false });
    expect(acks.map(({ token }) => parseReadToken(token).offset)).toEqual([1, 2, 4, 5]);
    const [, b, c] = decodeRecords(partition.batches.at(-1)!.bytes);
    expect(b).toMatchObject({ timestampMs: 5, key: Uint8Array.of(107), headers: [{ key: 'h' }] });
    expect(c).toMatchObject({ key: undefined, headers: [] });
  });

  test('need no end of the tick: a lone call is sent at once, and later ones after its response', async () => {
    const { world, cluster, start, sent } = await setUp();
    Object.assign(world.platform.timers, { soon: () => undefined });
    let respond = (): void => undefined;
    cluster.incoming = (session, frame) => {
      respond = () => cluster.handle(session, frame);
      return true;
    };
    const calls = start('a');
    await world.settle();
    calls.push(...start('bc'));
    await world.settle();
    expect(sent()).toEqual(['a']);
    cluster.incoming = undefined;
    respond();
    expect(await world.run(Promise.all(calls))).toEqual(['ok', 'ok', 'ok']);
    expect(await world.run(Promise.all(start('d')))).toEqual(['ok']);
    expect(sent()).toEqual(['a', 'bc', 'd']);
  });

  test('do not wait for a response, and merge while all producers are busy', async () => {
    const { world, cluster, start, sent } = await setUp();
    const held: (() => void)[] = [];
    cluster.incoming = (session, frame) => held.push(() => cluster.handle(session, frame)) > 0;
    const calls: Promise<string>[] = [];
    for (const value of `${'a'.repeat(64)}bcd`) {
      calls.push(...start(value));
      await world.settle();
    }
    expect(sent()).toHaveLength(64);
    cluster.incoming = undefined;
    for (const handle of held) handle();
    expect(new Set(await world.run(Promise.all(calls)))).toEqual(new Set(['ok']));
    expect(sent().slice(64)).toEqual(['bcd']);
  });

  test('keep a record for a stream apart and in its place', async () => {
    const { world, orders, sent } = await setUp({
      arrange: (cluster) => Object.assign(cluster.topics.get('orders')!, { streams: true }),
    });
    const calls = [...'abcdef'].map((value) => orders.append({ value, key: value === 'd' ? 's' : undefined }));
    await world.run(Promise.all(calls));
    expect(sent()).toEqual(['abc', 'd', 'ef']);
  });

  test('stay within the size limit, which one call exceeds alone', async () => {
    const { world, orders, partition } = await setUp({
      arrange: (cluster) => Object.assign(cluster, { batchBytesMax: 1_000 }),
    });
    const sizes = [300, 300, 300, 990, 300, 300, 300];
    const calls = sizes.map((size) => outcomeOf(orders.append({ value: 'a'.repeat(size) })));
    expect(await world.run(Promise.all(calls))).toEqual(sizes.map((size) => (size > 300 ? 'TOO_LARGE none' : 'ok')));
    expect(partition.batches.slice(1).map(({ offset, nextOffset }) => nextOffset - offset)).toEqual([2, 2, 2]);
  });

  test('put a bounded number of bytes in flight', { tags: 'slow' }, async () => {
    const { world, cluster, orders, sent, partition } = await setUp();
    cluster.incoming = (_, { message }) => message.kind === 'append';
    const calls = Array.from({ length: 1_000 }, () => orders.append({ value: 'a'.repeat(1_000) }));
    await world.settle();
    expect(sent().join('').length).toBeLessThan(330_000);
    cluster.incoming = undefined;
    for (const node of cluster.nodes) for (const { socket } of node.sessions) socket.cut();
    await world.run(Promise.all(calls));
    expect(partition.tail).toBe(1_001);
  });
});

describe('a merged batch', () => {
  test.each<ErrorCode>(['FORBIDDEN', 'INVALID', 'CLOSED_STREAM', 'TOO_LARGE', 'OVERLOADED', 'STORAGE_FULL'])(
    'that is refused with %s because of one call fails no other, and keeps their order',
    async (code) => {
      const { world, start, onValue, stored } = await setUp({ requestTimeoutMs: 1_000 });
      onValue('d', () => code);
      expect(await world.run(Promise.all(start('abcde')))).toEqual(['ok', 'ok', 'ok', `${code} none`, 'ok']);
      expect(stored()).toBe('abce');
    },
  );

  test('is resent unchanged after a lost response, and each call learns that it is a duplicate', async () => {
    const { world, cluster, orders, sent, stored } = await setUp();
    cluster.incoming = (session, frame) => {
      if (frame.message.kind !== 'append' || valuesIn(frame).length === 1) return false;
      cluster.incoming = undefined;
      session.nack(frame.message.requestId, 'TIMEOUT');
      cluster.handle(session, frame);
      return true;
    };
    const acks = await world.run(Promise.all([...'abc'].map((value) => orders.append({ value }))));
    expect(acks.map(({ offset, duplicate }) => `${offset} ${duplicate}`)).toEqual(['1 true', '2 true', '3 true']);
    expect([sent(), stored()]).toEqual([['abc', 'abc'], 'abc']);
  });

  test('that may be in the log is never taken apart, and blames no call for a refusal', async () => {
    const { world, start, onValue, sent } = await setUp();
    const codes: ErrorCode[] = ['TIMEOUT', 'OVERLOADED', 'FORBIDDEN'];
    onValue('c', () => codes.shift());
    expect(await world.run(Promise.all(start('bc')))).toEqual(['CONNECTION unknown', 'CONNECTION unknown']);
    expect(sent()).toEqual(['bc', 'bc', 'bc']);
  });

  test.each([
    ['unknown', 'CONNECTION'],
    ['none', 'TIMEOUT'],
  ] as const)('that cannot be sent again after a refusal with the outcome %s names no stream', (outcome, code) => {
    const error = errorOfPart(new LogError('FORBIDDEN', 'Stream "ann".', { outcome, details: { records: '1' } }));
    expect(error).toMatchObject({ code, outcome, message: expect.stringContaining('FORBIDDEN') });
    expect([error.details, error.cause, error.message.includes('ann"')]).toEqual([{}, undefined, false]);
  });

  test('gives each call one time limit, also if it is taken apart late', async () => {
    const { world, start, onValue } = await setUp({ requestTimeoutMs: 1_000 });
    const startMs = world.nowMs;
    onValue('c', () => (world.nowMs < startMs + 500 ? 'NO_LEADER' : 'OVERLOADED'));
    expect(await world.run(Promise.all(start('abc')))).toEqual(['ok', 'ok', 'OVERLOADED none']);
    expect(world.nowMs - startMs).toBeCloseTo(1_000, -1);
  });

  test('without a response times out as unknown, and does not stop later calls', async () => {
    const { world, start, onValue, stored } = await setUp({ requestTimeoutMs: 1_000 });
    onValue('c', () => 'ignore');
    expect(await world.run(Promise.all(start('bc')))).toEqual(['TIMEOUT unknown', 'TIMEOUT unknown']);
    await world.run(Promise.all(start('def')));
    expect(stored()).toBe('def');
  });

  test('leaves a partition without a leader only with the calls that may go anywhere', async () => {
    const { world, cluster, orders, topic } = await setUp({ partitions: 2, requestTimeoutMs: 1_000 });
    cluster.incoming = (session, { message }) => {
      if (message.kind !== 'append' || message.partition !== 0) return false;
      session.nack(message.requestId, 'NO_LEADER');
      return true;
    };
    const calls = [...'AbcDef'].map((value) => orders.append({ value, partition: value < 'a' ? 0 : undefined }));
    const outcomes = await world.run(Promise.all(calls.map(outcomeOf)));
    expect(outcomes).toEqual(['NO_LEADER none', 'ok', 'ok', 'NO_LEADER none', 'ok', 'ok']);
    expect(topic.partitions[1]!.values().sort()).toEqual(['b', 'c', 'e', 'f', 'first']);
  });

  test('that is partly known tells each call whether it is new', () => {
    const ack = { baseOffset: undefined, recordCount: 4, duplicate: false, partly: { knownCount: 2, newOffset: 9 } };
    const parts = [ackOfPart(ack as AckMessage, 0, 1), ackOfPart(ack as AckMessage, 1, 2)];
    expect([...parts, ackOfPart(ack as AckMessage, 3, 1)]).toMatchObject([
      { baseOffset: undefined, duplicate: true },
      { baseOffset: undefined, duplicate: false },
      { baseOffset: 10, duplicate: false },
    ]);
  });
});

describe('an aborted call', () => {
  test('is never sent if its batch was held back, and the others are', async () => {
    const { world, cluster, start, sent } = await setUp();
    cluster.outgoing = (_, __, message, payload) =>
      message.kind === 'ack' ? { message: { ...message, throttleMs: 100 }, payload } : undefined;
    await world.run(Promise.all(start('a')));
    const controller = new AbortController();
    const calls = start('bcdef', { c: controller.signal, e: controller.signal });
    await world.settle();
    controller.abort();
    expect(await world.run(Promise.all(calls))).toEqual(['ok', 'ABORTED none', 'ok', 'ABORTED none', 'ok']);
    expect(sent()).toEqual(['a', 'bdf']);
  });

  test('is left out of the retry of a refused batch', async () => {
    const { world, start, onValue, stored } = await setUp();
    const controller = new AbortController();
    onValue('c', () => 'NO_LEADER');
    const calls = start('abcd', { c: controller.signal });
    await world.settle();
    controller.abort();
    expect(await world.run(Promise.all(calls))).toEqual(['ok', 'ok', 'ABORTED none', 'ok']);
    expect(stored()).toBe('abd');
  });

  test.each([
    [undefined, 'abcd'],
    ['NOT_LEADER', 'abd'],
  ] as const)('ends at once as unknown if its batch is in flight, which then gets %s', async (code, expected) => {
    const { world, cluster, start, stored } = await setUp();
    const controller = new AbortController();
    let respond = (): void => undefined;
    cluster.incoming = (session, frame) => {
      const { message } = frame;
      if (message.kind !== 'append' || !valuesIn(frame).includes('c')) return false;
      respond = () => (code === undefined ? cluster.handle(session, frame) : session.nack(message.requestId, code));
      return true;
    };
    const calls = start('abcd', { c: controller.signal });
    await world.settle();
    controller.abort();
    expect(await calls[2]).toBe('ABORTED unknown');
    respond();
    expect(await world.run(Promise.all(calls))).toEqual(['ok', 'ok', 'ABORTED unknown', 'ok']);
    expect(stored()).toBe(expected);
  });

  test('ends the retries of its batch if it is the last one', async () => {
    const { world, start, onValue, sent } = await setUp();
    const controller = new AbortController();
    onValue('c', () => 'TIMEOUT');
    const calls = start('bc', { b: controller.signal, c: controller.signal });
    await world.settle();
    controller.abort();
    expect(await Promise.all(calls)).toEqual(['ABORTED unknown', 'ABORTED unknown']);
    await world.advance(5_000);
    expect(sent()).toEqual(['bc']);
  });
});
