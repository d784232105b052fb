/** `mirror switch` promotes only copies that lack nothing, even if it may not demote their sources. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, LogError, nodePlatform, utf8 } from '../../../src/client/index.ts';
import type { Promoted } from '../../../src/tools/mirror/promotion.ts';
import { type SwitchParts, switchOver } from '../../../src/tools/mirror/switch.ts';
import { type Finished, logdrive } from '../../support/command.ts';
import { copy, intercepted, Mirror, QUICK, Region, until, withLaggingCatalog, withoutDemotions } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

function command(from: Region, to: Region, ...more: readonly string[]): Promise<Finished> {
  return logdrive(['mirror', 'switch', '--from', from.url, '--to', to.url, ...more]);
}

async function run(parts: Partial<SwitchParts>): Promise<readonly Promoted[]> {
  const sides = { source: eu.client, target: us.client, topics: ['*'], timeoutMs: 40_000 };
  const all = { env: nodePlatform, intervals: QUICK, ...sides, log: () => {}, warn: () => {}, ...parts };
  return (await switchOver(all)).promoted;
}

async function isPromoted(topic: string): Promise<boolean> {
  return (await us.admin.describeTopic(topic)).mirror!.isPromoted === true;
}

test('moves everything that happened since the last round, there and back', async () => {
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  const canceled = await eu.appendLater('orders', 'canceled');
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders', 'orders.dead');
  await eu.append('orders', 'a', 'b', 'c');
  await eu.work('orders', 'mails', 1);
  await eu.admin.cancelLater('orders', canceled);
  const kept = await eu.appendLater('orders', 'kept');
  await eu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 2 }]);
  await eu.admin.createTopic({ name: 'new' });
  await eu.append('new', 'x');

  const there = await command(eu, us);
  expect([there.code, there.stdout.toString()]).toEqual([0, expect.stringContaining('new is promoted')]);
  expect(await us.work('orders', 'mails', 1)).toEqual(['b']);
  expect([await us.delayedIds('orders'), await us.values('new')]).toEqual([[kept], ['x']]);
  expect((await us.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 2 }]);

  await using _back = new Mirror(us, eu);
  expect((await command(us, eu)).code).toBe(0);
  expect([await eu.work('orders', 'mails', 1), await eu.delayedIds('orders')]).toEqual([['c'], [kept]]);
  // The first mirror is still running, and takes up its work again.
  await eu.append('orders', 'd');
  await mirror.round('orders');
  expect(await us.values('orders')).toEqual(['a', 'b', 'c', 'd']);
});

test('starts over if a record is appended while it waits', async () => {
  await using _mirror = new Mirror(eu, us);
  let reads = 0;
  const source = intercepted(withoutDemotions(eu.client), async (method, _, call) => {
    if (method === 'tail' && ++reads === 3) {
      await eu.append('orders', 'late');
      await eu.appendLater('orders', 'late');
    }
    return await call();
  });
  expect(await run({ source })).toMatchObject([{ waiting: 1, partitions: [{ copied: 1, sourceTail: 1 }] }]);
});

test.each(['before', 'during'])('waits for a trim made %s it, so that no deleted record comes back', async (when) => {
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await eu.append('orders', 'withdrawn');
  await copy(eu, us, ['orders', 'orders.dead']);
  const replace = async (): Promise<void> => {
    await eu.append('orders', 'wanted');
    await eu.admin.trim('orders', 1);
  };
  if (when === 'before') await replace();
  let reads = 0;
  const source = intercepted(withoutDemotions(eu.client), async (method, [name], call) => {
    // The third read looks for appends after the round.
    if (when === 'during' && method === 'tail' && name === 'orders' && ++reads === 3) await replace();
    return await call();
  });
  let resume = (): void => {};
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  const target = (client: Client): Client =>
    intercepted(client, (method, _, call) => (method === 'trim' ? resumed.then(call) : call()));
  await using _mirror = new Mirror(eu, us, { target });
  const log = (line: string): void => {
    if (line.includes('not trimmed')) resume();
  };
  await run({ source, intervals: { ...QUICK, stateMs: 0 }, log }).finally(resume);
  expect(await us.values('orders')).toEqual(['wanted']);
});

test('includes a topic that a lagging catalog omits', async () => {
  await eu.admin.createTopic({ name: 'new' });
  await using _mirror = new Mirror(eu, us);
  await run({ source: withLaggingCatalog(eu.client, 'new'), target: withLaggingCatalog(us.client, 'new') });
  expect(await isPromoted('new')).toBe(true);
});

test('promotes nothing while producers continue', async () => {
  await using _mirror = new Mirror(eu, us);
  let [reads, aheadMs] = [0, 0];
  const source = intercepted(withoutDemotions(eu.client), async (method, _, call) => {
    if (method === 'tail') await eu.append('orders', 'more');
    if (method === 'tail' && ++reads === 6) aheadMs = 60_000;
    return await call();
  });
  const clock = { ...nodePlatform.clock, monotonicMs: () => nodePlatform.clock.monotonicMs() + aheadMs };
  await expect(run({ source, env: { ...nodePlatform, clock } })).rejects.toThrow('still being appended to');
  expect(await isPromoted('orders')).toBe(false);
});

test('promotes nothing without a running mirror, although its last report shows no lag', async () => {
  await copy(eu, us, ['orders']);
  const { code, stderr } = await command(eu, us, '--wait', '100ms');
  expect(code).not.toBe(0);
  expect(stderr).toContain('Nothing was promoted. Topic "orders" is not completely copied yet.');
  expect(await isPromoted('orders')).toBe(false);
});

test('refuses a topic that was promoted for a drill and has missed records since', async () => {
  await eu.admin.createTopic({ name: 'drill' });
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders', 'drill');
  await us.promote(['drill']);
  await eu.append('drill', 'missed');
  await expect(run({})).rejects.toThrow('Topic "drill" was promoted earlier');
  expect(await isPromoted('orders')).toBe(false);
});

test('can be repeated after a promotion that had fenced only some of the topics', async () => {
  await eu.admin.createTopic({ name: 'other' });
  await eu.append('orders', 'a');
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders', 'other');
  await us.admin.run('promoteTopic', { topic: 'orders', fenceOnly: true });
  expect(await run({})).toMatchObject([{ topic: 'orders' }, { topic: 'other' }]);
});

test.each([true, false])('follows a trim after the dead letters were promoted with fenceOnly %s', async (fenceOnly) => {
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await eu.append('orders', 'a');
  await eu.work('orders', 'mails', 1);
  await copy(eu, us, ['orders', 'orders.dead']);
  await us.admin.run('promoteTopic', { topic: 'orders.dead', fenceOnly });
  await eu.admin.trim('orders', 1);
  await using _mirror = new Mirror(eu, us);
  await run({});
  expect([await isPromoted('orders'), await isPromoted('orders.dead')]).toEqual([true, true]);
  expect(await us.values('orders')).toEqual([]);
});

test('reports a record that the source got during the promotion', async () => {
  await using _mirror = new Mirror(eu, us);
  const target = intercepted(us.client, async (method, _, call) => {
    const result = await call();
    if (method === 'promoteTopic') await eu.append('orders', 'too late');
    return result;
  });
  expect(await run({ source: withoutDemotions(eu.client), target })).toMatchObject([
    { partitions: [{ copied: 0, sourceTail: 1 }] },
  ]);
});

test('reports a record in a partition that the source got during the promotion', async () => {
  await using _mirror = new Mirror(eu, us);
  const target = intercepted(us.client, async (method, _, call) => {
    const result = await call();
    if (method !== 'promoteTopic') return result;
    await eu.admin.setPartitions('orders', 2);
    await eu.client.topic('orders', utf8).append({ value: 'too late', partition: 1 });
    return result;
  });
  const partitions = [{ sourceTail: 0 }, { partition: 1, copied: 0, sourceTail: 1 }];
  expect(await run({ source: withoutDemotions(eu.client), target })).toMatchObject([{ partitions }]);
});

test.each(['deleted', 'replaced'])('promotes nothing if a copy is %s while it waits for the lock', async (fate) => {
  await eu.admin.createTopic({ name: 'other' });
  await eu.appendLater('orders', 'kept');
  await using first = new Mirror(eu, us);
  await using target = us.connect();
  const lock = target.lock.bind(target);
  target.lock = async (name, options) => {
    await first[Symbol.asyncDispose]();
    await us.admin.deleteTopic('orders');
    if (fate === 'replaced') {
      // This mirror creates the copy again, but never gets to its delayed record.
      const source = (client: Client): Client =>
        intercepted(client, (_, [operation], call) =>
          operation === 'listLater' ? Promise.reject(new LogError('TIMEOUT')) : call(),
        );
      await using _second = new Mirror(eu, us, { source });
      await until('the new copy', () => us.admin.describeTopic('orders'));
    }
    return await lock(name, options);
  };
  await expect(run({ target })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect(await isPromoted('other')).toBe(false);
  await using _mirror = new Mirror(eu, us);
  expect(await run({})).toMatchObject([{ topic: 'orders', waiting: 1 }, { topic: 'other' }]);
});

test.each(['new', 'orders'])('fails if the source creates topic %s while it waits for the lock', async (name) => {
  await eu.append('orders', 'a');
  await using _mirror = new Mirror(eu, us);
  const lock = await us.client.lock('logdrive-mirror.promotion');
  const running = command(eu, us);
  await until('the switch', async () => (await us.admin.describeGroup(lock.name)).consumers.length === 2);
  if (name === 'orders') await eu.admin.deleteTopic(name);
  await eu.admin.createTopic({ name });
  await eu.append(name, 'too late');
  await lock.release();
  const { code, stdout, stderr } = await running;
  expect(stdout.toString()).toContain('orders is promoted');
  expect([code, stderr]).toEqual([1, expect.stringContaining(`${name}: the source has created this topic`)]);
});

test('fails if a new topic has the name and id of one that was promoted from a third cluster', async () => {
  await using mirror = new Mirror(eu, us);
  const lock = await us.client.lock('logdrive-mirror.promotion');
  await us.admin.createTopic({ name: 'new' });
  const running = command(eu, us);
  await until('the switch', async () => (await us.admin.describeGroup(lock.name)).consumers.length === 2);
  await mirror[Symbol.asyncDispose]();
  const { id } = await eu.admin.createTopic({ name: 'new' });
  await eu.append('new', 'too late');
  await us.admin.setMirror('new', { source: 'asia', clusterId: 'a'.repeat(32), topicId: id, epoch: 1 });
  await us.admin.promoteTopic('new');
  await lock.release();
  const { code, stderr } = await running;
  expect([code, stderr]).toEqual([1, expect.stringContaining('new: the source has created this topic')]);
});
