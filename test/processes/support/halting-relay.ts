/**
 * The relay of docs/examples/relay-postgres.ts as a program. At the point that HALT names, it prints a line and makes
 * no further progress, so that the test can kill it there.
 */
import { createRequire } from 'node:module';
import { type Database, relayJobs } from '../../../docs/examples/relay-postgres.ts';
import { connect } from '../../../src/client/index.ts';

export type HaltPoint = 'after the lease' | 'during enqueue()' | 'before the deletion' | 'during the deletion';

const { HALT, LOGDRIVE_SERVER, POOL_SETTINGS } = process.env;
const pg = createRequire(`${process.cwd()}/`)('pg') as { Pool: new (settings: object) => Database };
const pool = new pg.Pool(JSON.parse(POOL_SETTINGS!));
const queue = await (await connect(LOGDRIVE_SERVER!)).queue('mails');

async function pass(point: HaltPoint): Promise<void> {
  if (point !== HALT) return;
  console.log('halted');
  await new Promise(() => undefined);
}

const enqueue = queue.enqueue.bind(queue) as (job: unknown) => Promise<unknown>;
Object.assign(queue, {
  async enqueue(job: unknown) {
    await pass('after the lease');
    const sent = enqueue(job);
    await pass('during enqueue()');
    return await sent;
  },
});

const database: Database = {
  async query(text, values) {
    if (!text.startsWith('DELETE')) return await pool.query(text, values);
    await pass('before the deletion');
    const sent = pool.query(text, values);
    await pass('during the deletion');
    return await sent;
  },
};

await relayJobs(database, queue, { signal: new AbortController().signal, onError: console.error, leaseMs: 3_600_000 });
