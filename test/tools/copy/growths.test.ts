/** Backups, mirrors and promotions carry where partitions were added, so that replays keep their keys in order. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, type Growth, LogError, nodePlatform, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { Scene } from '../backup/support/scene.ts';
import { Site } from '../backup/support/site.ts';
import { copy, Death, intercepted, listOf, Mirror, QUICK, Region, until } from '../mirror/support.ts';

const KEYS = [...'abcdefghijkl'];

async function growthsIn({ admin }: Client): Promise<readonly Growth[] | undefined> {
  return (await admin.describeTopic('orders')).growths;
}

/** Appends one record to every key, in several batches. */
async function write(client: Client, value: string): Promise<void> {
  for (const key of KEYS) await client.topic('orders', utf8).append({ key, value });
}

/** Adds partitions, appends to every key, and waits for the tails of that growth. */
async function grow(client: Client, partitions: number): Promise<void> {
  await client.admin.setPartitions('orders', partitions, { anyOrder: true });
  await write(client, `${partitions}`);
  await until('the tails', async () => (await growthsIn(client))?.at(-1)?.tails);
}

async function create(client: Client, ...counts: readonly number[]): Promise<void> {
  await client.admin.createTopic({ name: 'orders' });
  await write(client, '1');
  for (const partitions of counts) await grow(client, partitions);
}

/** Expects that a replay gets these values for every key, in order. */
async function expectReplay(client: Client, ...values: readonly string[]): Promise<void> {
  const records = await listOf(client.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' }));
  const valuesOf = (key: string): string[] => records.flatMap((record) => (record.key === key ? record.value : []));
  expect(KEYS.map(valuesOf)).toEqual(KEYS.map(() => values));
}

async function move(from: Region, to: Region): Promise<void> {
  const parts = { env: nodePlatform, intervals: QUICK, topics: ['*'], timeoutMs: 40_000 };
  await switchOver({ ...parts, source: from.client, target: to.client, log: () => undefined, warn: () => undefined });
}

test('a restore carries every growth, also under another name', async () => {
  await using scene = await Scene.start();
  await create(scene.source, 2, 4);
  await scene.save();
  await scene.restore();
  const growths = await growthsIn(scene.source);
  expect(await growthsIn(scene.target)).toEqual(growths);
  await expectReplay(scene.target, '1', '2', '4');
  await scene.restore('backup', { topics: ['orders'], as: 'beside' });
  expect(await scene.target.admin.describeTopic('beside')).toMatchObject({ growths });
});

test('a copy has its growths from its creation, because a waiting reader caches the first description', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await using scene = await Scene.start();
  await create(eu.client, 2);
  const created: unknown[] = [];
  const watched = (client: Client): Client =>
    intercepted(client, async (method, [spec], call) => {
      const result = await call();
      if (method === 'createTopic' && (spec as TopicSpec).name === 'orders') created.push(await growthsIn(client));
      return result;
    });
  await scene.save('backup', { client: eu.client });
  await scene.restore('backup', { client: watched(scene.target) });
  await copy(eu, us, ['orders'], { target: watched });
  expect(created).toEqual([await growthsIn(eu.client), await growthsIn(eu.client)]);
});

test('a backup has a growth that happens while it reads the records', async () => {
  await using scene = await Scene.start();
  await create(scene.source);
  let growing: Promise<void> | undefined;
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    if (method === 'readBatches') growing ??= grow(scene.source, 2);
    await growing;
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  await expectReplay(scene.target, '1', '2');
});

test('an increment has the growths since its parent, and a restored topic takes missing tails', async () => {
  await using site = await Site.start();
  const { source, target } = site.scene;
  await create(source);
  await site.save();
  await grow(source, 2);
  await source.admin.setPartitions('orders', 4);
  expect(await site.save()).toMatchObject({ file: expect.stringMatching(/\.incr$/) });
  await site.restore();
  expect(await growthsIn(target)).toEqual([{ from: 1, tails: [expect.any(Number)] }, { from: 2 }]);
  await write(target, '4');
  await expectReplay(target, '1', '2', '4');
});

test('an ordered queue that is created after a restore keeps the order of the keys that moved before it', async () => {
  await using scene = await Scene.start();
  await create(scene.source, 2, 4);
  await scene.save();
  await scene.restore();
  const spec = { topic: 'orders', name: 'ship', order: 'key', deadLetters: false, from: 'earliest' } as const;
  await scene.target.admin.ensureQueue(spec);
  const started = new Map(KEYS.map((key) => [key, [] as string[]]));
  const queue = scene.target.topic('orders', utf8).queue('ship');
  await using _worker = queue.work(({ key, value }) => void started.get(key!)!.push(value), { concurrency: 1 });
  await until('all jobs', () => [...started.values()].every(({ length }) => length === 3));
  expect([...started.values()]).toEqual(KEYS.map(() => ['1', '2', '4']));
});

test('a running mirror follows each growth, and a switch and a failback keep them', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await create(eu.client, 2);
  {
    await using mirror = new Mirror(eu, us);
    await mirror.round('orders');
    await grow(eu.client, 4);
    await mirror.round('orders');
    await expectReplay(us.client, '1', '2', '4');
    await move(eu, us);
  }
  await grow(us.client, 8);
  await using _failback = new Mirror(us, eu);
  await until('the failback', async () => (await eu.admin.describeTopic('orders')).partitions.length === 8);
  await move(us, eu);
  expect(await growthsIn(eu.client)).toEqual(await growthsIn(us.client));
  await expectReplay(eu.client, '1', '2', '4', '8');
});

test('a promotion lowers a tail that the copy has not reached, and the mirror never waits for it', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await create(eu.client);
  await copy(eu, us, ['orders']);
  await write(eu.client, 'lost');
  await grow(eu.client, 2);
  const withoutFirstPartition = (client: Client): Client =>
    intercepted(client, (method, [, options], call) =>
      method === 'readBatches' && (options as { partition: number }).partition === 0
        ? Promise.reject(new LogError('TIMEOUT', 'The link is too slow.'))
        : call(),
    );
  const added = (await eu.client.topic('orders').tail(1)).offset;
  {
    await using _mirror = new Mirror(eu, us, { source: withoutFirstPartition });
    await until('the added partition', async () => (await us.client.topic('orders').tail(1)).offset === added);
  }
  await us.promote();
  expect(await growthsIn(us.client)).toEqual([{ from: 1, tails: [KEYS.length] }]);
  const records = await listOf(us.client.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' }));
  expect(records.map(({ value }) => value).join('')).toBe('1'.repeat(KEYS.length) + '2'.repeat(added));
});

test('wherever a mirror dies, the promoted copy lists exactly the growths whose partitions it has', async () => {
  await using eu = await Region.start();
  const regions = await Promise.all(Array.from({ length: 12 }, () => Region.start()));
  await create(eu.client);
  for (const us of regions) await copy(eu, us, ['orders']);
  for (const partitions of [2, 4]) await grow(eu.client, partitions);
  const seen = new Set<string>();
  for (const [at, region] of regions.entries()) {
    await using us = region;
    const death = new Death(at + 1);
    {
      await using _mirror = new Mirror(eu, us, { target: death.of });
      await until('the death', () => death.hasHappened);
    }
    const before = await us.admin.describeTopic('orders');
    seen.add(`${before.partitions.length} partitions, ${before.growths?.length ?? 0} growths`);
    await us.promote();
    const { partitions, growths = [] } = await us.admin.describeTopic('orders');
    expect(growths.map(({ from }) => from)).toEqual(partitions.length === 1 ? [] : [1, 2]);
  }
  expect([...seen]).toEqual(['1 partitions, 0 growths', '1 partitions, 2 growths', '4 partitions, 2 growths']);
});

/** Leaves copies without their growths, as they were created below feature level 16. */
function withoutGrowths(client: Client): Client {
  return intercepted(client, async (method, [first], call) => {
    if (method !== 'createTopic') return first === 'setGrowths' ? {} : await call();
    const { growths: _, ...spec } = first as TopicSpec;
    return await client.admin.createTopic(spec);
  });
}

test('a mirror adds the growths that a copy lacks', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await create(eu.client, 2);
  await copy(eu, us, ['orders'], { target: withoutGrowths });
  expect(await growthsIn(us.client)).toBeUndefined();
  await using _mirror = new Mirror(eu, us);
  await until('the growths', () => growthsIn(us.client));
  await us.promote();
  await expectReplay(us.client, '1', '2');
});

test('a switch carries the growths that the mirror has not sent', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await create(eu.client, 2);
  await using mirror = new Mirror(eu, us, { target: withoutGrowths });
  await mirror.round('orders');
  expect(await growthsIn(us.client)).toBeUndefined();
  await move(eu, us);
  expect(await growthsIn(us.client)).toEqual(await growthsIn(eu.client));
  await expectReplay(us.client, '1', '2');
});

test('only a copy takes growths, and only those that fit its source', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await create(eu.client);
  await copy(eu, us, ['orders']);
  const send = ({ admin }: Region, partitions: number, ...growths: readonly Growth[]) =>
    admin.run('setGrowths', { topic: 'orders', partitions, growths });
  await expect(send(eu, 2, { from: 1 })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  for (const growth of [{ from: 2 }, { from: 0 }, { from: 1, tails: [1, 2] }, { from: 1, tails: [-1] }])
    await expect(send(us, 2, growth)).rejects.toMatchObject({ code: 'INVALID' });
  await expect(eu.admin.createTopic({ name: 'new', partitions: 2, growths: [{ from: 1 }] })).rejects.toThrow(
    'Only a copy',
  );
  const both = [{ from: 1, tails: [5] }, { from: 2 }];
  await send(us, 4, ...both);
  await send(us, 2, { from: 1 });
  expect(await growthsIn(us.client), 'a late request takes nothing away').toEqual(both);
  await send(us, 4);
  expect(await growthsIn(us.client), 'a growth that would never get tails is dropped').toEqual(both.slice(0, 1));
});
