/** Schedules whose handler fails for a long time, and schedules that could never run. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { lockNameOf } from '../../../src/client/schedule/runner.ts';
import { createBroker } from '../../../src/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const MINUTE_MS = 60_000;

async function start() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const advance = async (steps: number, stepMs: number) => {
    for (let step = 0; step < steps; step += 1) await broker.advance(stepMs);
  };
  const database = { isDown: true, attempted: new Set<number>(), done: [] as number[] };
  const handler = ({ dueMs }: { dueMs: number }) => {
    database.attempted.add(dueMs);
    if (database.isDown) throw new Error('the database is down');
    database.done.push(dueMs);
  };
  return { broker, client, advance, database, handler };
}

test('the back-off after failures holds up no later run', async () => {
  const { client, advance, database, handler } = await start();
  await client.schedule('poll', { everyMs: 20_000 }, handler);
  await advance(10, 20_000);
  expect(database.attempted.size).toBe(10);
});

test.each([
  [{}, 6],
  [{ abandonAfterMs: 2.5 * MINUTE_MS }, 5],
])("with missed: 'all' and %j, %i of 6 runs survive an outage of five intervals", async (options, runs) => {
  const { client, advance, database, handler } = await start();
  await client.schedule('report', { everyMs: MINUTE_MS, missed: 'all', ...options }, handler);
  await advance(5, MINUTE_MS);
  database.isDown = false;
  await advance(1, MINUTE_MS);
  expect(database.done).toHaveLength(runs);
});

test('abandonAfterMs is refused where it would have no effect', async () => {
  const { client, handler } = await start();
  const options = { everyMs: MINUTE_MS, abandonAfterMs: 0 };
  await expect(client.schedule('s', options, handler)).rejects.toThrow('applies only');
  const record = { topic: 'jobs', value: 'run' };
  await expect(client.schedule('s', { ...options, missed: 'all' }, record)).rejects.toThrow('applies only');
});

test('handlers run under the longest names, each with a lock of its own', async () => {
  const { client, advance, database, handler } = await start();
  database.isDown = false;
  const names = ['x'.repeat(191), 'x'.repeat(192), `${'x'.repeat(199)}a`, `${'x'.repeat(199)}b`];
  for (const name of names) await client.schedule(name, { everyMs: MINUTE_MS }, handler);
  await advance(1, MINUTE_MS);
  expect(database.done).toHaveLength(names.length);
  expect(new Set(names.map(lockNameOf)).size).toBe(names.length);
  // Processes of the previous release take the same lock.
  expect(lockNameOf(names[0]!)).toBe(`${names[0]}.schedule`);
});

test('a change of times that leaves no room for a run is refused, and the stored times still run', async () => {
  const limits = { recordBytesMax: 1_024 };
  await using broker = await createBroker({ storage: 'memory', listen: false, limits, log: { level: 'silent' } });
  const client = broker.client();
  const define = (version: number) =>
    client.schedule(
      'tick',
      { everyMs: 5_000 + version, timeZone: 'Europe/Berlin', missed: 'all' },
      { topic: 'jobs', value: 'tick' },
    );
  let versions = 0;
  const redefine = async () => {
    for (; versions <= 8; versions += 1) {
      await (await define(versions)).stop();
      await sleep(5_100);
    }
  };
  await expect(redefine()).rejects.toThrow('keep the stored times');
  await client.admin.createTopic({ name: 'jobs' });
  await define(versions - 1);
  await sleep(1_000);
  expect((await client.topic('jobs').tail()).offset).toBe(versions);
});

test.each([
  [{ sessionMs: 2_000 }, true],
  [{}, false],
])('with %j, five seconds without the cluster abort a run: %s', async (options, isAborted) => {
  const { broker, client } = await start();
  const signals: AbortSignal[] = [];
  await client.schedule('report', { everyMs: MINUTE_MS, ...options }, ({ signal }) => {
    signals.push(signal);
    return sleep(MINUTE_MS, undefined, { signal });
  });
  await broker.advance(MINUTE_MS);
  expect(signals[0]?.aborted).toBe(false);
  await broker.kill('n1');
  await sleep(5_000);
  expect(signals[0]?.aborted).toBe(isAborted);
});

test('sessionMs is refused outside its range, and for a record', async () => {
  const { client, handler } = await start();
  await expect(client.schedule('a', { everyMs: MINUTE_MS, sessionMs: 1 }, handler)).rejects.toThrow('sessionMs');
  const record = { topic: 'orders', value: 'a' };
  await expect(client.schedule('a', { everyMs: MINUTE_MS, sessionMs: 2_000 }, record)).rejects.toThrow('sessionMs');
});
