/** `logdrive later` and `logdrive schedule`, the same over HTTP, who may do it, and backups of what waits. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { whenOf } from '../../../src/server/http/later.ts';
import { closeAll } from '../../server/support/closing.ts';
import { call, node, openNode, startNode } from '../../server/support/real-node.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const HOUR_MS = 3_600_000;
let client: Client;
let dir: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-later-'));
  await startNode();
  client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'orders' });
});

afterAll(async () => {
  await client.close();
  await closeAll();
  await rm(dir, { recursive: true });
});

async function run(...words: readonly string[]): Promise<string> {
  return (await logdriveOk([...words, '-s', node.httpUrl!])).stdout.toString();
}

const listed = async (): Promise<readonly { readonly id: string }[]> =>
  JSON.parse(await run('later', 'ls', 'orders', '--output', 'json'));

test('records are listed and cancelled by their ids', async () => {
  const orders = client.topic('orders', utf8);
  const { id } = await orders.appendLater({ key: 'a\nb', value: 'x' }, { afterMs: 2 * HOUR_MS });
  await orders.appendLater([{ value: 'y' }, { value: 'z' }], { afterMs: HOUR_MS });
  const [, first, second] = (await run('later', 'ls', 'orders')).split('\n').map((line) => line.trim().split(/ {2,}/));
  expect([first?.slice(2), second?.[0], second?.slice(2)]).toEqual([
    ['0', '2', '-', '-'],
    id,
    ['0', '1', 'a\\u000ab', '-'],
  ]);
  expect(await run('later', 'rm', 'orders', id)).toBe(`${id} is cancelled\n`);
  expect(await listed()).toHaveLength(1);
  const refused = await logdrive(['later', 'rm', 'orders', '0-999999-1', '-s', node.httpUrl!]);
  expect([refused.code, refused.stderr]).toEqual([7, expect.stringContaining('0-999999-1 cannot be canceled')]);
  expect((await logdrive(['later', 'rm', 'orders', 'x', '-s', node.httpUrl!])).code).toBe(2);
});

test('HTTP takes records for later, and cancels them', async () => {
  const path = '/v1/topics/orders';
  const body = { records: [{ value: 'a' }, { value: 'b' }] };
  const { status, json } = await call(`POST ${path}/records?deliverAfterMs=${HOUR_MS}`, body);
  const accepted = { topic: 'orders', partition: 0, id: expect.any(String), dueMs: expect.any(Number), count: 2 };
  expect([status, json]).toEqual([202, accepted]);
  const list = (await call(`GET ${path}/later?max=1000`)).json as { later: { id: string }[] };
  expect(list.later.map(({ id }) => id)).toContain(json.id);
  const ofUnknownTopic = await call(`DELETE ${path}/later/${json.id}`, { topicId: 2 ** 31 });
  expect(ofUnknownTopic).toMatchObject({ status: 503, json: { code: 'NOT_YET' } });
  expect(await call(`DELETE ${path}/later/${json.id}`)).toEqual({ status: 200, json: { cancelled: true } });
  expect(await call(`DELETE ${path}/later/0-999999-1`)).toEqual({ status: 200, json: { cancelled: false } });
  for (const query of ['deliverAfterMs=-1', `deliverAfterMs=${91 * 24 * HOUR_MS}`, 'deliverAfterMs=1&deliverAtMs=1']) {
    expect((await call(`POST ${path}/records?${query}`, body)).status).toBe(400);
  }
  const soon = await call(`POST ${path}/records?deliverAtMs=0`, { records: [{ value: 'now' }] });
  expect(soon.status).toBe(202);
  const last = async (): Promise<string | undefined> =>
    (await client.topic('orders', utf8).read({ from: { last: 1 } })).records[0]?.value;
  await eventually(async () => (await last()) === 'now', { what: 'a record that is due at once' });
});

test.each(['1800000000', '1800000000000', '2027-01-15T08:00Z'])('HTTP takes the time %s', (deliverAtMs) => {
  expect(whenOf({ deliverAtMs })).toEqual({ delayMs: 0, atMs: 1_800_000_000_000 });
});

test.each(['1', '600000', '20270115', '99999999', '0600000'])('HTTP refuses %s as a time', (deliverAtMs) => {
  expect(() => whenOf({ deliverAtMs })).toThrow('is too small for a time: use deliverAfterMs');
});

test.each([
  ['0', 0],
  ['100000000', 100_000_000_000],
  ['1970-01-01T00:00:01Z', 1_000],
])('HTTP takes the past time %s', (deliverAtMs, atMs) => {
  expect(whenOf({ deliverAtMs })).toEqual({ delayMs: 0, atMs });
});

test('pages of a list join the partitions by due time', async () => {
  await client.admin.createTopic({ name: 'many', partitions: 6 });
  const many = client.topic('many', utf8);
  const delays = Array.from({ length: 25 }, (_, at) => HOUR_MS + ((at * 7) % 25) * 20_000);
  await Promise.all(delays.map((afterMs, at) => many.appendLater({ value: 'x', partition: at % 6 }, { afterMs })));
  const dues: number[] = [];
  let next: string | undefined = '';
  for (let pages = 0; next !== undefined && pages < 50; pages += 1) {
    const page = await call(`GET /v1/topics/many/later?max=4${next && `&after=${next}`}`);
    const list = page.json as { later: { dueMs: number }[]; next?: string };
    expect(list.later.length).toBeLessThanOrEqual(4);
    dues.push(...list.later.map(({ dueMs }) => dueMs));
    next = list.next;
  }
  expect([dues.length, dues]).toEqual([25, [...dues].sort((a, b) => a - b)]);
  expect(new Set(dues).size).toBe(25);
});

test('schedules are listed and deleted', async () => {
  expect(JSON.parse(await run('schedule', 'ls', '--output', 'json'))).toEqual([]);
  const schedule = await client.schedule('nightly', { cron: '0 2 * * *' }, { topic: 'orders', value: 'run' });
  await schedule.stop();
  const [titles, row] = (await run('schedule', 'ls')).split('\n').map((line) => line.trim().split(/ {2,}/));
  expect([titles?.[0], row]).toEqual([
    'SCHEDULE',
    ['nightly', '0 2 * * *', 'UTC', '0', '-', expect.stringContaining('T02:00'), 'waiting', '-'],
  ]);
  expect(await run('schedule', 'rm', 'nightly')).toBe('nightly is deleted\n');
  expect(JSON.parse(await run('schedule', 'ls', '--output', 'json'))).toEqual([]);
});

test('a schedule is run on request, and its whole error is shown', async () => {
  await using own = await connect(node.httpUrl!);
  await own.schedule('payouts', { everyMs: 1_000 * HOUR_MS }, function payOut() {
    throw new Error('fetch failed', { cause: new Error('\u001b[2Jrefused') });
  });
  expect(await run('schedule', 'run', 'payouts')).toContain('is requested');
  const isFailing = async () => (await run('schedule', 'info', 'payouts')).includes('failing');
  await eventually(isFailing, { what: 'the failure', timeoutMs: 40_000 });
  expect(await run('schedule', 'info', 'payouts')).toMatch(
    /Error: fetch failed\n +at .*payOut.*Caused by: Error: \\u001b\[2Jrefused/s,
  );
  const problem = 'warning: Schedule payouts is failing: fetch failed: \\u001b[2Jrefused';
  await eventually(async () => (await run('cluster', 'info')).includes(problem), { what: 'the problem' });
  await run('schedule', 'rm', 'payouts');
  for (const command of ['info', 'run'])
    await expect(run('schedule', command, 'payouts')).rejects.toThrow('no schedule');
});

test('a backup has what waits, and a restore lets it wait again', async () => {
  const file = join(dir, 'backup');
  const before = await listed();
  expect(before.length).toBeGreaterThan(0);
  await run('snapshot', 'save', file);
  const other = await openNode();
  await logdriveOk(['snapshot', 'restore', file, '-s', other.httpUrl!]);
  const { stdout } = await logdriveOk(['later', 'ls', 'orders', '--output', 'json', '-s', other.httpUrl!]);
  const withoutId = (rows: readonly { readonly id: string }[]): object[] => rows.map(({ id: _, ...row }) => row);
  expect(withoutId(JSON.parse(stdout.toString()))).toEqual(withoutId(before));
});

test('a user needs append to add and to cancel, read to list, and names for a schedule', async () => {
  const guarded = await openNode();
  const admin = await connect(guarded.httpUrl!);
  await admin.admin.createTopic({ name: 'orders' });
  await admin.admin.createTopic({ name: 'others' });
  await guarded.broker!.run('setUser', { user: 'shop', append: ['orders'], names: ['shop*'] });
  const { token } = await guarded.broker!.run('createToken', { user: 'shop' });
  const shop = await connect(guarded.httpUrl!, { auth: { token } });
  const later = await shop.topic('orders', utf8).appendLater({ value: 'a' }, { afterMs: HOUR_MS });
  expect(await later.cancel()).toBe(true);
  const refusals = [
    () => shop.admin.listLater('orders')[Symbol.asyncIterator]().next(),
    () => shop.schedule('other', { everyMs: HOUR_MS }, () => undefined),
    () => shop.topic('.later').append({ value: Buffer.from('x') }),
  ];
  for (const refused of refusals) {
    await expect((async () => refused())()).rejects.toMatchObject({ code: expect.stringMatching(/FORBIDDEN|INVALID/) });
  }
  const hidden = shop.topic('others', utf8).appendLater({ value: 'a' }, { afterMs: HOUR_MS });
  await expect(hidden).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await (await shop.schedule('shop-report', { everyMs: HOUR_MS }, () => undefined)).stop();
  await Promise.all([admin.close(), shop.close()]);
});

test('after partitions were added, the list shows where the records will arrive', async () => {
  await client.admin.createTopic({ name: 'grown' });
  const grown = client.topic('grown', utf8);
  const [stays, moves] = [0, 1].map(
    (partition) => ['a', 'b', 'c', 'd', 'e', 'f'].find((key) => partitionOfKey(Buffer.from(key), 2) === partition)!,
  );
  const batches = [
    [{ key: stays }],
    [{ key: moves }],
    [{ key: stays }, { key: moves }],
    [{ key: moves, partition: 0 }],
  ];
  for (const [at, batch] of batches.entries()) {
    await grown.appendLater(
      batch.map((record) => ({ ...record, value: 'x' })),
      { afterMs: (at + 1) * HOUR_MS },
    );
  }
  await client.admin.setPartitions('grown', 2);
  const rows = (await run('later', 'ls', 'grown')).trim().split('\n').slice(1);
  expect(rows.map((line) => line.split(/ {2,}/)[2])).toEqual(['0', '1', '0,1', '0']);
  // Tools pass `partition` back, and older HTTP clients refuse unknown fields.
  const { later } = await client.admin.run('listLater', { topic: 'grown' });
  expect(later.map(({ partition, destinations }) => [partition, destinations])).toEqual(
    later.map(() => [0, undefined]),
  );
});
