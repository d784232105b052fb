/** The limits on what is stored in `.schedules`. */
// @module-tag slow
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { createBroker } from '../../../src/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { hasReleased, Released } from '../../support/released.ts';

test('a user can store only a short history of small records under a name', async () => {
  await using broker = await testBroker({ listen: true });
  const { admin } = broker.client();
  await admin.setUser({ name: 'reader', names: ['billing'] });
  await using reader = await connect(broker.url!, { auth: { token: (await admin.createToken('reader')).token } });
  const schedules = reader.topic('.schedules', utf8);
  const stream = schedules.stream('billing');
  await expect(stream.append('x'.repeat(20_000))).rejects.toMatchObject({ code: 'TOO_LARGE' });
  await expect(stream.appendLater('x', { afterMs: 1 })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  const outbox = reader.outbox('billing', { check: () => 'rollback' });
  await expect(
    outbox.prepare([{ topic: '.schedules', key: 'billing', value: 'x' }], { ref: 'a' }),
  ).rejects.toMatchObject({
    code: 'FORBIDDEN',
    message: expect.stringContaining('no delayed or prepared records'),
  });
  for (let batch = 0; batch < 5; batch += 1) await stream.appendBatch(Array(100).fill('x'));
  const { etag } = await stream.append('last');
  expect((await stream.info()).records).toBeLessThan(200);
  // The trim does not change the version that a conditional write expects.
  const { etag: full } = await stream.appendBatch(Array(200).fill('x'), { ifVersion: etag });
  await stream.append('next', { ifVersion: full });
  expect(await stream.info()).toMatchObject({ records: 2 });
});

test('an error whose message alone exceeds limits.recordBytesMax does not hold up later runs', async () => {
  const limits = { recordBytesMax: 1_024 };
  await using broker = await createBroker({ storage: 'memory', listen: false, limits, log: { level: 'silent' } });
  const client = broker.client();
  // A listener keeps the expected failures off stderr.
  void (async () => {
    for await (const _ of client.events());
  })();
  let firstMs: number | undefined;
  await client.schedule('s', { everyMs: 1_000, missed: 'all', abandonAfterMs: 0 }, ({ dueMs }) => {
    firstMs ??= dueMs;
    if (dueMs === firstMs) throw new Error('é'.repeat(3_000));
  });
  const info = async () => (await client.schedules()[Symbol.asyncIterator]().next()).value;
  await eventually(async () => (await info()).runs > 0, { what: 'a later run', timeoutMs: 40_000 });
  expect(await info()).toMatchObject({ abandoned: 1 });
});

test.runIf(hasReleased)('a process of the previous release continues when the node trims its history', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.setUser({ name: 'shop', names: ['s', 's.schedule'] });
  const { token } = await client.admin.createToken('shop');
  await using old = await (await (await Released.build()).client()).connect(broker.url!, { auth: { token } });
  const stream = client.topic('.schedules', utf8).stream('s');
  // 0.3.0 left such a history behind: it did not trim while runs failed, and stored each new message.
  const state = { everyMs: 1_000, timeZone: 'UTC', missed: 'one', id: 'a'.repeat(32), runs: 99, afterMs: 0 };
  await stream.appendBatch(Array(300).fill(JSON.stringify(state)));
  let runs = 0;
  await old.schedule('s', { everyMs: 1_000 }, () => (runs += 1));
  await eventually(() => runs >= 2, { what: 'two runs' });
  const { value: listed } = await old.schedules()[Symbol.asyncIterator]().next();
  expect(listed.runs).toBeGreaterThan(99);
  expect((await stream.info()).records).toBeLessThan(10);
});
