/** Clients read an archived topic, also while its store is away. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { connect, utf8 } from '../../src/client/index.ts';
import { formatReadToken, parseReadToken } from '../../src/protocol/index.ts';
import { TIMES } from '../../src/server/kafka/records/list-offsets.ts';
import { addressOf } from '../server/kafka/shared-port/cluster.ts';
import { listOf } from '../support/copies.ts';
import { ArchivedSite, firstValues, LATENCY_MS, VALUES, valueAt } from './support/archived-site.ts';
import { WatchedCluster } from './support/replicas.ts';

test('reads fail with the cause while the store is away, and events tell their client to reconnect', async () => {
  const site = await ArchivedSite.start();
  site.mode = 'failing';
  const detail = 'The archive cannot be read now: the store is unavailable.';
  for (const node of site.cluster.ids) {
    const url = `http://${addressOf(node)}/v1/topics/cold`;
    const startMs = Date.now();
    const response = await fetch(`${url}/records?offset=0&waitMs=1000`);
    expect([response.status, await response.json()]).toMatchObject([503, { code: 'NOT_YET', detail }]);
    expect(Date.now() - startMs).toBeLessThan(4_100);
    const events = await fetch(`${url}/records?offset=0`, { headers: { accept: 'text/event-stream' } });
    expect([events.status, await events.text()]).toEqual([200, expect.stringContaining('retry: ')]);
  }
  // A token of an archived record is checked, or else the read fails. Its own term needs no store for that.
  const local = await site.listOffset(site.nodes.replica, TIMES.earliestLocal);
  const { token } = await site.cluster.client.topic('cold').append({ value: Buffer.from('new') });
  const last = parseReadToken(token);
  const readWith = async (term: number): Promise<number> => {
    const query = `offset=${local}&token=${formatReadToken({ ...last, offset: local - 1, term })}`;
    return (await fetch(`http://${addressOf(site.nodes.replica)}/v1/topics/cold/records?${query}`)).status;
  };
  expect([await readWith(last.term), await readWith(last.term + 1)]).toEqual([200, 503]);
  site.mode = 'up';
  const cold = site.cluster.client.topic('cold', utf8);
  expect(await firstValues(cold.subscribe({ from: { timestamp: 0 } }))).toEqual(VALUES);
  expect(await firstValues(cold.subscribe({ group: 'g', from: 'earliest' }))).toEqual(VALUES);
  expect((await listOf(cold.subscribe({ from: { last: 30 }, to: 'tail' }))).length).toBe(30);
});

test.each(['replica', 'other'] as const)('cold readers starve no append and no hot reader: %s', async (side) => {
  const site = await ArchivedSite.start();
  await using client = await connect(addressOf(site.nodes[side]), { discover: false });
  const [cold, hot] = [client.topic('cold', utf8), client.topic('hot', utf8)];
  await hot.append({ value: valueAt(0) });
  // The subscriptions get their first page, and then wait for the store.
  await cold.read({ from: { offset: 0 } });
  site.mode = 'hanging';
  const reading = Array.from({ length: 20 }, () => firstValues(cold.subscribe({ from: 'earliest' })));
  const url = `http://${addressOf(site.nodes[side])}/v1/topics/cold/records?offset=12`;
  const polls = Array.from({ length: 20 }, async () => (await fetch(url)).text());
  await sleep(500);
  const opens = [...site.cluster.disks.values()].map((disk) => vi.spyOn(disk, 'open'));
  const startMs = Date.now();
  await hot.append({ value: valueAt(1) });
  expect((await listOf(hot.subscribe({ to: 'tail' }))).length).toBe(2);
  expect((await hot.read({ from: { offset: 0 } })).records.length).toBe(2);
  expect(Date.now() - startMs).toBeLessThan(LATENCY_MS);
  site.mode = 'up';
  expect(await Promise.all(reading)).toEqual(reading.map(() => VALUES));
  await Promise.all(polls);
  // Downloads write no file.
  expect(opens.flatMap(({ mock }) => mock.calls).filter(([, mode]) => mode !== 'read')).toEqual([]);
});

test('a follower and its leader wait for the store once each, so the cause arrives before a timeout', async () => {
  const scene = await new WatchedCluster().start();
  await scene.fill(6);
  await scene.evicted(8);
  scene.before = () => Promise.reject(new StoreError('unavailable', 'away'));
  const request = { topic: { name: 't' }, partition: 0, bytesMax: 1_024, waitMs: 0, level: 'any' } as const;
  const reading = scene.cluster.broker(scene.followers[0]!).read({ ...request, start: { kind: 'earliest' } });
  await expect(scene.cluster.wait(reading, 9_000)).rejects.toThrow('The archive cannot be read now');
});

test('reads that wait for the store leave slots to the reads and long polls of other topics', async () => {
  const site = await ArchivedSite.start();
  const { client } = site.cluster;
  const [cold, hot] = [client.topic('cold'), client.topic('hot', utf8)];
  await hot.append({ value: 'now' });
  site.mode = 'hanging';
  const waiting = Promise.allSettled(Array.from({ length: 40 }, () => cold.read({ from: 'earliest' })));
  await sleep(500);
  const startMs = Date.now();
  for (const waitMs of [0, 1_000]) expect((await hot.read({ from: 'earliest', waitMs })).records).toHaveLength(1);
  expect(Date.now() - startMs).toBeLessThan(LATENCY_MS);
  site.mode = 'up';
  expect(new Set((await waiting).map(({ status }) => status))).toEqual(new Set(['fulfilled']));
});
