/** project() on SQLite, whose connection the tests break, hold back and roll back. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { json, postgres, sqlite, utf8 } from '../../../src/client/index.ts';
import { CHECK_MS } from '../../../src/client/projection/client-projection.ts';
import { eventually } from '../../support/eventually.ts';
import { insert, type Options, start } from './support/entries.ts';

async function recreateWithStreams(it: Awaited<ReturnType<typeof start>>, retention = {}) {
  await it.admin.deleteTopic('accounts');
  await it.admin.createTopic({ name: 'accounts', streams: true, retention });
  return it.open();
}

test('two processes set the tables up once, and caughtUp() covers both', async () => {
  const it = await start(4);
  const quick = it.project({ concurrency: 4 });
  it.project({ database: it.through((run) => sleep(300).then(run)) });
  await sleep(5_000);
  await it.write(5);
  await quick.caughtUp();
  it.expectExact();
  await quick.drain();
  await quick.done;
  await expect(quick.caughtUp()).rejects.toMatchObject({ code: 'CLOSED' });
  expect(it.warnings()).toEqual([]);
});

test('lost answers to COMMIT repeat no record', async () => {
  const it = await start(2);
  await it.write(3);
  let count = 0;
  const database = it.through(async (run) => {
    const result = await run();
    if (++count % 3 === 0) throw new Error('the connection broke');
    return result;
  });
  await it.project({ database, maxRecords: 4 }).caughtUp();
  it.expectExact();
});

test('the late batch of a process that has lost its partition changes nothing', async () => {
  const it = await start();
  const held = Promise.withResolvers<void>();
  let isHeld = false;
  const frozen = it.project({
    instance: 'a',
    database: it.through((run) => (isHeld ? held.promise.then(run) : run())),
  });
  await frozen.caughtUp();
  isHeld = true;
  await it.write(1);
  await it.project({ instance: 'a' }).caughtUp();
  held.resolve();
  await expect(frozen.done).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  it.expectExact();
});

test.for(['idle', 'busy'])(
  'a database that went back gets the lost records again while the topic is %s',
  async (how) => {
    const it = await start(2);
    const projection = it.project();
    await it.write(1);
    await projection.caughtUp();
    const failOver = it.copy();
    await it.write(1);
    await projection.caughtUp();
    failOver();
    if (how === 'idle') await sleep(CHECK_MS + 500);
    else await it.write(1).then(() => projection.caughtUp());
    it.expectExact();
  },
);

test('a batch that the periodic check has overtaken comes again, however late that check is answered', async () => {
  const it = await start();
  const moved = Promise.withResolvers<void>();
  const refused = Promise.withResolvers<void>();
  const database = it.through(async (run) => {
    const result = await run();
    if (result === true) moved.resolve();
    if (result === false) refused.resolve();
    // The check's answer arrives after the refusal of the batch, and before the cursors are loaded again.
    if (result === true) await refused.promise.then(() => sleep(10));
    else if (result !== false) await sleep(20);
    return result;
  });
  const projection = it.project({ database });
  await moved.promise;
  await it.write(1);
  await projection.caughtUp();
  it.expectExact();
});

test('the group falls back with the database at once, so that no caller takes lost rows for handled', async () => {
  const it = await start();
  const first = it.project();
  await it.write(1);
  await first.caughtUp();
  await first.drain();
  it.db.exec('DROP TABLE entries; DROP TABLE logdrive_cursors');
  const begun = Promise.withResolvers<void>();
  it.project({ database: it.waiting }, (records, db) => {
    begun.resolve();
    return sleep(100).then(() => insert(records, db));
  });
  await begun.promise;
  await sleep(50);
  await it.admin.whenHandled("ann's", { topic: 'accounts' });
  it.expectExact();
});

test('a database that went back to before a growth gets each key in order', async () => {
  const it = await start();
  const projection = it.project();
  await it.write(1);
  await projection.caughtUp();
  const failOver = it.copy();
  await it.write(2);
  await it.grow(4);
  await projection.caughtUp();
  failOver();
  const key = (await it.open().read({ partition: 1 })).records[0]!.key!;
  await it.open().append({ key, value: ++it.written.count });
  await eventually(() => it.rows().length === it.written.count, { what: 'all rows', timeoutMs: 60_000 });
  it.expectExact();
});

test('a database that has lost everything is set up and filled again', async () => {
  const it = await start(2);
  await it.write(1);
  await it.project().caughtUp();
  it.db.exec('DROP TABLE entries; DROP TABLE logdrive_cursors');
  await sleep(CHECK_MS + 500);
  it.expectExact();
});

test('tables that were dropped without their cursors fail the batches', async () => {
  const it = await start();
  const first = it.project();
  await first.caughtUp();
  await first.drain();
  it.db.exec('DROP TABLE entries');
  it.project();
  await it.write(1);
  await eventually(() => it.warnings().join().includes('no such table: entries'), { what: 'the failure' });
});

test('it waits for a database that is down at the start, and tells the group', async () => {
  const it = await start();
  await it.write(1);
  let isDown = true;
  const database = it.through((run) => (isDown ? Promise.reject(new Error('connection refused')) : run()));
  const projection = it.project({ database, reportMessages: true });
  await sleep(20_000);
  const { partitions } = await it.admin.describeGroup("ann's", { details: true });
  expect(partitions[0]!.failure?.message).toContain('connection refused');
  expect(it.warnings()).toEqual([expect.stringContaining('cannot set up or check its tables')]);
  isDown = false;
  await projection.caughtUp();
  it.expectExact();
});

test('a transaction that hangs fails after its time limit, and its late commit changes nothing', async () => {
  const it = await start();
  let delayMs = 0;
  const database = it.through((run) => sleep(delayMs).then(run));
  const projection = it.project({ database, timeoutMs: 1_000 });
  await projection.caughtUp();
  delayMs = 3_000;
  await it.write(1);
  delayMs = 0;
  await it.admin.whenHandled("ann's", { topic: 'accounts' }, { timeoutMs: 2_000 });
  await sleep(3_000);
  it.expectExact();
  expect(it.warnings()).toEqual([expect.stringContaining('took over 1000 ms')]);
});

test.for([
  [{}, 30_000],
  [{ sessionMs: 3_000 }, 3_000],
  [{ sessionMs: 60_000 }, 30_000],
  [{ sessionMs: 3_000, timeoutMs: 9_000 }, 9_000],
] as const)('with %j, the database may end the transaction of a frozen process after %i ms', async ([options, ms]) => {
  const it = await start();
  const inner = sqlite(it.db);
  const limits = new Set<number | undefined>();
  const transaction: typeof inner.transaction = (work, limit) => {
    limits.add(limit?.timeoutMs);
    return inner.transaction(work, limit);
  };
  await it.project({ ...options, database: { ...inner, transaction } }).caughtUp();
  expect([...limits]).toEqual([ms]);
});

test('drain() does not wait for a database that is down', async () => {
  const it = await start();
  const projection = it.project({ database: it.through(() => Promise.reject(new Error('connection refused'))) });
  await sleep(20_000);
  const sinceMs = performance.now();
  await Promise.all([projection.drain(), projection.done]);
  expect(performance.now() - sinceMs).toBeLessThan(100);
});

test('a batch that is refused during a drain does not count as handled', async () => {
  const it = await start();
  const projection = it.project({ database: it.through((run) => sleep(100).then(run)) });
  await projection.caughtUp();
  const failOver = it.copy();
  await it.write(1);
  await projection.caughtUp();
  failOver();
  await it.open().append({ key: 'ann', value: 0 });
  await sleep(50);
  await projection.drain();
  expect((await it.admin.describeGroup("ann's")).partitions).toMatchObject([{ next: 0 }]);
});

test('the callbacks of forEach() are part of the transaction', async () => {
  const it = await start();
  await it.write(1);
  let failures = 1;
  const projection = it.project({ database: it.waiting }, (records, db) => {
    records.forEach(async (record) => {
      await sleep(record.offset);
      insert([record], db);
      if (record === records.at(-1) && failures-- > 0) throw new Error('not yet');
    });
  });
  await projection.caughtUp();
  it.expectExact();
});

test('records that were appended together commit together, or not at all if one cannot be decoded', async () => {
  const it = await start();
  await it.open().appendBatch([1, 2, 3].map((value) => ({ key: 'ann', value })));
  const text = it.broker.client().topic('accounts', utf8);
  await text.appendBatch(['4', 'five'].map((value) => ({ key: 'ann', value })));
  for (const maxRecords of [2, 100]) {
    const sizes: number[] = [];
    const options = { group: `g${maxRecords}`, maxRecords, setup: () => {} };
    await expect(it.project(options, (records) => sizes.push(records.length)).done).rejects.toThrow('at 4');
    expect(sizes).toEqual([3]);
  }
});

test('the handler gets deletions, and no other markers', async () => {
  const it = await start();
  const accounts = await recreateWithStreams(it);
  for (const key of ['ann', 'bob']) await accounts.stream(key).append(1);
  await accounts.stream('ann').close();
  await accounts.stream('bob').delete();
  await it.project().caughtUp();
  expect(it.rows()).toEqual([{ key: 'ann', value: 1 }]);
});

test('the cursor passes skipped records, so that their removal does not stop the projection', async () => {
  const it = await start();
  await it.broker.client().topic('accounts', utf8).append({ value: 'no JSON' });
  const first = it.project({ onUndecodable: 'skip' });
  await sleep(CHECK_MS + 500);
  await first.drain();
  await it.admin.trim('accounts', 1);
  await it.write(1);
  await it.project().caughtUp();
  it.expectExact();
});

test("a topic that has lost unhandled records stops it, unless a new projection has from: 'earliest'", async () => {
  const it = await start();
  const behind = it.project();
  await it.write(1);
  await behind.caughtUp();
  await behind.drain();
  await it.write(2);
  await it.admin.trim('accounts', 32);
  const trimmed = { code: 'TRIMMED', message: expect.stringContaining("from: 'earliest'") };
  await expect(it.project({ from: 'earliest' }).done).rejects.toMatchObject(trimmed);
  const setup = (): void => it.db.exec('DELETE FROM entries');
  await expect(it.project({ group: 'v2', setup }).caughtUp()).rejects.toMatchObject(trimmed);
  await expect(it.project({ group: 'null', setup, from: null }).caughtUp()).rejects.toMatchObject(trimmed);
  await it.project({ group: 'v3', setup, from: 'earliest' }).caughtUp();
  expect(it.rows()).toHaveLength(16);
});

test('a new projection starts after the deleted streams that trimDeleted has freed', async () => {
  const it = await start();
  const accounts = await recreateWithStreams(it, { trimDeleted: true });
  await accounts.stream('bob').append(1);
  await accounts.stream('bob').delete();
  const isFreed = async () => (await it.admin.describeTopic('accounts')).partitions[0]!.earliest > 0;
  await eventually(() => it.broker.advance(86_400_000).then(isFreed), { what: 'the trim' });
  await accounts.stream('ann').append(2);
  await it.project().caughtUp();
  expect(it.rows()).toEqual([{ key: 'ann', value: 2 }]);
});

test.for([2, 1])('a recreated topic with %i of 2 partitions stops it before any change', async (partitions) => {
  const it = await start(2);
  await it.write(1);
  const first = it.project();
  await first.caughtUp();
  await it.admin.deleteTopic('accounts');
  await expect(first.done).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await it.admin.createTopic({ name: 'accounts', partitions });
  await it.write(3);
  await expect(it.project().done).rejects.toMatchObject({
    code: 'STALE_TOKEN',
    message: expect.stringContaining('Rebuild it with a new group and new tables'),
  });
  expect(it.rows()).toHaveLength(16);
});

test('idle() waits for a named group that has not started, and fails for one that has ended', async () => {
  const it = await start();
  await it.write(1);
  const started = sleep(2_000).then(() => it.project());
  await it.broker.idle({ groups: ["ann's"] });
  it.expectExact();
  await (await started).drain();
  await expect(it.broker.idle({ groups: ["ann's"], timeoutMs: 500 })).rejects.toThrow('has no consumer');
  await expect(it.broker.idle({ groups: 'a' as never })).rejects.toMatchObject({ code: 'INVALID' });
});

test('bad arguments are refused before the projection joins its group', async () => {
  const it = await start();
  const bad = [
    { group: '' },
    { database: it.db },
    { setup: 'SQL' },
    { from: 'latest' },
    { concurrency: 0 },
    { saveMs: 1 },
  ];
  const invalid = expect.objectContaining({ code: 'INVALID' });
  for (const options of bad) expect(() => it.project(options as Options)).toThrow(invalid);
  const accounts = it.broker.client().topic('accounts', json());
  expect(() => accounts.project({ group: 'a', database: sqlite(it.db) }, undefined as never)).toThrow(invalid);
  expect(() => sqlite('file.db' as never)).toThrow(invalid);
  expect(() => postgres({ connect: () => {}, connectionParameters: {} } as never)).toThrow(invalid);
  await sleep(1_000);
  expect(await Array.fromAsync(it.admin.listGroups())).toEqual([]);
});
