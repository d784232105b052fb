/** Mirrors, commands and clusters of earlier releases beside today's. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { Command, logdriveOk } from '../../support/command.ts';
import { foundClustersAt } from '../../support/initial-level.ts';
import { hasReleased, Released, type Version } from '../../support/released.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, QUICK, Region, until } from './support.ts';

async function startReleased(version: Version): Promise<Region> {
  return await Region.start((await (await Released.build(version)).module('logdrive/testing')).testBroker);
}

/** Creates a topic whose queue and group have handled the first of three records. */
async function fill(region: Region): Promise<void> {
  await region.admin.createTopic({ name: 'orders' });
  await region.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await region.append('orders', 'a', 'b', 'c');
  await region.work('orders', 'mails', 1);
  await region.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
}

async function expectContinued(region: Region): Promise<void> {
  expect(await region.work('orders', 'mails', 2)).toEqual(['b', 'c']);
  expect((await region.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
}

async function startReleasedMirror(version: Version, from: Region, to: Region): Promise<AsyncDisposable> {
  const run = await (await Released.build(version)).commandLine();
  const mirror = new Command(['mirror', '--from', from.url, '--to', to.url], { run });
  let stopped: Promise<unknown> | undefined;
  return {
    async [Symbol.asyncDispose]() {
      if (stopped === undefined) mirror.process.kill('SIGTERM');
      stopped ??= mirror.finished();
      await stopped;
    },
  };
}

/** Runs the mirror of 0.3.0 until it has stored the state of the topic. */
async function copyAsReleased(from: Region, to: Region): Promise<void> {
  await using _mirror = await startReleasedMirror('0.3.0', from, to);
  await until('its report', async () => (await to.status())[0]?.lagRecords === 0);
}

async function runReleased(...words: readonly string[]): Promise<string> {
  const run = await (await Released.build('0.3.0')).commandLine();
  return String((await logdriveOk(words, { run })).stdout);
}

describe.runIf(hasReleased)('earlier releases', () => {
  test('a cluster of 0.4.0 gets no named job from a client, a restore or a mirror', async () => {
    await using eu = await Region.start();
    await using us = await startReleased('0.4.0');
    await using files = await Scene.start();
    const [job, unsupported] = [{ name: 'order-7', value: 'a' }, { code: 'UNSUPPORTED' }];
    await us.admin.createTopic({ name: 'own', streams: true });
    await expect(us.client.topic('own', utf8).enqueue(job)).rejects.toMatchObject(unsupported);
    const outbox = us.client.outbox('shop', { check: () => 'rollback' });
    await expect(outbox.prepare({ topic: 'own', ...job })).rejects.toMatchObject(unsupported);
    await expect(us.admin.ensureQueue({ topic: 'own', name: 'q', concurrency: 1 })).rejects.toMatchObject(unsupported);
    for (const name of ['saved', 'mirrored']) {
      await eu.admin.createTopic({ name, streams: true });
      await eu.client.topic(name, utf8).enqueue(job);
    }
    await files.save('backup', { client: eu.client, topics: ['saved'] });
    await expect(files.restore('backup', { client: us.client })).rejects.toThrow('need feature level 11');
    await using mirror = new Mirror(eu, us, { topics: ['mirrored'] });
    await mirror.logged('need feature level 11');
    expect(await us.values('mirrored')).toEqual([]);
  });

  test('a mirror of 0.5.0 raises its target only to level 11', async () => {
    foundClustersAt(10);
    await using eu = await startReleased('0.5.0');
    await using us = await Region.start();
    await eu.admin.upgradeCluster();
    await eu.admin.createTopic({ name: 'mails', streams: true });
    await eu.client.topic('mails', utf8).enqueue({ name: 'order-7', value: 'a' });
    await using _mirror = await startReleasedMirror('0.5.0', eu, us);
    await until('its report', async () => (await us.status())[0]?.lagRecords === 0);
    expect((await us.admin.cluster()).featureLevel).toBe(11);
    await us.admin.upgradeCluster();
    expect((await us.admin.cluster()).featureLevel).toBeGreaterThan(11);
  });

  test.each(['upgraded', 'promoted at once'])('a copy made by a mirror of 0.3.0 can be %s', async (how) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await fill(eu);
    const ids = [await eu.appendLater('orders', 'x'), await eu.appendLater('orders', 'y')].sort();
    await eu.broker.client().schedule('report', { everyMs: 1_000 * HOUR_MS }, () => undefined);
    await copyAsReleased(eu, us);
    const { id } = await us.admin.describeTopic('orders');
    if (how === 'upgraded') {
      await eu.admin.cancelLater('orders', ids.pop()!);
      await copy(eu, us, ['orders']);
    }
    await us.promote();
    const { id: sourceId } = await eu.admin.describeTopic('orders');
    expect(await us.admin.describeTopic('orders')).toMatchObject({ id, timelines: [{ number: sourceId }, {}] });
    await expectContinued(us);
    expect(await us.delayedIds('orders')).toEqual(ids);
    expect(await listOf(us.client.schedules())).toMatchObject([{ name: 'report' }]);
  });

  test('a mirror takes over from a running one of 0.4.0 without copying again', async () => {
    await using eu = await startReleased('0.4.0');
    await using us = await startReleased('0.4.0');
    await fill(eu);
    const ids = [await eu.appendLater('orders', 'x')];
    const offsets: number[] = [];
    const source = (client: Client): Client =>
      intercepted(client, (method, [topic, request], call) => {
        const { from, level } = (request ?? {}) as { from: { offset: number }; level?: string };
        if (method === 'readBatches' && topic === 'orders' && level === undefined) offsets.push(from.offset);
        return call();
      });
    await using old = await startReleasedMirror('0.4.0', eu, us);
    await until('its recovery point', async () => (await us.status())[0]?.recoveryPointMs);
    const { id } = await us.admin.describeTopic('orders');
    await using mirror = new Mirror(eu, us, { source });
    await old[Symbol.asyncDispose]();
    await eu.append('orders', 'd');
    await mirror.round('orders');
    expect([...new Set(offsets)]).toEqual([3]);
    await us.promote();
    expect(await us.admin.describeTopic('orders')).toMatchObject({ id });
    expect([await us.values('orders'), await us.delayedIds('orders')]).toEqual([[...'abcd'], ids]);
    await expectContinued(us);
  });

  test('the commands of 0.3.0 show the status, and refuse a promotion that would lose state', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await fill(eu);
    await copy(eu, us, ['orders']);
    const rows: unknown = JSON.parse(await runReleased('mirror', 'status', '--to', us.url, '--output', 'json'));
    expect(rows).toMatchObject([{ topic: 'orders', copied: 3, lagRecords: 0 }]);
    await expect(runReleased('mirror', 'promote', '--to', us.url)).rejects.toThrow('INVALID');
    await us.promote();
    await expectContinued(us);
  });

  test('a topic that 0.3.0 promoted needs a flag unless its records are proven equal', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await fill(eu);
    await copyAsReleased(eu, us);
    await runReleased('mirror', 'promote', '--to', us.url);
    await eu.append('orders', 'lost');
    await us.append('orders', 'd');
    await using mirror = new Mirror(us, eu);
    expect(await mirror.flags()).toEqual(['orders/0:3-4']);
  });

  test('a failback between clusters of 0.3.0 needs no flag although their streams begin at other offsets', async () => {
    await using eu = await startReleased('0.3.0');
    await using us = await startReleased('0.3.0');
    await eu.admin.createTopic({ name: 'chats' });
    await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
    await copy(eu, us, ['chats']);
    await us.promote();
    await eu.admin.enableStreams('chats');
    await us.client.topic('chats', utf8).append({ key: 'bob', value: 'b' });
    await us.admin.enableStreams('chats');
    await copy(us, eu, ['chats']);
    expect(await eu.values('chats')).toEqual(['a', 'b']);
  });

  test.each(['0.2.0', '0.3.0'] as const)('a source of %s is copied', async (version) => {
    await using eu = await startReleased(version);
    await using us = await Region.start();
    await fill(eu);
    await copy(eu, us, ['orders']);
    await us.promote();
    await expectContinued(us);
  });

  test.each(['0.2.0', '0.3.0'] as const)('a source of %s is switched after an overtaking trim', async (version) => {
    await using eu = await startReleased(version);
    await using us = await Region.start();
    await fill(eu);
    await copy(eu, us, ['orders']);
    await eu.append('orders', 'd', 'e');
    await eu.admin.trim('orders', 4);
    await using _mirror = new Mirror(eu, us, { stateMs: 500 });
    await until('the trim', async () => (await us.client.topic('orders').tail()).earliest === 4);
    const sides = { source: eu.client, target: us.client, topics: ['*'], timeoutMs: 60_000 };
    await switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => {}, warn: () => {} });
    expect([await us.values('orders'), await us.work('orders', 'mails', 1)]).toEqual([['e'], ['e']]);
  });

  test('a switch to 0.3.0 reports no missed topic if a node has not learned of the promotion', async () => {
    await using eu = await Region.start();
    await using us = await startReleased('0.3.0');
    await fill(eu);
    await using mirror = new Mirror(eu, us);
    await mirror.round('orders');
    const outdated = await us.admin.run('listTopics', {});
    const target = intercepted(us.client, async (_, [operation], call) => {
      const result = await call();
      return operation === 'listTopics' ? outdated : result;
    });
    const sides = { source: eu.client, target, topics: ['*'], timeoutMs: 60_000 };
    const result = await switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => {}, warn: () => {} });
    expect(result).toMatchObject({ promoted: [{ topic: 'orders' }], missed: [] });
    await expectContinued(us);
  });

  test('a target of 0.3.0 gets filler records, is promoted, and can be failed back from', async () => {
    await using eu = await Region.start();
    await using us = await startReleased('0.3.0');
    await fill(eu);
    await eu.appendLater('orders', 'x');
    await eu.admin.createTopic({ name: 'keys', compaction: { tombstoneRetentionMs: HOUR_MS } });
    await until('a gap', async () => {
      await eu.client.topic('keys', utf8).append({ key: 'key', value: 'value' });
      await eu.admin.snapshot('keys', 0);
      await eu.broker.advance(HOUR_MS);
      return (await eu.values('keys')).length < (await eu.client.topic('keys').tail()).offset;
    });
    await copy(eu, us, ['orders', 'keys']);
    expect(await us.values('keys')).toContain('');
    expect(await us.promote(['orders'])).toMatchObject([{ queues: ['mails'], waiting: 1 }]);
    await expectContinued(us);
    await us.append('orders', 'd');
    await copy(us, eu, ['orders']);
    expect(await eu.values('orders')).toEqual([...'abcd']);
  });
});
