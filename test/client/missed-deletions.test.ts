/** A reader that was away while compaction removed tombstones is told, and a reader that needs none of them is not. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { type ClientEvent, type SubscribeOptions, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { compactFor, HOUR_MS, put, rowsOf } from '../support/tables.ts';

const WARNING = /may have missed deletions/;

async function setUp() {
  const broker = await testBroker({ listen: true });
  onTestFinished(() => broker.stop());
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const client = broker.client();
  await client.admin.createTopic({ name: 'table', compaction: { tombstoneRetentionMs: HOUR_MS, maxLagMs: 1_000 } });
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'missed-deletions') events.push(event);
  })();
  const table = client.topic('table', utf8);
  /** Reads up to the tail, and returns the cursor. */
  const follow = async (options: SubscribeOptions = {}): Promise<string> => {
    const subscription = table.subscribe({ ...options, to: 'tail' });
    for await (const _ of subscription);
    return subscription.cursor!;
  };
  const compact = async (): Promise<void> => {
    await compactFor(broker, 8 * HOUR_MS);
    expect((await rowsOf(client)).filter((row) => row.startsWith('ann'))).not.toContain('ann=null');
  };
  const warnings = () => write.mock.calls.filter(([line]) => WARNING.test(`${line}`));
  return { broker, client, table, events, follow, compact, warnings };
}

test('a cursor below a removed tombstone gets an event and one warning, also after a restart', async () => {
  const { broker, client, events, follow, compact, warnings } = await setUp();
  await put(client, 'ann=1', 'bob=1');
  const before = await follow();
  await put(client, 'ann=null');
  const after = await follow();
  await put(client, 'bob=2', 'bob=3');
  await compact();
  for (const hasRestarted of [false, true]) {
    if (hasRestarted) {
      await broker.kill('leader');
      await broker.restart();
    }
    // Only superseded values are missing behind the later cursor, and a new reader has no state.
    await follow({ from: after });
    await follow();
    await follow({ from: before, onMissedDeletions: 'warn' });
    expect(events.splice(0)).toEqual([{ kind: 'missed-deletions', topic: 'table', partition: 0, from: 2, to: 3 }]);
    expect(warnings()).toHaveLength(hasRestarted ? 2 : 1);
  }
  await expect(follow({ from: { offset: 2 } })).rejects.toMatchObject({
    code: 'TRIMMED',
    message: expect.stringMatching(WARNING),
  });
  const pageAt = async (query: string) =>
    (await fetch(new URL(`/v1/topics/table/records?${query}`, broker.url!.replace(/^ws/, 'http')))).json();
  for (const query of [`from=${before}`, 'offset=2']) {
    expect(await pageAt(query)).toMatchObject({ removedBefore: 3, removedAgoMs: expect.any(Number) });
  }
  expect(await pageAt(`from=${after}`)).not.toHaveProperty('removedBefore');
});

test('read() and server-sent events fail below a removed tombstone, unless they began after its removal', async () => {
  const { broker, client, table, compact } = await setUp();
  await put(client, 'a=1', 'b=1', 'ann=1');
  const { cursor, nextOffset } = await table.read();
  await put(client, 'c=1', 'ann=null');
  await compact();
  for (const from of [cursor, { offset: nextOffset }]) {
    await expect(table.read({ from })).rejects.toMatchObject({ code: 'TRIMMED' });
  }
  expect((await table.read({ from: cursor, onMissedDeletions: 'ignore' })).records[0]).toMatchObject({ key: 'c' });
  let page = await table.read({ maxRecords: 1 });
  while (page.nextOffset < page.tail) page = await table.read({ from: page.cursor, maxRecords: 1 });

  const statusOf = async (query: string): Promise<number> => {
    const url = new URL(`/v1/topics/table/records?${query}`, broker.url!.replace(/^ws/, 'http'));
    const response = await fetch(url, { headers: { accept: 'text/event-stream' } });
    await response.body?.cancel();
    return response.status;
  };
  expect(await statusOf(`from=${cursor}`)).toBe(410);
  expect(await statusOf(`from=${cursor}&onMissedDeletions=ignore`)).toBe(200);
  expect(await statusOf('offset=earliest')).toBe(200);
});

test('a subscription that stalls for longer than the retention is told', async () => {
  const { client, table, events, compact } = await setUp();
  await put(client, 'ann=1', ...['a', 'b', 'c'].map((key) => `${key}=${'.'.repeat(70_000)}`));
  const subscription = table.subscribe({ maxBufferedBytes: 64 * 1024 });
  await subscription.started();
  await put(client, 'ann=null');
  await compact();
  const reading = async (): Promise<void> => {
    for await (const { key } of subscription) if (key === 'last') break;
  };
  await expect(reading()).rejects.toMatchObject({ code: 'TRIMMED' });
  expect(events).toMatchObject([{ to: 5 }]);
});

test('a group that was away gets a problem and an event, unlike a group that began after the removal', async () => {
  const { broker, client, table, events, compact } = await setUp();
  /** Joins the group, and saves the position after some records. */
  const handle = async (group: string, count: number): Promise<void> => {
    const subscription = table.subscribe({ group });
    let left = count;
    for await (const _ of subscription) if (--left === 0) void subscription.drain();
  };
  await put(client, 'bob=1', 'ann=1');
  await handle('old', 2);
  await put(client, 'ann=null');
  await compact();
  await handle('new', 1);
  expect((await client.admin.describeGroup('new')).partitions[0]!.next).toBe(1);
  await broker.advance(60_000);
  const { problems } = await client.admin.run('overview', {});
  expect(problems.filter(({ kind }) => kind === 'group-missed-deletions')).toMatchObject([
    { group: 'old', text: expect.stringContaining('logdrive group rm old') },
  ]);
  await handle('new', 1);
  expect(events).toEqual([]);
  await expect(handle('old', 1)).rejects.toThrow('logdrive group rm old');
  expect(events).toMatchObject([{ from: 2, to: 3 }]);
});

test('a group whose first batch has failed is not new, although its position is 0', async () => {
  const { broker, client, table, events, compact } = await setUp();
  await put(client, 'ann=1');
  const failing = table.subscribe({ group: 'cache' });
  void failing.run(() => Promise.reject(new Error('a bug')));
  await broker.advance(1_500);
  await failing.drain();
  await put(client, 'ann=null');
  await compact();
  await expect(table.subscribe({ group: 'cache' }).started()).rejects.toThrow(WARNING);
  expect(events).toMatchObject([{ from: 0, to: 2 }]);
});
