/** Events and `consume` follow the growths of a topic, and so do readers after compaction or eviction. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { logdriveOk } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { MemoryObjects } from '../support/memory-store.ts';
import { addressOf, SharedCluster } from './kafka/shared-port/cluster.ts';

const KEYS = 16;
/** Partition 0 is then much larger than one read, and than a subscription's buffer. */
const VALUE_BYTES = 60_000;
const CONFIG = { wal: { segmentBytes: 256 * 1024 }, limits: { batchBytesMax: 128 * 1024, recordBytesMax: 64 * 1024 } };

/** Each value begins with a number that is higher than all earlier ones. */
async function grown(settings: object = {}) {
  const store = new MemoryObjects().through(async (_, effect) => effect());
  const cluster = await SharedCluster.start(3, { ...CONFIG, compaction: { lagMsMax: 1_000 } }, store);
  const { admin } = cluster.client;
  await admin.createTopic({ name: 'accounts', ...settings });
  const accounts = cluster.client.topic('accounts', utf8);
  const latest = new Map<string, number>();
  let count = 0;
  for (const [partitions, rounds, bytes] of [
    [1, 3, VALUE_BYTES],
    [2, 1, VALUE_BYTES],
    [4, 1, 0],
  ] as const) {
    await admin.run('setPartitions', { topic: 'accounts', partitions, evenIfCompacted: true, anyOrder: true });
    for (let at = 0; at < rounds * KEYS; at++) {
      latest.set(`k${at % KEYS}`, ++count);
      await accounts.append({ key: `k${at % KEYS}`, value: `${count} `.padEnd(bytes, '.') });
    }
  }
  await sleep(10_000);
  return { cluster, accounts, latest, count };
}

const stateOf = (records: readonly { key?: string | undefined; value: string }[]) =>
  new Map(records.map(({ key, value }) => [key, Number.parseInt(value, 10)]));

async function eventsOf(query: string, headers: object = {}) {
  const url = `http://${addressOf('n1')}/v1/topics/accounts/records?until=${Date.now()}&${query}`;
  const text = await (await fetch(url, { headers: { accept: 'text/event-stream', ...headers } })).text();
  return [...text.matchAll(/^id: (.*)\ndata: (.*)$/gm)].map(([, id, data]) => ({ id, ...JSON.parse(data!) }));
}

test('server-sent events keep the order of each key, also when they resume, unless anyOrder is set', async () => {
  const { latest, count } = await grown();
  for (const start of ['offset=earliest', 'from=earliest']) {
    const events = await eventsOf(start);
    expect([events.length, stateOf(events)]).toEqual([count, latest]);
    const rest = await eventsOf(start, { 'last-event-id': events[9].id });
    expect([rest.length, stateOf(rest)]).toEqual([count - 10, latest]);
  }
  const unordered = await eventsOf('offset=earliest&anyOrder=true');
  expect(unordered).toHaveLength(count);
  expect(stateOf(unordered)).not.toEqual(latest);
  expect(await eventsOf('offset=earliest&partition=3')).not.toEqual([]);
});

test('consume keeps the order of each key, unless --any-order is set', async () => {
  const { latest } = await grown();
  const consumed = async (...flags: string[]) => {
    const { stdout } = await logdriveOk([
      'consume',
      'accounts',
      '-e',
      '-f',
      '%k %s\\n',
      '-s',
      addressOf('n1'),
      ...flags,
    ]);
    return stateOf([...`${stdout}`.matchAll(/^(\w+) (\d+)/gm)].map(([, key, value]) => ({ key, value: value! })));
  };
  expect(await consumed()).toEqual(latest);
  expect(await consumed('--any-order')).not.toEqual(latest);
});

test('group info names the partition and offset that an added partition waits for', async () => {
  const { cluster, accounts } = await grown();
  void accounts.subscribe({ group: 'billing' }).run(() => new Promise(() => {}));
  await sleep(2_000);
  const { growths } = await cluster.client.admin.describeTopic('accounts');
  const { stderr } = await logdriveOk(['group', 'info', 'billing', '-s', addressOf('n2')]);
  expect(stderr).toContain(
    'Partition 1 of accounts was added later. To keep the order of each key, it waits until partition 0 is handled ' +
      `up to offset ${growths![0]!.tails![0]}.`,
  );
});

test.each([
  ['a compacted', { compaction: {} }],
  ['an archived', { archive: { localMs: 1 } }],
])('a rebuild of %s topic ends with the latest values', async (kind, settings) => {
  const { cluster, accounts, latest, count } = await grown(settings);
  const records = await listOf(accounts.subscribe({ to: 'tail', maxBufferedBytes: 64 * 1024 }));
  expect(stateOf(records)).toEqual(latest);
  expect(stateOf(await eventsOf('offset=earliest'))).toEqual(latest);
  const [first] = (await cluster.client.admin.describeTopic('accounts')).partitions;
  if (kind === 'a compacted') expect(records.length).toBeLessThan(count);
  else expect(first!.archived!.firstLocalOffset).toBeGreaterThan(0);
});
