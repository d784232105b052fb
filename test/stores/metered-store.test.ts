import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { MeteredStore } from '../../src/stores/metered-store.ts';
import { type Link, MemoryObjects } from '../support/memory-store.ts';
import { namesOf, put } from './support/objects.ts';

function setUp(link: Link) {
  const counts: Record<string, number> = {};
  const add = (_: string, amount = 1, labels = {}): void => {
    const key = Object.entries(labels).join();
    counts[key] = (counts[key] ?? 0) + amount;
  };
  const objects = new MemoryObjects();
  return { store: new MeteredStore(objects.through(link), { add }, 2), counts, objects };
}

test('all users share two calls at a time, although each holds a writer and a list meanwhile', async () => {
  let [running, runningMax] = [0, 0];
  const { store, counts, objects } = setUp(async (_, effect) => {
    runningMax = Math.max(runningMax, ++running);
    await sleep(10);
    running -= 1;
    return effect();
  });
  await put(store, 'a', 'abc');
  const copy = async (name: string): Promise<void> => {
    const writer = await store.create(name);
    for await (const row of store.list()) if (row.name === 'a') await writer.write(await store.read('a', 0, 2));
    await writer.commit();
    await store.remove(name);
  };
  await store.create('left');
  await Promise.all(['b', 'c', 'd', 'e'].map(copy));
  for await (const partial of store.listPartial()) await partial.remove();
  expect([runningMax, objects.objects.size, objects.partials.size]).toEqual([2, 1, 0]);
  expect(counts).toEqual({
    'kind,write': 6,
    'kind,read': 4,
    'kind,list': 5,
    'kind,remove': 5,
    'direction,written': 11,
    'direction,read': 8,
  });
});

test('closing fails the calls that hang or wait, starts no other, and leaves no partial object', async () => {
  const started: string[] = [];
  const { store, objects } = setUp(async ({ kind }, effect) => {
    started.push(kind);
    await sleep(60_000);
    return effect();
  });
  const calls = Promise.allSettled([store.create('a'), namesOf(store.list()), store.remove('a')]);
  await sleep(1);
  const closedMs = Date.now();
  await store.close();
  const failure = { status: 'rejected', reason: { kind: 'unavailable' } };
  expect(await calls).toMatchObject([failure, failure, failure]);
  await expect(store.read('a', 0, 1)).rejects.toThrow('the node stops');
  expect(Date.now() - closedMs).toBeLessThan(10);
  await sleep(200_000);
  expect([started, objects.partials.size]).toEqual([['create', 'list', 'abort'], 0]);
});
