/** Consumers in a group, as applications use them, on a real broker in memory. */

import { describe, expect, test, vi } from 'vitest';
import {
  type Client,
  type GroupSubscribeOptions,
  type GroupSubscription,
  json,
  type StandardSchema,
  utf8,
} from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

let topics = 0;
async function topicWith(partitions: number, records: number): Promise<string> {
  topics += 1;
  const name = `orders-${topics}`;
  const client = connect();
  await client.admin.createTopic({ name, partitions });
  await append(client, name, 0, records);
  return name;
}

async function append(client: Client, name: string, from: number, to: number): Promise<void> {
  const producer = client.topic(name, utf8).producer();
  for (let at = from; at < to; at += 1) void producer.send({ key: `k${at}`, value: String(at) });
  await producer.close();
}

interface Consumer {
  readonly client: Client;
  readonly subscription: GroupSubscription<string, string>;
  readonly seen: string[];
  /** Settles when the loop is over. */
  readonly done: Promise<void>;
}

function consume(
  topic: string,
  options: Partial<GroupSubscribeOptions> = {},
  handle?: (value: string) => Promise<void>,
): Consumer {
  const client = connect();
  const subscription = client.topic(topic, utf8).subscribe({ group: `${topic}-group`, sessionMs: 1_000, ...options });
  const seen: string[] = [];
  const done = (async () => {
    for await (const { value } of subscription) {
      await handle?.(value);
      seen.push(value);
    }
  })();
  done.catch(() => undefined);
  return { client, subscription, seen, done };
}

const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at)).sort();
const all = (...consumers: readonly Consumer[]) => consumers.flatMap(({ seen }) => seen).sort();

describe('consumers of a group', () => {
  test('handle each record once, in whatever number they come and go', { tags: 'slow' }, async () => {
    const topic = await topicWith(6, 300);
    const first = consume(topic);
    await eventually(() => first.seen.length > 50, { what: 'the first one works' });
    const second = consume(topic);
    await eventually(() => second.subscription.partitions.length === 3, { what: 'the second has half' });
    await append(first.client, topic, 300, 600);
    await eventually(() => all(first, second).length >= 600, { what: 'all records are handled' });
    await first.subscription.drain();
    await first.done;
    await append(second.client, topic, 600, 700);
    await eventually(() => all(first, second).length >= 700, { what: 'the other one handles the rest' });
    expect(all(first, second)).toEqual(numbers(700));
    expect(second.subscription.partitions).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test('continue from the saved positions after a restart', { tags: 'slow' }, async () => {
    const topic = await topicWith(3, 100);
    const first = consume(topic);
    await eventually(() => first.seen.length === 100, { what: 'all are handled' });
    await first.subscription.drain();
    const { partitions } = await first.client.admin.describeGroup(`${topic}-group`);
    expect(partitions.map(({ lag }) => lag)).toEqual([0, 0, 0]);
    await append(first.client, topic, 100, 150);
    const second = consume(topic);
    await eventually(() => second.seen.length >= 50, { what: 'the new ones are handled' });
    expect(all(first, second)).toEqual(numbers(150));
  });

  test('take over from one that dies, and repeat only what it had not saved', {
    tags: 'slow',
  }, async () => {
    const topic = await topicWith(2, 100);
    const first = consume(topic, { saveMs: false }, () => new Promise((resolve) => setTimeout(resolve, 1)));
    await eventually(() => first.seen.length >= 20, { what: 'some are handled' });
    await first.subscription.save();
    const saved = new Set(first.seen.slice(0, 20));
    await eventually(() => first.seen.length >= 40, { what: 'more are handled' });
    const second = consume(topic);
    // As a process that is killed: nothing more is sent.
    await first.client.close();
    const sinceMs = Date.now();
    await eventually(() => new Set(all(first, second)).size === 100, { what: 'all are handled' });
    expect(Date.now() - sinceMs).toBeLessThan(1_000 + 2_000);
    expect(second.seen.filter((value) => saved.has(value))).toEqual([]);
  });

  test('end when their signal aborts, with the record in hand handled and saved', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 20);
    const stop = new AbortController();
    const first = consume(topic, { signal: stop.signal }, async (value) => {
      if (value === '9') stop.abort();
      await new Promise((resolve) => setTimeout(resolve, 2));
    });
    await first.done;
    expect(first.seen.at(-1)).toBe('9');
    const { partitions, consumers } = await first.client.admin.describeGroup(`${topic}-group`);
    expect([partitions[0]!.next, consumers]).toEqual([10, []]);
  });

  test('do not count a record as handled when the handler throws', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 5);
    const failed = consume(topic, {}, async (value) => {
      if (value === '3') throw new Error('no');
    });
    await expect(failed.done).rejects.toThrow('no');
    const next = consume(topic);
    await eventually(() => next.seen.length === 2, { what: 'the rest is handled' });
    expect(next.seen).toEqual(['3', '4']);
  });

  test('say when their group expires', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 0);
    const first = consume(topic, { expiresAfterMs: 60_000 });
    const expiry = async (): Promise<unknown> =>
      (await first.client.admin.describeGroup(`${topic}-group`)).expiresAfterMs;
    await first.subscription.started();
    await eventually(async () => (await expiry()) === 60_000, { what: 'the expiry of the group' });
    await first.client.admin.setGroup(`${topic}-group`, { expiresAfterMs: null });
    expect(await expiry()).toBeUndefined();
  });

  test('read partitions that are added from their beginning', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 5);
    const first = consume(topic, { from: 'latest' });
    await first.subscription.started();
    const { client } = first;
    await client.admin.setPartitions(topic, 4);
    await append(connect(), topic, 5, 45);
    await eventually(() => first.seen.length >= 40, { what: 'all new records are handled' });
    expect(all(first)).toEqual(numbers(45).filter((value) => Number(value) >= 5));
  });

  test('learn which partitions they gain and lose', { tags: 'slow' }, async () => {
    const topic = await topicWith(2, 0);
    const events: string[] = [];
    const signals: AbortSignal[] = [];
    const first = consume(topic, {
      onGained: (partitions) => {
        events.push(`gained ${partitions}`);
        signals.push(...partitions.map((partition) => first.subscription.signalOf(partition)));
      },
      onLost: async (partitions) => void events.push(`lost ${partitions}`),
    });
    await eventually(() => first.subscription.partitions.length === 2, { what: 'it has both' });
    const second = consume(topic);
    await eventually(() => second.subscription.partitions.length === 1, { what: 'each has one' });
    expect(events).toEqual(['gained 0,1', `lost ${second.subscription.partitions}`]);
    expect(signals.map(({ aborted }) => aborted)).toEqual([false, true]);
    expect(first.subscription.signalOf(second.subscription.partitions[0]!).aborted).toBe(true);
  });

  describe('with several loops', () => {
    interface Loops {
      readonly subscription: GroupSubscription<string, string>;
      /** The first one has records 0 to 9, the second one the batches after them. */
      readonly loops: readonly Promise<void>[];
      readonly seen: string[];
      readonly saved: () => Promise<number | undefined>;
    }

    async function twoLoops(handle: (value: string) => Promise<void> | void): Promise<Loops> {
      const topic = await topicWith(1, 0);
      const client = connect();
      for (let from = 0; from < 40; from += 10) {
        const records = Array.from({ length: 10 }, (_, at) => ({ value: String(from + at) }));
        await client.topic(topic, utf8).appendBatch(records);
      }
      const subscription = client.topic(topic, utf8).subscribe({ group: topic, saveMs: 5 });
      const seen: string[] = [];
      const loop = async (): Promise<void> => {
        for await (const { value } of subscription) {
          await handle(value);
          seen.push(value);
        }
      };
      const saved = async () => (await client.admin.describeGroup(topic)).partitions[0]?.next;
      return { subscription, loops: [loop(), loop()], seen, saved };
    }

    test('save no position behind a record that one of them has not handled', async () => {
      let goOn = (): void => undefined;
      const slow = new Promise<void>((resolve) => {
        goOn = resolve;
      });
      const { subscription, loops, seen, saved } = await twoLoops((value) => (value === '0' ? slow : undefined));
      await eventually(() => seen.length === 30, { what: 'the second loop has handled the rest' });
      const drained = subscription.drain();
      goOn();
      await Promise.all([drained, ...loops]);
      expect([seen.at(-1), await saved()]).toEqual(['0', 1]);
    });

    test('handle the other records in hand before an error in one of them ends the consumer', async () => {
      let goOn = (): void => undefined;
      const slow = new Promise<void>((resolve) => {
        goOn = resolve;
      });
      const { loops, seen, saved } = await twoLoops((value) => {
        if (value === '0') return slow;
        if (value !== '15') return undefined;
        setTimeout(goOn, 20);
        throw new Error('no');
      });
      await expect(loops[1]).rejects.toThrow('no');
      expect(seen).toEqual(['10', '11', '12', '13', '14', '0']);
      await loops[0];
      expect(await saved()).toBe(1);
    });
  });
});

describe('a consumer', () => {
  test('saves where the application says, and not by itself, with saveMs false', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 10);
    const first = consume(topic, { saveMs: false });
    await eventually(() => first.seen.length === 10, { what: 'all are handled' });
    await first.subscription.save({ 0: 4 });
    await first.subscription.drain();
    const second = consume(topic, { saveMs: false });
    await eventually(() => second.seen.length === 6, { what: 'the rest is repeated' });
    expect(second.seen).toEqual(['4', '5', '6', '7', '8', '9']);
    await expect(second.subscription.save({ 3: 1 })).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  });

  test('can fetch the positions of new partitions from elsewhere before their first record', async () => {
    const topic = await topicWith(2, 20);
    const client = connect();
    const subscription = client.topic(topic).subscribe({
      group: topic,
      saveMs: false,
      onGained: async (partitions) => {
        for (const partition of partitions) {
          await new Promise((resolve) => setTimeout(resolve, 10));
          subscription.seek({ offset: 3 + partition }, partition);
        }
      },
    });
    const firsts = new Map<number, number>();
    for await (const { partition, offset } of subscription) {
      if (!firsts.has(partition)) firsts.set(partition, offset);
      if (firsts.size === 2) void subscription.drain();
    }
    expect(Object.fromEntries(firsts)).toEqual({ 0: 3, 1: 4 });
  });

  test('applies a seek() before it has joined to its first partitions', async () => {
    const topic = await topicWith(2, 20);
    const client = connect();
    await client.admin.savePositions(
      topic,
      [0, 1].map((partition) => ({ topic, partition, next: 5 })),
    );
    const subscription = client.topic(topic).subscribe({ group: topic });
    subscription.seek('earliest');
    subscription.seek({ offset: 2 }, 1);
    const firsts = new Map<number, number>();
    for await (const { partition, offset } of subscription) {
      if (!firsts.has(partition)) firsts.set(partition, offset);
      if (firsts.size === 2) void subscription.drain();
    }
    expect(Object.fromEntries(firsts)).toEqual({ 0: 0, 1: 2 });
  });

  test('applies such a seek() to a partition that another consumer still owns, and not to later ones', async () => {
    const topic = await topicWith(2, 20);
    const first = consume(topic);
    await eventually(() => first.seen.length === 20, { what: 'all are handled' });
    const second = consume(topic);
    second.subscription.seek('earliest');
    await eventually(() => second.seen.length > 0, { what: 'the records of the moved partition are repeated' });
    await second.subscription.caughtUp();
    const [records] = second.subscription.tail.values();
    await first.subscription.drain();
    await eventually(() => second.subscription.position.size === 2, { what: 'the other partition has moved' });
    await second.subscription.caughtUp();
    expect(second.seen).toHaveLength(records!);
  });

  test.each(['latest', { offset: 3 }, { last: 1 }] as const)(
    'such a seek() to %j skips no backlog that another consumer hands over',
    async (start) => {
      const topic = await topicWith(2, 20);
      const stalled = connect()
        .topic(topic)
        .subscribe({ group: `${topic}-group` });
      await stalled.started();
      const second = consume(topic);
      second.subscription.seek(start);
      await eventually(() => second.subscription.position.size === 1, { what: 'the partition has moved' });
      await second.subscription.caughtUp();
      const [records] = second.subscription.tail.values();
      await eventually(() => second.seen.length === records, { what: 'its whole backlog' });
    },
  );

  test("such a seek() applies to a partition that is handed over and would start at 'latest'", async () => {
    const topic = await topicWith(2, 20);
    const options = { from: 'latest', saveMs: false } as const;
    await consume(topic, options).subscription.started();
    const second = consume(topic, options);
    second.subscription.seek({ offset: 3 });
    await eventually(() => second.subscription.position.size === 1, { what: 'the partition has moved' });
    await second.subscription.caughtUp();
    const [records] = second.subscription.tail.values();
    await eventually(() => second.seen.length === records! - 3, { what: 'the records from offset 3' });
  });

  test.each([true, false])('a later seek() cancels such a seek(); for one partition: %s', async (isForOne) => {
    const topic = await topicWith(2, 20);
    let leaving: { readonly partition: number | undefined; release(): void } | undefined;
    const onLost = ([partition]: readonly number[]) =>
      leaving ? undefined : new Promise<void>((release) => (leaving = { partition, release }));
    const first = consume(topic, { onLost, sessionMs: 30_000 });
    await eventually(() => first.seen.length === 20, { what: 'all are handled' });
    const second = consume(topic, { sessionMs: 30_000 });
    second.subscription.seek('earliest');
    await second.subscription.started();
    await eventually(() => leaving !== undefined, { what: 'a partition is being revoked' });
    second.subscription.seek('latest', isForOne ? leaving!.partition : undefined);
    leaving!.release();
    await eventually(() => second.subscription.position.size === 1, { what: 'the partition has moved' });
    await second.subscription.caughtUp();
    expect(second.seen).toEqual([]);
  });

  test('warns of a seek() for a partition that it does not get or have', async (context) => {
    const topic = await topicWith(1, 1);
    const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    context.onTestFinished(() => write.mockRestore());
    const warnings = () => write.mock.calls.filter(([line]) => String(line).includes('seek() did nothing')).length;
    await using subscription = connect().topic(topic).subscribe({ group: topic });
    subscription.seek('earliest', 0);
    subscription.seek('earliest', 1);
    await subscription.started();
    expect(warnings()).toBe(1);
    subscription.seek('earliest', 1);
    expect(warnings()).toBe(2);
  });

  test('ends with the error of its callback, and leaves the group', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 1);
    const fail = (): never => {
      throw new Error('no database');
    };
    const consumer = consume(topic, { onGained: fail });
    await expect(consumer.done).rejects.toMatchObject({
      code: 'INVALID',
      message: expect.stringContaining('no database'),
    });
    expect(consumer.seen).toEqual([]);
    const next = consume(topic);
    await eventually(() => next.seen.length === 1, { what: 'another one gets the partition' });
  });

  test('can go back, and continues there after a restart', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 10);
    const first = consume(topic);
    await eventually(() => first.seen.length === 10, { what: 'all are handled' });
    await first.subscription.save();
    first.subscription.pause();
    first.subscription.seek({ offset: 2 });
    await eventually(() => first.subscription.position.get(0) === 2, { what: 'it is there' });
    await first.subscription.drain();
    const second = consume(topic);
    await eventually(() => second.seen.length === 8, { what: 'they are repeated' });
    expect(second.seen[0]).toBe('2');
  });

  test('is replaced by a new process with its instance, and does not come back', { tags: 'slow' }, async () => {
    const topic = await topicWith(2, 10);
    const first = consume(topic, { instance: 'worker-1' });
    await eventually(() => first.seen.length === 10, { what: 'all are handled' });
    const second = consume(topic, { instance: 'worker-1' });
    await expect(first.done).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
    await append(second.client, topic, 10, 20);
    await eventually(() => second.seen.length >= 10, { what: 'the second handles the rest' });
    expect(second.subscription.partitions).toEqual([0, 1]);
  });

  test('keeps its partitions over a restart with an instance', { tags: 'slow' }, async () => {
    const topic = await topicWith(4, 0);
    const other = consume(topic, { instance: 'a' });
    const first = consume(topic, { instance: 'b' });
    await eventually(() => [other, first].every(({ subscription }) => subscription.partitions.length === 2), {
      what: 'each has two',
    });
    const before = first.subscription.partitions;
    await first.subscription.drain();
    const second = consume(topic, { instance: 'b' });
    await eventually(() => second.subscription.partitions.length === 2, { what: 'it has them again' });
    expect(second.subscription.partitions).toEqual(before);
    expect(other.subscription.partitions).toHaveLength(2);
  });

  test('fails with TRIMMED when its position is gone, unless it may skip', { tags: 'slow' }, async () => {
    const topic = await topicWith(1, 10);
    const client = connect();
    await client.admin.savePositions(`${topic}-group`, [{ topic, partition: 0, next: 3 }]);
    await client.admin.trim(topic, 6);
    const strict = consume(topic);
    await expect(strict.done).rejects.toMatchObject({ code: 'TRIMMED', details: { earliest: 6 } });
    const lenient = consume(topic, { onTrimmed: 'earliest' });
    await eventually(() => lenient.seen.length === 4, { what: 'the rest is handled' });
    expect(lenient.seen[0]).toBe('6');
  });

  test('fails with TOPIC_NOT_FOUND when its topic is deleted', async () => {
    const topic = await topicWith(2, 4);
    const consumer = consume(topic);
    await eventually(() => consumer.seen.length === 4, { what: 'all are handled' });
    await consumer.client.admin.deleteTopic(topic);
    await expect(consumer.done).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  test('shares its records among several loops, and saves only what all before it handled', async () => {
    const topic = await topicWith(1, 0);
    const client = connect();
    // One loop takes a whole batch.
    for (let at = 0; at < 20; at += 1) await client.topic(topic, utf8).append({ value: String(at) });
    const subscription = client.topic(topic, utf8).subscribe({ group: `${topic}-group`, saveMs: false });
    const held = new Map<string, () => void>();
    const loop = async (): Promise<void> => {
      for await (const { value } of subscription) {
        if (value === '5') await new Promise<void>((resolve) => held.set(value, resolve));
      }
    };
    const loops = [loop(), loop(), loop()];
    await eventually(() => subscription.lag === 0 && held.size === 1, {
      what: 'one is in hand, the others are handled',
    });
    await subscription.save();
    const nextOf = async () => (await client.admin.describeGroup(`${topic}-group`)).partitions[0]!.next;
    expect(await nextOf()).toBe(5);
    held.get('5')!();
    await eventually(() => subscription.position.get(0) === 20, { what: 'all are handled' });
    await subscription.save();
    expect(await nextOf()).toBe(20);
    await client.drain();
    await Promise.all(loops);
  });

  test('counts a batch as handled when the loop asks for the next one', async () => {
    const topic = await topicWith(1, 0);
    const client = connect();
    for (const value of ['a', 'b']) await client.topic(topic, utf8).append({ value });
    const subscription = client.topic(topic, utf8).subscribe({ group: `${topic}-group` });
    const seen: string[] = [];
    for await (const { records } of subscription.batches()) {
      seen.push(...records.map(({ value }) => value));
      if (seen.includes('b')) break;
    }
    const { partitions } = await client.admin.describeGroup(`${topic}-group`);
    expect([seen, partitions[0]!.next]).toEqual([['a', 'b'], seen.length === 2 ? 1 : 0]);
  });

  test('ends while a schema still checks a batch, which another consumer gets', async () => {
    const topic = await topicWith(1, 3);
    const client = connect();
    const checking: (() => void)[] = [];
    const schema = {
      version: 1,
      vendor: 'test',
      validate: (value: unknown) => new Promise((resolve) => checking.push(() => resolve({ value }))),
    } as const;
    const subscription = client
      .topic(topic, json({ '~standard': schema } as StandardSchema<string>))
      .subscribe({ group: `${topic}-group` });
    const batches: unknown[] = [];
    const loop = (async () => {
      for await (const batch of subscription.batches()) batches.push(batch);
    })();
    await eventually(() => checking.length > 0, { what: 'a batch is checked' });
    const drained = client.drain();
    for (const end of checking) end();
    await Promise.all([drained, loop]);
    const { partitions } = await connect().admin.describeGroup(`${topic}-group`);
    expect([batches, partitions[0]?.next ?? 0]).toEqual([[], 0]);
  });

  test('refuses options that do not fit', async () => {
    const client = connect();
    const topic = client.topic('any');
    const refused = (options: object) => () => topic.subscribe(options as GroupSubscribeOptions);
    for (const options of [
      { group: '' },
      { group: 'a\nb' },
      { group: 'a', to: 'tail' },
      { group: 'a', sessionMs: 10 },
      { group: 'a', instance: 'x/y' },
      { group: 'a', saveMs: 0 },
      { group: 'a', from: 'start' },
      { group: 'a', onTrimmed: 'skip' },
    ]) {
      expect(refused(options)).toThrow(expect.objectContaining({ code: 'INVALID' }));
    }
  });
});

test('the lag of a group counts the records that are there to read', async () => {
  const topic = await topicWith(1, 100);
  const { admin } = connect();
  await admin.savePositions('report', [{ topic, partition: 0, next: 10 }]);
  const lag = async () => (await admin.describeGroup('report')).partitions[0]!.lag;
  expect(await lag()).toBe(90);
  await admin.trim(topic, 60);
  expect(await lag()).toBe(40);
});
