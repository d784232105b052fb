// @module-tag slow
import { expect, test } from 'vitest';
import { json } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

const HOUR_MS = 3_600_000;

test('with settled retention, the name of a finished job is free within an hour, and a waiting job stays', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'syncs', streams: true, retention: { settled: true } });
  await client.admin.ensureQueue({ topic: 'syncs', name: 'run' });
  const syncs = client.topic('syncs', json<string>());
  const runs: string[] = [];
  syncs.queue('run').work((job) => void runs.push(job.value));
  for (const value of ['first', 'second']) {
    await syncs.enqueue({ name: 'sync-7', value });
    await broker.idle();
    await broker.advance(HOUR_MS);
  }
  await syncs.enqueue({ name: 'sync-7', value: 'delayed' }, { afterMs: 3 * HOUR_MS });
  await broker.advance(2 * HOUR_MS);
  expect(runs).toEqual(['first', 'second']);
  await broker.advance(2 * HOUR_MS);
  await broker.idle();
  expect(runs).toEqual(['first', 'second', 'delayed']);
});

test('a small topic keeps maxRecords, and at most a quarter more', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'events', retention: { maxRecords: 20 } });
  const events = client.topic('events', json<number>());
  for (let value = 0; value < 42; value += 1) {
    await events.append({ value });
    await broker.advance(HOUR_MS);
  }
  expect((await client.admin.describeTopic('events')).partitions).toMatchObject([{ earliest: 20, tail: 42 }]);
});
