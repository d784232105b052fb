/** A projection beside handlers, schema tools and operators that do not keep to its rules. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { errorLines } from '../../../bin/cli/exit.ts';
import { adviceOnFailure, skipCommandOf } from '../../../src/base/failure-text.ts';
import { json, type ProjectionDatabase, sqlite } from '../../../src/client/index.ts';
import { CHECK_MS } from '../../../src/client/projection/client-projection.ts';
import { insert, type Records, start } from './support/entries.ts';

const GROUP = "ann's";
const ALL = { topic: 'accounts' };
const refusal = (text: string) => ({ code: 'INVALID', message: expect.stringContaining(text) });

/** Like postgres(), this database rolls back a transaction that has exceeded its limit. */
function limited(database: ProjectionDatabase<DatabaseSync>): ProjectionDatabase<DatabaseSync> {
  return {
    ...database,
    transaction: (work, limit) =>
      database.transaction(async (db) => {
        const result = await work(db);
        limit!.signal.throwIfAborted();
        return result;
      }, limit),
  };
}

test.for([
  ['commits and then throws', 'COMMIT', true],
  ['rolls back and goes on', 'ROLLBACK', false],
] as const)('a handler that %s stops the projection for good', async ([, statement, throws]) => {
  const it = await start();
  await it.open().appendBatch([1, 2, 3].map((value) => ({ key: 'ann', value })));
  const broken = it.project({}, (records, db) => {
    insert(records.slice(0, 1), db);
    db.exec(statement);
    if (throws) throw new Error('a passing failure');
    insert(records.slice(1), db);
  });
  await expect(broken.caughtUp()).rejects.toMatchObject(refusal('a COMMIT or ROLLBACK in its handler'));
  const left = it.rows();
  await expect(it.project().done).rejects.toMatchObject(refusal('Rebuild it'));
  expect(it.rows()).toEqual(left);
  await expect(it.admin.whenHandled(GROUP, ALL, { timeoutMs: 0 })).rejects.toMatchObject({ code: 'TIMEOUT' });
});

const REPEATABLE = 'CREATE TABLE IF NOT EXISTS entries (key TEXT, value INTEGER)';
const INDEXED = `${REPEATABLE}; CREATE INDEX keys ON entries (key)`;

test.for([
  ['no setup', undefined, 'DROP TABLE logdrive_cursors'],
  ['a repeatable setup', REPEATABLE, 'DELETE FROM logdrive_cursors'],
  ['a setup that only adds an index', INDEXED, 'DROP TABLE logdrive_cursors'],
  ['only its own rows deleted', REPEATABLE, "DELETE FROM logdrive_cursors WHERE projection = 'ann''s'"],
] as const)('with %s, lost cursors repeat no record', async ([, sql, loss]) => {
  const it = await start(2);
  await it.write(1);
  const first = it.project();
  await first.caughtUp();
  await first.drain();
  it.db.exec(loss);
  const options = { setup: (sql && (() => it.db.exec(sql))) as never };
  const second = it.project(options);
  await expect(second.caughtUp()).rejects.toMatchObject(refusal('has no row of it'));
  it.expectExact();

  await second.drain();
  it.db.exec('DELETE FROM entries');
  await it.admin.deleteGroup(GROUP);
  await it.project(options).caughtUp();
  it.expectExact();
});

test('all projections of a database in memory are rebuilt after a restart, also if it returns arrays', async () => {
  const it = await start();
  await it.write(1);
  for (const returnArrays of [false, true]) {
    using db = new DatabaseSync(':memory:', { returnArrays });
    for (const group of ['first', 'second']) {
      const setup = (): void => db.exec(`CREATE TABLE ${group} (value INTEGER)`);
      await using projection = it.project({ group, database: sqlite(db), setup }, (records) => {
        for (const { value } of records) db.exec(`INSERT INTO ${group} VALUES (${value})`);
      });
      await Promise.race([projection.caughtUp(), sleep(20_000)]);
      expect(db.prepare(`SELECT value FROM ${group}`).all()).toHaveLength(it.written.count);
    }
  }
});

test('a new projection without a setup begins although partitions were added while its database was down', async () => {
  const it = await start();
  it.db.exec('CREATE TABLE entries (key TEXT, value INTEGER)');
  let isDown = true;
  const database = it.through((run) => (isDown ? Promise.reject(new Error('connection refused')) : run()));
  const projection = it.project({ database, setup: undefined as never });
  await sleep(2_000);
  await it.grow(2);
  await sleep(2_000);
  isDown = false;
  await projection.caughtUp();
  it.expectExact();
});

test('the topics of a group share one setup, also in tables that lack the row of the group', async () => {
  const it = await start();
  await it.write(1);
  const client = it.broker.client();
  const setup = (): void => it.db.exec('CREATE TABLE entries (key TEXT, value INTEGER)');
  async function project(name: string): Promise<void> {
    await it.admin.createTopic({ name });
    const topic = client.topic(name, json<number>());
    await topic.append({ key: name, value: ++it.written.count });
    await using projection = topic.project({ group: GROUP, database: sqlite(it.db), setup }, insert);
    await projection.caughtUp();
  }
  await Promise.all([it.project().caughtUp(), project('second')]);
  it.db.exec("DELETE FROM logdrive_cursors WHERE topic = ''");
  await project('third');
  it.expectExact();
});

test('a setup runs although a topic without one has begun its group', async () => {
  const it = await start();
  await it.admin.createTopic({ name: 'second' });
  const second = it.broker.client().topic('second', json<number>());
  await using first = second.project({ group: GROUP, database: sqlite(it.db) }, insert);
  await first.caughtUp();
  await second.append({ key: 'ann', value: ++it.written.count });
  await it.write(1);
  it.project();
  for (const topic of ['accounts', 'second']) await it.admin.whenHandled(GROUP, { topic }, { timeoutMs: 60_000 });
  it.expectExact();
});

test('a setup that a running topic has gained later does not run for an added partition', async () => {
  const it = await start();
  it.db.exec('CREATE TABLE entries (key TEXT, value INTEGER)');
  const first = it.project({ setup: undefined as never });
  await first.caughtUp();
  await first.drain();
  await it.grow(2);
  it.project();
  await it.admin.whenHandled(GROUP, ALL, { timeoutMs: 60_000 });
  it.expectExact();
});

test('quick batches of one record restore the time limit of a large append', async () => {
  const it = await start();
  const limits = new Set<number>();
  const { transaction } = limited(it.waiting);
  const database: ProjectionDatabase<DatabaseSync> = {
    ...it.waiting,
    transaction(work, limit) {
      limits.add(limit!.timeoutMs);
      return transaction(work, limit);
    },
  };
  const delaysMs = [1_500];
  const projection = it.project({ database, timeoutMs: 1_000 }, async (records, db) => {
    await sleep(delaysMs.pop() ?? 0);
    insert(records, db);
  });
  for (const count of [...Array<number>(10).fill(1), 500]) {
    await it.open().appendBatch(Array.from({ length: count }, () => ({ key: 'ann', value: ++it.written.count })));
    await projection.caughtUp();
  }
  it.expectExact();
  expect([...limits]).toEqual([1_000]);
});

test('batches that exceed the time limit are halved between appends, and grow again', async () => {
  const it = await start();
  const append = (count: number) =>
    it.open().appendBatch(Array.from({ length: count }, () => ({ key: 'ann', value: ++it.written.count })));
  for (let count = 0; count < 8; count++) await append(3);
  await append(40);
  const committed: number[] = [];
  let recordMs = 100;
  const database = limited(it.waiting);
  const projection = it.project({ database, timeoutMs: 1_000, waitMs: 500 }, async (records: Records, db) => {
    committed.push(it.rows().length);
    await sleep(records.length * recordMs);
    insert(records, db);
  });
  await projection.caughtUp();
  it.expectExact();
  expect(committed.filter((count) => count % 3 !== 0 || count > 24)).toEqual([]);

  recordMs = 0;
  committed.length = 0;
  await it.write(8);
  await projection.caughtUp();
  it.expectExact();
  expect(committed.length).toBeLessThan(8);
});

test('sqlite() refuses an async function, and stops after the batch of a handler that returns a promise', async () => {
  const it = await start();
  await it.open().append({ key: 'ann', value: ++it.written.count });
  const invalid = expect.objectContaining(refusal('must be synchronous'));
  expect(() => it.project({}, async () => {})).toThrow(invalid);
  expect(() => it.project({ setup: async () => {} })).toThrow(invalid);
  await expect(it.project({}, (records, db) => sleep(10).then(() => insert(records, db))).done).rejects.toEqual(
    invalid,
  );
  await it.project().caughtUp();
  it.expectExact();
});

test('no other code runs during a transaction of sqlite(), and its periodic check needs no write lock', async () => {
  const it = await start();
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-projection-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  using own = new DatabaseSync(join(folder, 'app.db'));
  using other = new DatabaseSync(join(folder, 'app.db'));
  const seen = new Set<boolean>();
  const look = (): void => queueMicrotask(() => seen.add(own.isTransaction));
  await it.write(1);
  await using projection = it.project({ database: sqlite(own), setup: look }, look);
  await projection.caughtUp();
  expect([...seen]).toEqual([false]);
  other.exec('BEGIN IMMEDIATE');
  await sleep(2 * CHECK_MS);
  expect(it.warnings()).toEqual([]);
});

test.for(['has ended', 'still has its session'])(
  'whenHandled() ignores the positions from another database, whose process %s',
  async (state) => {
    const it = await start();
    await it.write(1);
    const earlier = it.broker.client();
    const elsewhere = new DatabaseSync(':memory:');
    const setup = (): void => elsewhere.exec('CREATE TABLE entries (key TEXT, value INTEGER)');
    const first = it.project({ database: sqlite(elsewhere), setup }, insert, earlier);
    await first.caughtUp();
    if (state === 'has ended') await first.drain();
    const client = it.broker.client();
    const second = it.project({}, insert, client);
    const waits = [client.admin.whenHandled(GROUP, ALL, { timeoutMs: 60_000 }), second.caughtUp()];
    if (state !== 'has ended') {
      await expect(client.admin.whenHandled(GROUP, ALL)).rejects.toMatchObject({ code: 'TIMEOUT' });
      await expect(client.admin.whenHandled(GROUP, ALL, { signal: AbortSignal.abort() })).rejects.toThrow('canceled');
      await first.drain();
    }
    await Promise.all(waits.map((wait) => wait.then(it.expectExact)));
  },
);

test('whenHandled() fails with the error of a projection that refuses its database', async () => {
  const it = await start();
  await it.write(1);
  await it.admin.savePositions(GROUP, [{ topic: 'accounts', partition: 0, next: 16 }]);
  const client = it.broker.client();
  it.project({ setup: undefined as never }, insert, client);
  await expect(client.admin.whenHandled(GROUP, ALL)).rejects.toMatchObject(refusal('has no row of it'));
});

test('a stuck projection is offered no skip and refuses a reset, also if its positions had no note', async () => {
  const it = await start();
  const first = it.project();
  await it.write(1);
  await first.caughtUp();
  await first.drain();
  await it.admin.savePositions(GROUP, [{ topic: 'accounts', partition: 0, next: 16 }]);
  await it.open().append({ key: 'ann', value: 0 });
  const stuck = it.project({}, (_, db) => db.exec('no SQL'));
  await sleep(20_000);
  const [row] = (await it.admin.describeGroup(GROUP, { details: true })).partitions;
  expect(row!.failure).toMatchObject({ records: { count: 1 } });
  expect(skipCommandOf(GROUP, row!)).toBeUndefined();
  expect(adviceOnFailure(row!).at(-1)).toContain('groups.md#projections');
  await stuck.drain();
  for (const dryRun of [true, false]) {
    await expect(it.admin.resetGroup(GROUP, { to: 'latest', dryRun })).rejects.toMatchObject({
      code: 'WRONG_KIND',
      message: expect.stringContaining('make its handler ignore that record'),
    });
  }
  const refused = await it.admin.resetGroup(GROUP, { to: 'latest' }).catch(errorLines);
  expect(refused).toContainEqual(expect.stringContaining('#rebuilding-in-place'));
});
