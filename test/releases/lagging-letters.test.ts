/** A promotion keeps a job that died, even if its source cannot list dead jobs and its dead letter is not copied. */
// @module-tag slow

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Client, LogError, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import type { TestBroker } from '../../src/testing/index.ts';
import { FAILED_ROUNDS_MAX, HeldExports } from '../../src/tools/mirror/held-export.ts';
import { MirrorState } from '../../src/tools/mirror/state.ts';
import type { StateItem } from '../../src/tools/state/index.ts';
import type { PartitionValue } from '../../src/tools/state/queue-items.ts';
import { hasReleased, Released } from '../support/released.ts';
import { withoutLeaders } from '../tools/backup/support/outages.ts';
import { createJobs, jobsIn, lettersWritten, work } from '../tools/backup/support/scene.ts';
import {
  copy,
  intercepted,
  Mirror,
  Region,
  until,
  withLaggingCatalog,
  withoutRecords,
} from '../tools/mirror/support.ts';
import { createUnscannedJobs } from './support/unscanned.ts';

const TOPICS = ['orders', 'orders.dead'];

let us: Region;
let dataDir: string;

beforeEach(async () => {
  us = await Region.start();
  dataDir = mkdtempSync(join(tmpdir(), 'logdrive-letters-'));
});
afterEach(async () => {
  await us[Symbol.asyncDispose]();
  rmSync(dataDir, { recursive: true });
});

/** Starts a source with the jobs `a` and `b`. The kind `converted` has a queue that 0.2.0 has created. */
async function startSource(kind = 'unscanned'): Promise<Region> {
  const config = { dataDir, listen: '127.0.0.1:0', log: { level: 'silent' } } as const;
  if (kind === 'converted') {
    const released = await (await (await Released.build('0.2.0')).module('logdrive')).createBroker(config);
    await released.ready();
    await createJobs(released.client(), ['a', 'b']);
    await released.stop();
  }
  const broker = await createBroker(config);
  await broker.ready();
  const eu = new Region(broker as unknown as TestBroker);
  if (kind === 'unscanned') await createUnscannedJobs(eu.client, ['a', 'b']);
  else if (kind !== 'converted') await createJobs(eu.client, ['a', 'b']);
  await eu.admin.createTopic({ name: 'other' });
  return eu;
}

/** Waits for rounds that `orders` takes part in, even if that topic does not complete them. */
async function rounds(mirror: Mirror, count = 1): Promise<void> {
  await until('the copies', () => TOPICS.every((topic) => mirror.lag().has(topic)));
  // The first request may be answered by a round that chose its topics before they were all adopted.
  await mirror.round('other');
  for (let round = 0; round < count; round++) await mirror.round('other');
}

function rejectAll({ client }: Region, count = 2): Promise<unknown> {
  return work(client, count, (job) => job.reject('down'));
}

async function promotedJobs(): Promise<readonly string[]> {
  await us.promote();
  await lettersWritten(us.client);
  const dead = (await jobsIn(us.client)).filter(({ state }) => state === 'dead');
  if (dead.length > 0) await us.admin.redriveQueue('orders', 'mails');
  return (await jobsIn(us.client)).map(({ offset }) => 'abc'[offset]!);
}

async function statusOfOrders() {
  return (await us.status()).find(({ topic }) => topic === 'orders')!;
}

describe.each(['exact', 'unscanned', ...(hasReleased ? ['converted'] : [])])('with %s state', (kind) => {
  test('keeps jobs whose dead letters are not copied', async () => {
    await using eu = await startSource(kind);
    // The stored state lists both jobs as open, so neither their span nor its deletion may be stored early.
    let copied: Promise<void> | undefined;
    await work(eu.client, 2, async (job) => {
      copied ??= copy(eu, us, TOPICS);
      await copied;
      await job.reject('down');
    });
    const { stateAtMs } = await statusOfOrders();
    {
      await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.dead', () => true) });
      await rounds(mirror, 2);
      if (kind === 'unscanned') {
        expect(await statusOfOrders()).toMatchObject({ stateAtMs, problem: expect.stringContaining('queues waits') });
      }
    }
    expect(await promotedJobs()).toEqual(['a', 'b']);
  });

  test('stores the state once they are copied', async () => {
    await using eu = await startSource(kind);
    await work(eu.client, 2, (job) => (job.value === 'a' ? job.reject('down') : undefined));
    let isBlocked = true;
    const source = (client: Client): Client => withoutRecords('orders.dead', () => isBlocked)(client);
    await using mirror = new Mirror(eu, us, { source });
    await rounds(mirror);
    isBlocked = false;
    await until('the dead letter', async () => (await us.values('orders.dead')).length === 1);
    await mirror.round('orders');
    await until('no problem', async () => (await statusOfOrders()).problem === undefined);
    await us.promote();
    expect(await us.admin.redriveQueue('orders', 'mails')).toBe(1);
    expect(await jobsIn(us.client)).toMatchObject([{ offset: 0 }]);
  });
});

test('advances the state while the dead letters are one round behind', async () => {
  await using eu = await startSource();
  await rejectAll(eu);
  let readable = 0;
  const source = (client: Client): Client =>
    intercepted(client, async (method, [name], call) => {
      const isLate = method === 'readBatches' && name === 'orders.dead' && (await us.values(name)).length >= readable;
      return isLate ? Promise.reject(new LogError('TIMEOUT')) : call();
    });
  {
    await using mirror = new Mirror(eu, us, { source });
    await rounds(mirror);
    readable = 2;
    await until('the first letters', async () => (await us.values('orders.dead')).length === 2);
    await eu.append('orders', 'c');
    await rejectAll(eu, 1);
    await rounds(mirror);
    expect((await statusOfOrders()).stateAtMs).toBeDefined();
  }
  await us.promote();
  expect(await jobsIn(us.client)).toMatchObject([{ state: 'dead' }, { state: 'dead' }, { state: 'waiting' }]);
});

test('waits for a dead-letter topic that a lagging catalog omits', async () => {
  await using eu = await startSource();
  await copy(eu, us, TOPICS);
  await rejectAll(eu);
  const source = (client: Client): Client =>
    withLaggingCatalog(withoutRecords('orders.dead', () => true)(client), 'orders.dead');
  {
    await using mirror = new Mirror(eu, us, { source });
    await until('the copy', () => mirror.lag().has('orders'));
    await mirror.round('other');
  }
  expect(await promotedJobs()).toEqual(['a', 'b']);
});

test.each(['not mirrored', 'deleted'])('does not wait for a dead-letter topic that is %s', async (kind) => {
  await using eu = await startSource();
  await work(eu.client, 2, (job) => (job.value === 'a' ? job.reject('down') : undefined));
  if (kind === 'deleted') await eu.admin.deleteTopic('orders.dead');
  await copy(eu, us, ['orders'], { topics: kind === 'deleted' ? ['*'] : ['orders'] });
  await us.promote();
  expect((await us.admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ firstOpen: 2 }]);
});

test.each([true, false])('does not wait for copied letters after a promotion with fenceOnly %s', async (fenceOnly) => {
  await using eu = await startSource();
  await rejectAll(eu);
  await copy(eu, us, TOPICS);
  // An interrupted switch leaves this behind, and its repetition needs a complete round of the other topics.
  await us.admin.run('promoteTopic', { topic: 'orders.dead', fenceOnly });
  await copy(eu, us, ['orders']);
  expect(await promotedJobs()).toEqual(['a', 'b']);
});

describe('after it has stopped waiting for an unreadable dead-letter topic', () => {
  const RISK = expect.stringContaining('may skip dead jobs');

  function unreadable(client: Client): Client {
    return withoutLeaders(client, 'orders.dead');
  }

  async function giveUp(eu: Region): Promise<void> {
    await copy(eu, us, TOPICS);
    const { stateAtMs } = await statusOfOrders();
    await rejectAll(eu);
    await using mirror = new Mirror(eu, us, { source: unreadable });
    await rounds(mirror, FAILED_ROUNDS_MAX + 1);
    expect(await statusOfOrders()).toMatchObject({ stateAtMs, problem: RISK });
  }

  test('the next mirror and a promotion warn too', async () => {
    await using eu = await startSource();
    await giveUp(eu);
    {
      await using mirror = new Mirror(eu, us, { source: unreadable });
      await rounds(mirror);
      expect.soft(await statusOfOrders()).toMatchObject({ problem: RISK });
    }
    expect(await promotedJobs()).toEqual(['a', 'b']);
    expect(us.warnings).toContainEqual(RISK);
  });

  test('the warning ends when the letters are copied', async () => {
    await using eu = await startSource();
    await giveUp(eu);
    await copy(eu, us, TOPICS);
    expect(await promotedJobs()).toEqual(['a', 'b']);
    expect(us.warnings).not.toContainEqual(RISK);
  });
});

test('keeps waiting for a dead-letter topic that fails in every round, as long as the state advances', () => {
  const held = new HeldExports();
  for (let tail = 1; tail <= 2 * FAILED_ROUNDS_MAX; tail++) {
    const latest = { items: [], letters: [{ name: 'orders.dead', id: 1, tails: [tail] }], checkpoint: undefined };
    const due = held.takeDue(latest, [], { isFailing: true, hasReached: ({ tails }) => tails[0]! < tail });
    expect(due?.letters?.[0]?.tails[0] ?? 0).toBe(tail - 1);
  }
});

test('keeps such a job if only its own partition has exact state', async () => {
  await using eu = await Region.start();
  await eu.admin.createTopic({ name: 'other' });
  await eu.admin.createTopic({ name: 'orders', partitions: 2 });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await eu.client.topic('orders', utf8).append({ value: 'a', partition: 0 });
  // Mirrors before 0.12.0 stored such summaries if their user lacked the permission `work`.
  const { store } = MirrorState.prototype;
  const summarized = (item: StateItem): StateItem => {
    const { exact, ...value } = item.value as PartitionValue;
    return exact === undefined ? item : { ...item, value: { ...value, dead: [] } };
  };
  const summarizing = vi.spyOn(MirrorState.prototype, 'store').mockImplementation(function (this: MirrorState, items) {
    return store.call(this, items.map(summarized));
  });
  await copy(eu, us, TOPICS);
  expect(summarizing).toHaveBeenCalled();
  summarizing.mockRestore();
  await rejectAll(eu, 1);
  const source = (client: Client): Client =>
    intercepted(withoutRecords('orders.dead', () => true)(client), (_, [operation, fields], call) => {
      const fails = operation === 'exportJobs' && (fields as { partition: number }).partition === 1;
      return fails ? Promise.reject(new LogError('NO_LEADER')) : call();
    });
  {
    await using mirror = new Mirror(eu, us, { source });
    await rounds(mirror);
  }
  expect(await promotedJobs()).toEqual(['a']);
});
