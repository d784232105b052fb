/** admin.whenHandled() waits for the saved positions of a group, from any client. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type GroupSubscribeOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const HOUR_MS = 3_600_000;

async function start(nodes: 1 | 3 = 1, listen = false) {
  const broker = await testBroker({ nodes, listen });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'shows', partitions: 2, streams: true });
  const handled: string[] = [];
  const subscribe = (options: Partial<GroupSubscribeOptions> = {}) =>
    broker
      .client()
      .topic('shows', utf8)
      .subscribe({ group: 'seats', saveMs: HOUR_MS, ...options });
  const handle = async ({ value }: { value: string }): Promise<void> => {
    await sleep(20);
    handled.push(value);
  };
  const run = (subscription = subscribe()) => {
    void subscription.run(({ records }) => records.map(handle)).catch(() => undefined);
    return subscription;
  };
  const append = async (value: string) => (await client.topic('shows', utf8).stream(value).append(value)).token;
  return { broker, admin: client.admin, handled, subscribe, handle, run, append };
}

test.for(['run()', 'a loop'])('resolves soon after %s has handled the record, whatever saveMs is', async (kind) => {
  const { admin, handled, subscribe, handle, run, append } = await start(3);
  const subscription = subscribe();
  const loop = async (): Promise<void> => {
    for await (const record of subscription) await handle(record);
  };
  if (kind === 'run()') run(subscription);
  else void loop().catch(() => undefined);
  await subscription.started();
  for (const value of ['a', 'b', 'c', 'd']) {
    const token = await append(value);
    const sinceMs = performance.now();
    await admin.whenHandled('seats', token);
    expect(handled.at(-1)).toBe(value);
    expect(performance.now() - sinceMs).toBeLessThan(100);
  }
});

test('a group that nobody has awaited for a while returns to its own interval', async () => {
  const { admin, run, append } = await start();
  run();
  await admin.whenHandled('seats', await append('a'));
  await sleep(25_000);
  await append('a');
  await sleep(1_000);
  expect((await admin.describeGroup('seats')).partitions.map(({ lag }) => lag)).toContain(1);
});

test('a timeout says whether anybody reads the partition, and where', async () => {
  const { admin, subscribe, append } = await start();
  const token = await append('a');
  const sinceMs = performance.now();
  await expect(admin.whenHandled('seats', token, { timeoutMs: 45_000 })).rejects.toThrow('No consumer reads');
  expect(performance.now() - sinceMs).toSatisfy((ms: number) => ms >= 45_000 && ms < 46_000);
  await subscribe().started();
  await expect(admin.whenHandled('seats', token, { timeoutMs: 500 })).rejects.toMatchObject({
    code: 'TIMEOUT',
    message: expect.stringContaining('is at offset 0'),
    details: { group: 'seats', offset: 0 },
  });
});

test('with a topic, it waits for all consumers and partitions, and for a group that has not begun', async () => {
  const { admin, handled, run, subscribe, append } = await start();
  const waitFor = (timeoutMs: number) => admin.whenHandled('seats', { topic: 'shows' }, { timeoutMs });
  await expect(waitFor(0)).rejects.toMatchObject({ code: 'TIMEOUT' });
  const slow = subscribe();
  run();
  await waitFor(5_000);
  await sleep(2_000);
  for (const value of 'abcdefgh') await append(value);
  await expect(waitFor(1_000)).rejects.toMatchObject({ code: 'TIMEOUT', details: { partition: slow.partitions[0] } });
  run(slow);
  await waitFor(1_000);
  expect(handled).toHaveLength(8);
});

test('a wait outlasts the loss of any node', async () => {
  const { broker, admin, run, append } = await start(3);
  const subscription = run();
  for (const node of ['n1', 'n2', 'n3']) {
    subscription.pause();
    const waiting = admin.whenHandled('seats', await append(node), { timeoutMs: 60_000 });
    await sleep(100);
    await broker.kill(node);
    subscription.resume();
    await waiting;
    await broker.restart();
  }
});

test('bad arguments, and the token of a deleted topic, are refused', async () => {
  const { admin, append } = await start();
  const token = await append('a');
  for (const target of [undefined, '', '7', 7, {}, { topic: 'shows', token }]) {
    await expect(admin.whenHandled('seats', target as string)).rejects.toMatchObject({ code: 'INVALID' });
  }
  await expect(admin.whenHandled('', token)).rejects.toMatchObject({ code: 'INVALID' });
  await expect(admin.whenHandled('seats', token, { timeoutMs: -1 })).rejects.toMatchObject({ code: 'INVALID' });
  const signal = AbortSignal.abort();
  await expect(admin.whenHandled('seats', token, { signal })).rejects.toMatchObject({ code: 'ABORTED' });
  await admin.deleteTopic('shows');
  await expect(admin.whenHandled('seats', token)).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  await expect(admin.whenHandled('seats', { topic: 'shows' })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect(await Array.fromAsync(admin.listGroups())).toEqual([]);
});

test('HTTP waits for the token of an append to a stream', async () => {
  const { broker, run } = await start(1, true);
  const base = `${broker.url!.replace(/^ws/, 'http').replace(/\/v1.*|\/$/, '')}/v1`;
  const appended = await fetch(`${base}/topics/shows/streams/a`, { method: 'POST', body: 'a' });
  const { token, partition } = await appended.json();
  const ask = async () => await (await fetch(`${base}/groups/seats/handled?token=${token}&waitMs=3000`)).json();
  expect(await ask()).toMatchObject({ isHandled: false, behind: { partition, end: 1, isOwned: false } });
  run();
  expect(await ask()).toMatchObject({ isHandled: true });
});
