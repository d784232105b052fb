/** An interrupted first read of a topic with removed tombstones continues, unless it has been away for too long. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { parseCursor } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { compactFor, HOUR_MS, put } from '../support/tables.ts';

const TRIMMED = { code: 'TRIMMED' };

/** The keys `a`, `b` and `c` lie below a removed tombstone. */
async function setUp(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ listen: nodes === 1, nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const compaction = { tombstoneRetentionMs: 60_000, maxLagMs: 1_000 };
  await client.admin.createTopic({ name: 'table', replicas: 1, compaction });
  const deleteAndCompact = async (): Promise<void> => {
    await put(client, 'gone=1', 'gone=null');
    await compactFor(broker, HOUR_MS / 6);
  };
  await put(client, 'a=1', 'b=1', 'c=1');
  await deleteAndCompact();
  /** Each call stands for another process. */
  const table = () => broker.client().topic('table', utf8);
  await expect(table().read({ from: { offset: 1 } })).rejects.toMatchObject(TRIMMED);
  return { broker, client, table, deleteAndCompact };
}

test('a subscription and read() resume at a cursor in another process', async () => {
  const { table, deleteAndCompact } = await setUp();
  const first = table().subscribe();
  for await (const _ of first) break;
  const page = await table().read({ from: first.cursor, maxRecords: 1 });
  expect(page.records).toMatchObject([{ key: 'b' }]);
  const second = table().subscribe({ from: page.cursor, to: 'tail' });
  const keys = [];
  for await (const { key } of second) keys.push(key);
  expect(keys[0]).toBe('c');
  expect(parseCursor(second.cursor).get(0)).not.toHaveProperty('beganAtMs');

  await deleteAndCompact();
  await expect(table().read({ from: page.cursor })).rejects.toMatchObject(TRIMMED);
  await expect(table().subscribe({ from: first.cursor }).started()).rejects.toMatchObject(TRIMMED);
});

test('a subscription seeks back to repeat a record, but not to an offset from elsewhere', async () => {
  const { table } = await setUp();
  const subscription = table().subscribe();
  const keys = [];
  for await (const { key, offset } of subscription) {
    if (keys.push(key) === 2) subscription.seek({ offset });
    if (key === 'c') break;
  }
  expect(keys).toEqual(['a', 'b', 'b', 'c']);

  const restored = table().subscribe();
  await restored.started();
  restored.seek({ offset: 2 });
  await expect(restored.started()).rejects.toMatchObject(TRIMMED);
});

test.each(['offset=earliest', 'from=earliest'])('an event stream with %s reconnects', async (query) => {
  const { broker, deleteAndCompact } = await setUp();
  const url = new URL(`/v1/topics/table/records?${query}`, broker.url!.replace(/^ws/, 'http'));
  const open = (id: string) => fetch(url, { headers: { accept: 'text/event-stream', 'last-event-id': id } });
  const idOfFirstRecord = async (response: Response): Promise<string> => {
    expect(response.status).toBe(200);
    let text = '';
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (text.includes('data: ')) break;
    }
    return /id: (.*)\ndata: /.exec(text)![1]!;
  };
  const afterA = await idOfFirstRecord(await open(''));
  const afterB = await idOfFirstRecord(await open(afterA));
  await idOfFirstRecord(await open(afterB));

  await deleteAndCompact();
  expect((await open(afterB)).status).toBe(410);
});

test('a group resumes after a change of its coordinator', async () => {
  const { broker, client, table, deleteAndCompact } = await setUp(3);
  const handleOne = async (): Promise<string | undefined> => {
    const subscription = table().subscribe({ group: 'cache' });
    let handled: string | undefined;
    for await (const { key } of subscription) {
      handled = key;
      void subscription.drain();
    }
    return handled;
  };
  expect(await handleOne()).toBe('a');
  for (const { id } of (await client.admin.cluster()).nodes) {
    await broker.kill(id);
    await broker.restart();
  }
  expect(await handleOne()).toBe('b');

  await deleteAndCompact();
  await expect(handleOne()).rejects.toMatchObject(TRIMMED);
});
