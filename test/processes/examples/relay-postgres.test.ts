/** docs/examples/relay-postgres.ts against a real server: each committed row becomes exactly one job. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { build } from 'esbuild';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { addJob, type Database, type RelayOptions, relayJobs, SCHEMA } from '../../../docs/examples/relay-postgres.ts';
import type { Client, WorkQueue } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually, within } from '../../support/eventually.ts';
import { HAS_POSTGRES, type Pool, type Postgres, startPostgres } from '../../support/postgres.ts';
import type { HaltPoint } from '../support/halting-relay.ts';

const HOUR_MS = 3_600_000;

describe.skipIf(!HAS_POSTGRES)('the relay for PostgreSQL', () => {
  let postgres: Postgres;
  let pool: Pool;
  let folder: string;
  let broker: TestBroker;
  let client: Client;
  let mails: WorkQueue<string, string>;
  let sent: string[];
  let errors: Error[];
  let stops: (() => Promise<void>)[];

  beforeAll(async () => {
    postgres = await startPostgres();
    ({ pool } = postgres);
    await pool.query(SCHEMA);
    // The program must be inside the repository to find its packages.
    mkdirSync('dist', { recursive: true });
    folder = mkdtempSync('dist/relay-');
    await build({
      entryPoints: ['test/processes/support/halting-relay.ts'],
      outfile: join(folder, 'relay.mjs'),
      bundle: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
    });
  });
  afterAll(async () => {
    if (folder !== undefined) rmSync(folder, { recursive: true });
    await postgres?.[Symbol.asyncDispose]();
  });
  beforeEach(async () => {
    await pool.query('TRUNCATE relayed_jobs');
    [sent, errors, stops] = [[], [], []];
    broker = await testBroker({ listen: true });
    client = broker.client();
    mails = await client.queue<string>('mails', { holdMs: HOUR_MS });
    mails.work((job) => void sent.push(job.value));
  });
  afterEach(async () => {
    await Promise.all(stops.map((stop) => stop()));
    await broker.stop();
  });

  /** Starts a relay in this process, and returns the function that stops it. */
  function relay(options: Partial<RelayOptions> = {}, database: Database = pool, queue = mails): () => Promise<void> {
    const stopped = new AbortController();
    const onError = (error: unknown): void => void errors.push(error as Error);
    const all = { signal: stopped.signal, onError, leaseMs: HOUR_MS, pollMs: 10, ...options };
    const ended = relayJobs(database, queue, all);
    const stop = (): Promise<void> => {
      stopped.abort();
      return ended;
    };
    stops.push(stop);
    return stop;
  }

  async function killRelayAt(point: HaltPoint, beforeKill?: () => Promise<unknown>): Promise<void> {
    const POOL_SETTINGS = JSON.stringify(postgres.settings);
    const env = { ...process.env, HALT: point, LOGDRIVE_SERVER: broker.url, POOL_SETTINGS };
    const child = spawn(process.execPath, [join(folder, 'relay.mjs')], { env, stdio: ['ignore', 'pipe', 'inherit'] });
    onTestFinished(() => void child.kill('SIGKILL'));
    const exited = once(child, 'exit');
    await within(Promise.race([once(child.stdout, 'data'), exited]), { what: `the relay ${point}` });
    await beforeKill?.();
    child.kill('SIGKILL');
    expect(await exited).toEqual([null, 'SIGKILL']);
  }

  /** Lets time pass for the cluster and for the table. */
  async function advance(hours: number): Promise<void> {
    await broker.advance(hours * HOUR_MS);
    const earlier = (column: string): string => `${column} = ${column} - $1 * interval '1 hour'`;
    await pool.query(`UPDATE relayed_jobs SET ${earlier('due_at')}, ${earlier('safe_until')}`, [hours]);
  }

  const rows = async (where = 'true') => (await pool.query(`SELECT * FROM relayed_jobs WHERE ${where}`)).rows;
  const completion = async () => mails.result({ name: (await rows())[0]!.name as string });

  async function expectSent(...values: readonly string[]): Promise<void> {
    await eventually(async () => (await rows('due_at IS NOT NULL')).length === 0, { what: 'the relay' });
    await eventually(() => sent.length >= values.length, { what: 'the jobs' });
    await broker.idle({ timeoutMs: HOUR_MS });
    expect(sent.toSorted()).toEqual(values.toSorted());
  }

  async function begin(value: string): Promise<(end: 'COMMIT' | 'ROLLBACK') => Promise<void>> {
    const connection = await pool.connect();
    await connection.query('BEGIN');
    await addJob(connection, 'mails', { value });
    return async (end) => {
      await connection.query(end);
      connection.release();
    };
  }

  test('enqueues the jobs of transactions that commit, in whatever order they do', async () => {
    relay();
    const [first, second, third] = [await begin('first'), await begin('second'), await begin('third')];
    await third('COMMIT');
    await expectSent('third');
    await second('ROLLBACK');
    await first('COMMIT');
    await expectSent('first', 'third');
    expect(errors).toEqual([]);
  });

  test('keeps the value and the options of a job, and leaves the rows of other queues', async () => {
    const [value, key, at] = ['a\u0000b', 'customer-3', Date.now() + 24 * HOUR_MS];
    const name = await addJob(pool, 'mails', { value, key, at, priority: 3 });
    await addJob(pool, 'bills', { value: 7 });
    relay();
    await eventually(async () => (await rows()).length === 1, { what: 'the relay' });
    expect(await rows()).toMatchObject([{ queue: 'bills', sends: 0 }]);
    expect(await client.admin.getJob('mails', 'mails', { name, key })).toMatchObject({ state: 'postponed' });
    await broker.advance(25 * HOUR_MS);
    await mails.result({ name, key });
    expect(sent).toEqual([value]);
  });

  test('lets transactions commit while the cluster is down, for longer than keepNameMs', async () => {
    const impatient = broker.client({ requestTimeoutMs: 200 });
    const queue = await eventually(() => impatient.queue<string>('mails'), { what: 'the queue' });
    await broker.kill('n1');
    await (await begin('during the outage'))('COMMIT');
    const stop = relay({}, pool, queue);
    await eventually(() => errors.length > 0, { what: 'a failure' });
    await stop();
    expect(await rows()).toMatchObject([{ sends: 0, error: expect.any(String) }]);
    await broker.restart();
    await advance(100);
    relay();
    await expectSent('during the outage');
  });

  const POINTS: readonly HaltPoint[] = [
    'after the lease',
    'during enqueue()',
    'before the deletion',
    'during the deletion',
  ];

  test.for(POINTS)('neither loses nor doubles a job if the relay is killed %s', async (point) => {
    await addJob(pool, 'mails', { value: 'receipt' });
    await killRelayAt(point);
    await advance(2);
    relay();
    await expectSent('receipt');
  });

  test('does not repeat a job that has finished 23 hours before the next relay starts', async () => {
    await addJob(pool, 'mails', { value: 'receipt' });
    await killRelayAt('before the deletion', completion);
    await advance(23);
    expect(await rows()).toHaveLength(1);
    relay();
    await expectSent('receipt');
    expect(await rows()).toEqual([]);
  });

  test('sets a row aside if its name may have expired, and sends the rows that were never leased', async () => {
    await addJob(pool, 'mails', { value: 'uncertain' });
    await killRelayAt('before the deletion', completion);
    await addJob(pool, 'mails', { value: 'untouched' });
    await advance(100);
    relay();
    await expectSent('uncertain', 'untouched');
    expect(await rows()).toMatchObject([{ due_at: null, error: expect.stringContaining('may have run') }]);

    // The statement of the guide. The job does run twice, which shows that setting it aside was necessary.
    await pool.query('UPDATE relayed_jobs SET due_at = now(), sends = 0 WHERE due_at IS NULL');
    await expectSent('uncertain', 'uncertain', 'untouched');
  });

  test('sets a row aside if a repeat has enqueued it with a shorter keepNameMs, which has passed', async () => {
    await addJob(pool, 'mails', { value: 'receipt' });
    await killRelayAt('after the lease');
    await advance(2);
    const undeleting: Database = {
      query: (text, values) =>
        text.startsWith('DELETE') ? Promise.reject(new Error('reset')) : pool.query(text, values),
    };
    const stop = relay({ keepNameMs: HOUR_MS }, undeleting);
    await eventually(() => errors.length > 0, { what: 'the failed deletion' });
    await stop();
    await completion();
    await advance(3);
    relay();
    await expectSent('receipt');
    expect(await rows()).toMatchObject([{ due_at: null }]);
  });

  test('sends nothing from a relay that wakes up after its lease', async () => {
    await addJob(pool, 'mails', { value: 'receipt' });
    let wake: (() => void) | undefined;
    const frozen: Database = {
      async query(text, values) {
        const result = await pool.query(text, values);
        if (wake === undefined) await new Promise<void>((resolve) => (wake = resolve));
        return result;
      },
    };
    const stop = relay({ leaseMs: 50 }, frozen);
    await eventually(() => wake, { what: 'the lease' });
    await sleep(60);
    relay();
    await expectSent('receipt');
    await advance(100);
    wake!();
    await stop();
    await expectSent('receipt');
  });

  test('shares the rows between several relays', async () => {
    const values = Array.from({ length: 350 }, (_, n) => `mail ${n}`);
    for (const value of values.slice(0, 250)) await addJob(pool, 'mails', { value });
    for (let n = 0; n < 3; n++) relay();
    for (const value of values.slice(250)) await addJob(pool, 'mails', { value });
    await expectSent(...values);
    expect(errors).toEqual([]);
  });

  test('sets aside the jobs that can never be enqueued, and moves the others', async () => {
    await addJob(pool, 'mails', { value: 'urgent', priority: 99 });
    await addJob(pool, 'mails', { value: 'x'.repeat(2_000_000) });
    await addJob(pool, 'mails', { value: 'receipt' });
    const stop = relay();
    await expectSent('receipt');
    await stop();
    expect(await rows('due_at IS NULL AND error IS NOT NULL')).toHaveLength(2);
    expect(errors.map(({ cause }) => (cause as { code: string }).code).sort()).toEqual(['INVALID', 'TOO_LARGE']);
  });

  test('outlives failures of the database', async () => {
    await addJob(pool, 'mails', { value: 'receipt' });
    const failing = new Set(['WITH', 'DELETE']);
    relay(
      {},
      {
        query: (text, values) =>
          failing.delete(text.trim().split(' ')[0]!) ? Promise.reject(new Error('reset')) : pool.query(text, values),
      },
    );
    await eventually(() => errors.length === 2, { what: 'both failures' });
    await advance(2);
    await expectSent('receipt');
  });
});
