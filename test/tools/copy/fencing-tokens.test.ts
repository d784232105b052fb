/** Fencing tokens never go back when a topic moves to another cluster. */
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { createJobs, Scene } from '../backup/support/scene.ts';
import { copy, Region } from '../mirror/support.ts';

/** The tokens of a new owner of a lock, of a partition in a group, and of the only job. */
async function tokensOf(client: Client): Promise<readonly number[]> {
  const lock = await client.lock('billing');
  await lock.release();
  const consumer = { group: 'readers', consumer: crypto.randomUUID() };
  let [seen, owned] = [0, 0];
  while (owned === 0) {
    const synced = await client.admin.run('syncConsumer', { ...consumer, topics: ['orders'], seen, waitMs: 1_000 });
    seen = synced.seen;
    owned = synced.partitions[0]?.grant ?? 0;
  }
  await client.admin.run('removeConsumer', consumer);
  for await (const job of client.topic('orders', utf8).queue('mails').jobs()) {
    await job.postpone({ afterMs: 1 });
    return [lock.token, owned, job.grant];
  }
  throw new Error('the queue has ended');
}

function expectRising(...rounds: readonly (readonly number[])[]): void {
  for (const [at, tokens] of rounds.slice(1).entries())
    for (const [kind, token] of tokens.entries()) expect(token).toBeGreaterThan(rounds[at]![kind]!);
}

test('tokens rise through a restore into another cluster, and through a second one of the same backup', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['mail']);
  await scene.save();
  for (let round = 0; round < 3; round += 1) await tokensOf(scene.source);
  const before = await tokensOf(scene.source);
  expect(Math.max(...before)).toBeLessThan(2 ** 31);
  await scene.restore();
  for (let round = 0; round < 3; round += 1) await tokensOf(scene.target);
  const restored = await tokensOf(scene.target);
  for (const name of ['orders', 'orders.dead']) await scene.target.admin.deleteTopic(name);
  await scene.restore();
  expectRising(before, restored, await tokensOf(scene.target));
  expect(scene.lines.join()).not.toContain('fencing');
});

test('tokens rise through the restore of a cluster that has served only locks', async () => {
  await using scene = await Scene.start();
  const tokenOf = async (client: Client): Promise<readonly number[]> => {
    const lock = await client.lock('billing');
    await lock.release();
    return [lock.token];
  };
  await scene.save();
  await tokenOf(scene.source);
  const before = await tokenOf(scene.source);
  await scene.restore();
  expectRising(before, await tokenOf(scene.target));
});

test('tokens rise through a promotion and a failback, and a held lock keeps its token', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await createJobs(eu.client, ['mail']);
  const held = await us.client.lock('held');
  const { token } = held;
  await copy(eu, us, ['orders']);
  const before = await tokensOf(eu.client);
  await us.promote();
  const promoted = await tokensOf(us.client);
  await copy(us, eu, ['orders']);
  await eu.promote();
  expectRising(before, promoted, await tokensOf(eu.client));
  expect([held.token, held.signal.aborted]).toEqual([token, false]);
  await held.release();
});
