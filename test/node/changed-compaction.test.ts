/** Compaction that is turned on later, its lags, and empty values. */
// @module-tag slow
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { appendUnmarked, compactFor, HOUR_MS, put, rowsOf } from '../support/tables.ts';

test('stored empty values and records without a key stay, and old tombstones get their whole retention', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'table' });
  await put(client, '=a', '=b', 'blank=1', 'blank=', 'gone=1', 'gone=null', 'later=1');
  await broker.advance(10 * HOUR_MS);
  await client.admin.setCompaction('table', { tombstoneRetentionMs: 2 * HOUR_MS });
  await put(client, 'later=null', 'marked=empty');
  await expect(put(client, '=c')).rejects.toMatchObject({ code: 'INVALID' });
  await compactFor(broker, HOUR_MS);
  expect(await rowsOf(client)).toEqual(['=a', '=b', 'blank=', 'gone=null', 'later=null', 'marked=']);
  await compactFor(broker, 8 * HOUR_MS);
  expect(await rowsOf(client)).toEqual(['=a', '=b', 'blank=', 'marked=']);
});

test('compressed batches lose their old records, and a compressed append deletes its key', async () => {
  await using broker = await testBroker({ listen: true });
  await using client = await connect(broker.url!);
  await client.admin.createTopic({ name: 'table' });
  const long = Array.from({ length: 2_000 }, (_, at) => `row ${at}`).join();
  const send = async (values: Readonly<Record<string, string>>, deletes = false): Promise<void> => {
    await using producer = client.topic('table', utf8).producer({ compression: 'gzip', lingerMs: 50 });
    await Promise.all(
      Object.entries(values).map(([key, value]) =>
        producer.send({ key, value, isNull: deletes && value === '' ? true : undefined }),
      ),
    );
  };
  await send({ blank: '', gone: '1', kept: '1', last: long });
  const { partitions } = await client.admin.describeTopic('table');
  expect(partitions[0]!.diskBytes).toBeLessThan(long.length);
  await client.admin.setCompaction('table', { tombstoneRetentionMs: HOUR_MS });
  await send({ gone: '', last: long }, true);
  await compactFor(broker, 8 * HOUR_MS);
  expect(await rowsOf(broker.client())).toEqual(['blank=', 'kept=1']);
});

test('delayed and prepared records that were accepted earlier arrive, also without a key', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'table' });
  const records = [{ value: 'a' }, { key: 'gone', value: '' }, { key: 'blank', value: '', isNull: false }];
  await client.topic('table', utf8).appendLater(records, { afterMs: 10_000 });
  const prepared = { outbox: 'shop', records: records.map((record) => ({ topic: 'table', ...record })) };
  const { id } = await client.admin.run('prepare', prepared);
  await client.admin.setCompaction('table', {});
  await client.admin.decidePrepared('shop', id, 'commit');
  await broker.advance(20_000);
  expect((await rowsOf(client)).toSorted()).toEqual(['=a', '=a', 'blank=', 'blank=', 'gone=null', 'gone=null']);
});

test('the minimum lag keeps young records, and the maximum lag starts a pass', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'table', compaction: { minLagMs: 2 * HOUR_MS } });
  await put(client, 'k=1', 'k=2');
  await compactFor(broker, HOUR_MS);
  expect(await rowsOf(client)).toEqual(['k=1', 'k=2']);
  await compactFor(broker, 4 * HOUR_MS);
  expect(await rowsOf(client)).toEqual(['k=2']);
  await client.admin.setCompaction('table', { minLagMs: null, maxLagMs: 60_000 });
  await broker.advance(300_000);
  await put(client, 'k=3');
  for (let minute = 0; minute < 3; minute++) await broker.advance(60_000);
  expect(await rowsOf(client)).toEqual(['k=3']);
});

test('a tombstone stays for its whole retention after a longer minimum lag, also through a restart', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const compaction = { minLagMs: 5 * HOUR_MS, tombstoneRetentionMs: 4 * HOUR_MS };
  await client.admin.createTopic({ name: 'table', compaction });
  await put(client, 'k=1', 'k=null');
  await compactFor(broker, 4 * HOUR_MS);
  expect(await rowsOf(client)).toEqual(['k=1', 'k=null']);
  await compactFor(broker, 2 * HOUR_MS);
  expect(await rowsOf(client)).toEqual(['k=null']);
  await broker.kill('leader');
  await broker.restart();
  await compactFor(broker, 3 * HOUR_MS);
  expect(await rowsOf(client)).toEqual(['k=null']);
  await compactFor(broker, 8 * HOUR_MS);
  expect(await rowsOf(client)).toEqual([]);
});

test('a topic without keepsEmpty refuses an empty value that is no deletion', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'table', compaction: { keepsEmpty: false } });
  await put(client, 'k=null');
  await expect(put(client, 'k=empty')).rejects.toThrow('keepsEmpty');
  expect(await rowsOf(client)).toEqual(['k=null']);
  await client.admin.createTopic({ name: 'chats', streams: true });
  await expect(client.admin.setCompaction('chats', {})).rejects.toThrow('it has streams');
});

test.for([
  ['an uncompacted', {}, 'k='],
  ['a compacted', { compaction: { keepsEmpty: false } }, 'k=null'],
] as const)('NDJSON with nulls=true keeps the meaning of an empty value of %s topic', async ([, settings, row]) => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'source', ...settings });
  await client.admin.createTopic({ name: 'table', compaction: { keepsEmpty: true } });
  await appendUnmarked(client, 'source', ['k=']);
  const url = `http://${new URL(broker.url!).host}/v1/topics`;
  const type = 'application/x-ndjson';
  const body = await (await fetch(`${url}/source/records?offset=0&nulls=true`, { headers: { accept: type } })).text();
  const posted = await fetch(`${url}/table/records`, { method: 'POST', headers: { 'content-type': type }, body });
  expect(posted.ok, await posted.text()).toBe(true);
  expect(await rowsOf(client)).toEqual([row]);
});

test('null and empty survive a copy through NDJSON', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'table' });
  await put(client, 'blank=', 'gone=null');
  const url = `http://${new URL(broker.url!).host}/v1/topics/table`;
  const type = 'application/x-ndjson';
  const linesOf = async (query: string): Promise<string> =>
    await (await fetch(`${url}/records?${query}`, { headers: { accept: type } })).text();
  expect((await linesOf('offset=0')).match(/"isNull":\w+/g)).toEqual(['"isNull":true']);
  expect(await linesOf('offset=0&nulls=true')).toContain('"isNull":false');
  await client.admin.setCompaction('table', {});
  const body = await linesOf('offset=0');
  const posted = await fetch(`${url}/records`, { method: 'POST', headers: { 'content-type': type }, body });
  expect(posted.ok, await posted.text()).toBe(true);
  expect(await rowsOf(client)).toEqual(['blank=', 'gone=null', 'blank=', 'gone=null']);
  expect(await (await fetch(url)).text()).toContain('"keepsEmpty":true');
});
