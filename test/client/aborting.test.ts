/** AbortSignal: it ends any call immediately, with the correct outcome, and leaves no listeners. */
import { describe, expect, test } from 'vitest';
import { connectWith, createClient } from '../../src/client/client.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import type { Topic } from '../../src/client/topic/topic.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { batches, subscribe, values } from './support/reading.ts';
import { fill, outcomeOf, type Scene, scene } from './support/setup.ts';
import { World } from './support/world.ts';

/** A signal that is never aborted, with the number of its listeners. */
function watched(): { readonly signal: AbortSignal; readonly listeners: ReadonlySet<unknown> } {
  const { signal } = new AbortController();
  const listeners = new Set<unknown>();
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (type: string, fn: EventListenerOrEventListenerObject): void => {
    listeners.add(fn);
    add(type, fn);
  };
  signal.removeEventListener = (type: string, fn: EventListenerOrEventListenerObject): void => {
    listeners.delete(fn);
    remove(type, fn);
  };
  return { signal, listeners };
}

describe('a signal', () => {
  test('ends connect() with ABORTED', async () => {
    const world = new World();
    new FakeCluster(world, ['n1']).node('n1').state = 'hung';
    const controller = new AbortController();
    const outcome = outcomeOf(connectWith(world.platform, 'n1', { signal: controller.signal }));
    await world.settle();
    controller.abort();
    expect(await world.run(outcome)).toBe('ABORTED none');
  });

  test('aborted before the call: nothing is sent', async () => {
    const { world, cluster, client } = await scene();
    const deleted = client.admin.deleteTopic('orders', { signal: AbortSignal.abort() });
    expect(await world.run(outcomeOf(deleted))).toBe('ABORTED none');
    expect(cluster.topics.has('orders')).toBe(true);
    expect(cluster.received.filter(({ frame }) => frame.message.kind === 'request')).toEqual([]);
  });

  test.each([
    {
      name: 'append',
      call: (topic: Topic<string, string>, signal: AbortSignal) => topic.append({ value: 'a' }, { signal }),
    },
    { name: 'read', call: (topic: Topic<string, string>, signal: AbortSignal) => topic.read({ signal }) },
    { name: 'tail', call: (topic: Topic<string, string>, signal: AbortSignal) => topic.tail(0, { signal }) },
  ])('ends $name() at once also while it waits to know the topic', async ({ call }) => {
    const { world, cluster, client } = await scene();
    cluster.incoming = (_, { message }) => message.kind === 'request';
    const controller = new AbortController();
    const sinceMs = world.nowMs;
    const outcome = outcomeOf(call(client.topic('orders', utf8), controller.signal));
    await world.settle();
    controller.abort();
    expect(await world.run(outcome)).toBe('ABORTED none');
    expect(world.nowMs).toBe(sinceMs);
  });

  const CALLS: readonly {
    readonly name: string;
    readonly call: (it: Scene, signal: AbortSignal) => Promise<unknown>;
  }[] = [
    { name: 'append()', call: ({ client }, signal) => client.topic('orders', utf8).append({ value: 'a' }, { signal }) },
    {
      name: 'send()',
      call: ({ client }, signal) => client.topic('orders', utf8).producer().send({ value: 'a' }, { signal }),
    },
    {
      name: 'read()',
      call: ({ client }, signal) => client.topic('orders').read({ from: 'latest', waitMs: 9_000, signal }),
    },
    { name: 'tail()', call: ({ client }, signal) => client.topic('orders').tail(0, { signal }) },
    {
      name: 'subscribe()',
      call: (it, signal) => subscribe(it, { from: 'latest', signal })[Symbol.asyncIterator]().next(),
    },
    { name: 'an admin call', call: ({ client }, signal) => client.admin.deleteTopic('orders', { signal }) },
    { name: 'lock()', call: ({ client }, signal) => client.lock('nightly', { signal }) },
    { name: 'connect()', call: ({ world }, signal) => connectWith(world.platform, 'n1', { signal }) },
    {
      name: 'a call of a client that the signal closes',
      call: ({ world }, signal) => createClient(world.platform, 'n1', { signal }).topic('orders').tail(),
    },
  ];

  test.each(CALLS)('gives its reason to the error of $name, before and during the call', async ({ call }) => {
    const it = await scene();
    it.cluster.incoming = () => true;
    const reason = new Error('the user pressed cancel');
    const reasonOf = (calling: Promise<unknown>): Promise<unknown> =>
      it.world.run(
        calling.then(
          () => undefined,
          (error: unknown) => (error as Error).cause,
        ),
      );
    expect(await reasonOf(call(it, AbortSignal.abort(reason)))).toBe(reason);
    const controller = new AbortController();
    const during = reasonOf(call(it, controller.signal));
    await it.world.settle();
    controller.abort(reason);
    expect(await during).toBe(reason);
  });

  test('ends a waiting append immediately, which is then never sent', async () => {
    const { world, cluster, client, partition } = await scene();
    cluster.incoming = (_, { message }) => message.kind === 'append';
    const topic = client.topic('orders', utf8);
    // These are too large to be merged, so they occupy all producers.
    const first = Array.from({ length: 64 }, () => outcomeOf(topic.append({ value: 'a'.repeat(70_000) })));
    const controller = new AbortController();
    const outcome = outcomeOf(topic.append({ value: 'b' }, { signal: controller.signal }));
    await world.settle();
    const sinceMs = world.nowMs;
    controller.abort();
    expect(await world.run(outcome)).toBe('ABORTED none');
    expect(world.nowMs).toBe(sinceMs);
    cluster.incoming = undefined;
    await world.run(Promise.all(first));
    await world.run(topic.append({ value: 'c' }));
    expect(partition.values()).not.toContain('b');
  });

  test('keeps no reference to a finished loop over events()', async () => {
    const { client } = await scene();
    const { signal, listeners } = watched();
    const left = client.events({ signal })[Symbol.asyncIterator]();
    client.events({ signal });
    // One for both: above ten Node.js warns of a leak.
    expect(listeners.size).toBe(1);
    await left.return?.();
    expect(listeners.size).toBe(1);
    await client.close();
    expect(listeners.size).toBe(0);
  });

  test('keeps no reference to a finished subscription, until seek() continues it', async () => {
    const it = await scene();
    fill(it.partition, batches(1));
    const { signal, listeners } = watched();
    const subscription = subscribe(it, { to: 'tail', signal });
    const read = async (): Promise<string[]> => {
      const all: string[] = [];
      for await (const { value } of subscription) all.push(value);
      return all;
    };
    expect(await it.world.run(read())).toEqual(values(1));
    expect(listeners.size).toBe(0);
    subscription.seek('earliest');
    expect(listeners.size).toBe(1);
    expect(await it.world.run(read())).toEqual(values(1));
    expect(listeners.size).toBe(0);
  });
});
