/** The previous release's mirrors, commands and clusters beside today's, and the copies of earlier mirrors. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { Command, logdriveOk } from '../../support/command.ts';
import { hasReleased, PREVIOUS, Released, type Version } from '../../support/released.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, QUICK, Region, until } from './support.ts';

/** The previous release serves today's tools, and also the earlier tools that create the old state. */
async function startReleased(): Promise<Region> {
  return await Region.start((await (await Released.build()).module('logdrive/testing')).testBroker);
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

async function runReleased(version: Version, ...words: readonly string[]): Promise<string> {
  const run = await (await Released.build(version)).commandLine();
  return String((await logdriveOk(words, { run })).stdout);
}

describe.runIf(hasReleased)('earlier releases', () => {
  test.each(['upgraded', 'promoted at once'])('a copy made by a mirror of 0.3.0 can be %s', async (how) => {
    await using eu = await startReleased();
    await using us = await startReleased();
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

  test.each(['0.4.0', PREVIOUS] as const)(
    'a mirror continues the copy of %s without copying again',
    async (version) => {
      await using eu = await startReleased();
      await using us = await startReleased();
      await fill(eu);
      const ids = [await eu.appendLater('orders', 'x')];
      const offsets: number[] = [];
      const source = (client: Client): Client =>
        intercepted(client, (method, [topic, request], call) => {
          const { from, level } = (request ?? {}) as { from: { offset: number }; level?: string };
          if (method === 'readBatches' && topic === 'orders' && level === 'any') offsets.push(from.offset);
          return call();
        });
      await using old = await startReleasedMirror(version, eu, us);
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
    },
  );

  test('the commands of the previous release show the status of a copy, and promote it', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await fill(eu);
    await using mirror = new Mirror(eu, us);
    await mirror.round('orders');
    const rows: unknown = JSON.parse(
      await runReleased(PREVIOUS, 'mirror', 'status', '--to', us.url, '--output', 'json'),
    );
    expect(rows).toMatchObject([{ topic: 'orders', copied: 3, lagRecords: 0 }]);
    await runReleased(PREVIOUS, 'mirror', 'promote', '--to', us.url);
    await expectContinued(us);
  });

  test('a topic that 0.3.0 promoted needs a flag unless its records are proven equal', async () => {
    await using eu = await startReleased();
    await using us = await startReleased();
    await fill(eu);
    await copyAsReleased(eu, us);
    await runReleased('0.3.0', 'mirror', 'promote', '--to', us.url);
    await eu.append('orders', 'lost');
    await us.append('orders', 'd');
    await using mirror = new Mirror(us, eu);
    expect(await mirror.flags()).toEqual(['orders/0:3-4']);
  });

  test('a failback after a promotion by 0.3.0 needs no flag although the streams begin at other offsets', async () => {
    await using eu = await startReleased();
    await using us = await startReleased();
    await eu.admin.createTopic({ name: 'chats' });
    await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
    await copyAsReleased(eu, us);
    await runReleased('0.3.0', 'mirror', 'promote', '--to', us.url);
    await eu.admin.enableStreams('chats');
    await us.client.topic('chats', utf8).append({ key: 'bob', value: 'b' });
    await us.admin.enableStreams('chats');
    await copy(us, eu, ['chats']);
    expect(await eu.values('chats')).toEqual(['a', 'b']);
  });

  test('a cluster of the previous release is the source of a switch, and the target of its failback', async () => {
    await using eu = await startReleased();
    await using us = await Region.start();
    await fill(eu);
    const move = async (source: Region, target: Region): Promise<void> => {
      await using _mirror = new Mirror(source, target);
      const sides = { source: source.client, target: target.client, topics: ['orders'], timeoutMs: 60_000 };
      await switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => {}, warn: () => {} });
    };
    await move(eu, us);
    await us.append('orders', 'd');
    await move(us, eu);
    expect(await eu.values('orders')).toEqual([...'abcd']);
    await expectContinued(eu);
  });

  test('a copy with the filler records of 0.3.0 is continued and promoted', async () => {
    await using eu = await startReleased();
    await using us = await startReleased();
    await eu.admin.createTopic({ name: 'keys', compaction: { tombstoneRetentionMs: HOUR_MS } });
    const append = (value: string) => eu.client.topic('keys', utf8).append({ key: 'key', value });
    await until('a gap', async () => {
      await append('value');
      await eu.admin.snapshot('keys', 0);
      await eu.broker.advance(HOUR_MS);
      return (await eu.values('keys')).length < (await eu.client.topic('keys').tail()).offset;
    });
    await copyAsReleased(eu, us);
    expect(await us.values('keys')).toContain('');
    await append('last');
    await copy(eu, us, ['keys']);
    await us.promote();
    expect((await us.values('keys')).at(-1)).toBe('last');
  });
});
