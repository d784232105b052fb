/** `mirror status` never shows an old report as the present. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Client, LogError, nodePlatform } from '../../../src/client/index.ts';
import { Catalog } from '../../../src/machines/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { readStatus, type StatusRow } from '../../../src/tools/mirror/status.ts';
import { logdrive } from '../../support/command.ts';
import { copy, HOUR_MS, intercepted, Mirror, QUICK, Region, until } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a');
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

function rowWith(problem: string): Promise<StatusRow> {
  return until(problem, async () => (await us.status()).find((row) => row.problem?.includes(problem)));
}

test('exits with 0 while the mirror runs, and with 1 and an unknown lag once it has stopped', async () => {
  const status = async () => {
    const { code, stdout, stderr } = await logdrive(['mirror', 'status', '--to', us.url, '--output', 'json']);
    return { code, stderr, rows: JSON.parse(stdout.toString()) as unknown };
  };
  const known = { topic: 'orders', copied: 1, sourceTail: 1, stateAtMs: expect.any(Number) };
  {
    await using mirror = new Mirror(eu, us);
    await mirror.round('orders');
    expect(await status()).toMatchObject({ code: 0, stderr: '', rows: [{ ...known, lagRecords: 0, problem: null }] });
  }
  expect(await status()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('orders: No mirror is copying from source'),
    rows: [{ ...known, lagRecords: null, lagBytes: null }],
  });
});

test('exits with 1 if no mirror has ever made a copy', async () => {
  const { code, stderr } = await logdrive(['mirror', 'status', '--to', us.url, '-t', 'orders*']);
  expect([code, stderr]).toEqual([1, expect.stringContaining('orders*: no topic of these is a copy')]);
});

test('counts the lag from now, and distrusts a mirror that holds its lock but does not report', async () => {
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders');
  const [row] = await us.status(4 * HOUR_MS);
  expect(row).toMatchObject({ lagRecords: undefined, problem: expect.stringContaining('has not reported since') });
  expect(row!.lagSeconds).toBeGreaterThanOrEqual(4 * 3_600);
});

test('says that the source cannot be reached, and recovers', async () => {
  let isDown = false;
  const source = (client: Client): Client =>
    intercepted(client, (_, __, call) => (isDown ? Promise.reject(new LogError('TIMEOUT', 'No answer.')) : call()));
  await using mirror = new Mirror(eu, us, { source });
  await mirror.round('orders');
  isDown = true;
  expect(await rowWith('No answer.')).toMatchObject({ copied: 1, sourceTail: 1, lagRecords: undefined });
  isDown = false;
  await until('the recovery', async () => (await us.status())[0]!.lagRecords === 0);
});

test('does not believe a source that answers polls but has no majority', async () => {
  let isCutOff = false;
  const source = (client: Client): Client =>
    intercepted(client, (method, [topic], call) => {
      const fails = isCutOff && method === 'tail' && topic === 'orders';
      return fails ? Promise.reject(new LogError('NO_LEADER', 'No majority.')) : call();
    });
  await using mirror = new Mirror(eu, us, { source });
  await mirror.round('orders');
  isCutOff = true;
  const cutAtMs = Date.now();
  await eu.admin.createTopic({ name: 'other' });
  await mirror.round('other');
  const row = await rowWith('No majority.');
  expect(row).toMatchObject({ topic: 'orders', lagRecords: undefined });
  expect(Math.max(row.syncedAtMs!, row.stateAtMs!)).toBeLessThanOrEqual(cutAtMs);
});

test('says that the topic was deleted or recreated in the source, also after a restart of the mirror', async () => {
  {
    await using mirror = new Mirror(eu, us);
    await mirror.round('orders');
  }
  await eu.admin.deleteTopic('orders');
  await using _mirror = new Mirror(eu, us);
  expect(await rowWith('gone in the source')).toMatchObject({ sourceTail: 1, lagRecords: undefined });
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'x', 'y');
  expect(await rowWith('another one has its name')).toMatchObject({ copied: 1, lagRecords: undefined });
});

test('copies nothing from another cluster at the address of the source, although its topic has the same id', async () => {
  // Topics that were created below feature level 12 have ids that do not depend on their cluster.
  using _ids = vi.spyOn(Catalog.prototype, 'topicIdAt').mockImplementation((index) => index);
  await using eu = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a');
  await using rebuilt = await Region.start();
  const { id } = await rebuilt.admin.createTopic({ name: 'orders' });
  expect(id).toBe((await eu.admin.describeTopic('orders')).id);
  await rebuilt.append('orders', 'x', 'y');
  let current: Client | undefined;
  const source = (client: Client): Client =>
    new Proxy(client, {
      get(_, name) {
        const member: unknown = Reflect.get(current ?? client, name);
        return typeof member === 'function' ? member.bind(current ?? client) : member;
      },
    });
  await using mirror = new Mirror(eu, us, { source });
  await mirror.round('orders');
  current = rebuilt.client;
  await mirror.logged('delete the copy first');
  await rowWith('No mirror is copying');
  expect(await us.values('orders')).toEqual(['a']);
});

test('shows a topic whose copy cannot be created, also after further attempts', async () => {
  let attempts = 0;
  const target = (client: Client): Client =>
    intercepted(client, (method, _, call) => {
      if (method !== 'createTopic') return call();
      attempts += 1;
      return Promise.reject(new LogError('FORBIDDEN', 'No permission.'));
    });
  await using _mirror = new Mirror(eu, us, { target });
  await rowWith('No permission.');
  const before = attempts;
  await until('two more attempts', async () => attempts >= before + 2);
  expect(await us.status()).toMatchObject([{ topic: 'orders', copied: undefined, problem: 'No permission.' }]);
});

test('reports a refusal again if its report was deleted', async () => {
  await us.admin.createTopic({ name: 'orders', partitions: 2 });
  // The clock stands still, so no report is written merely because the last one is old.
  const env = { ...nodePlatform, clock: { ...nodePlatform.clock, monotonicMs: () => 0 } };
  await using _mirror = new Mirror(eu, us, { env });
  await rowWith('--discard-from');
  const state = new MirrorState(stateRows(us.client), eu.client.cluster.id!);
  await state.writeReports(new Map([['orders', undefined]]));
  expect(await rowWith('--discard-from')).toMatchObject({ topic: 'orders', copied: undefined });
});

describe('a failure that persists stays in the status', () => {
  type Matcher = (method: string, words: readonly unknown[]) => boolean;

  /** Fails the matching calls. After hang(), they stay unanswered until the end of the test. */
  class Failure implements Disposable {
    hung = 0;
    readonly #matches: Matcher;
    readonly #error: LogError;
    #gate: Promise<void> | undefined;
    #open: (() => void) | undefined;

    constructor(code: LogError['code'], matches: Matcher) {
      this.#matches = matches;
      this.#error = new LogError(code, 'It fails.');
    }

    readonly of = (client: Client): Client =>
      intercepted(client, async (method, words, call) => {
        if (!this.#matches(method, words)) return call();
        if (this.#gate !== undefined) this.hung += 1;
        await this.#gate;
        throw this.#error;
      });

    hang(): void {
      this.#gate = new Promise((resolve) => {
        this.#open = resolve;
      });
    }

    [Symbol.dispose](): void {
      this.#open?.();
    }
  }

  /** A round waits for half of this time while a request of a partition hangs. */
  const STATE_MS = 1_000;

  const isAppend: Matcher = (method, [topic]) => method === 'append' && topic === 'orders';

  async function requestRound(): Promise<void> {
    await new MirrorState(stateRows(us.client), eu.client.cluster.id!).requestRound();
  }

  /** Waits for the reports at the end of a round. */
  async function laterReport(mirror: Mirror): Promise<void> {
    await eu.admin.createTopic({ name: 'other' });
    await mirror.round('other');
  }

  test('while a topic is adopted again after a refused append', async () => {
    const failure = new Failure('FORBIDDEN', isAppend);
    await using mirror = new Mirror(eu, us, { target: failure.of, stateMs: STATE_MS });
    using _failure = failure;
    await rowWith('It fails.');
    failure.hang();
    await until('another attempt', () => failure.hung > 0);
    await laterReport(mirror);
    expect((await us.status())[0]).toMatchObject({ topic: 'orders', problem: 'It fails.' });
    expect(mirror.log).not.toContain('copied again');
  });

  test('while the next mirror makes its first attempt', async () => {
    const failure = new Failure('TIMEOUT', isAppend);
    {
      await using _first = new Mirror(eu, us, { target: failure.of, stateMs: STATE_MS });
      await rowWith('It fails.');
    }
    failure.hang();
    await using mirror = new Mirror(eu, us, { target: failure.of, stateMs: STATE_MS });
    using _failure = failure;
    await until('another attempt', () => failure.hung > 0);
    await laterReport(mirror);
    expect((await us.status())[0]).toMatchObject({ topic: 'orders', problem: 'It fails.' });
  });

  test('while a trim that was refused waits for its next attempt', async () => {
    await eu.admin.ensureQueue({ topic: 'orders', name: 'mails' });
    await copy(eu, us, ['orders', 'orders.dead']);
    await eu.admin.trim('orders', 1);
    const failure = new Failure('FORBIDDEN', (method) => method === 'trim');
    await using mirror = new Mirror(eu, us, { target: failure.of, stateMs: STATE_MS });
    using _failure = failure;
    await rowWith('It fails.');
    failure.hang();
    await until('another attempt', () => failure.hung > 0);
    await laterReport(mirror);
    expect((await us.status())[0]).toMatchObject({ topic: 'orders', problem: 'It fails.' });
  });

  test('while the next round has not reached the step that failed', async () => {
    await eu.admin.ensureQueue({ topic: 'orders', name: 'mails' });
    await eu.admin.createTopic({ name: 'other' });
    let isOtherDown = false;
    const source = (client: Client): Client =>
      intercepted(client, (method, [topic], call) => {
        const fails = isOtherDown && method === 'describeTopic' && topic === 'other';
        return fails ? Promise.reject(new LogError('TIMEOUT', 'No answer.')) : call();
      });
    const failure = new Failure('TIMEOUT', (_, [operation]) => operation === 'deleteQueue');
    await using mirror = new Mirror(eu, us, { source, target: failure.of });
    using _failure = failure;
    await mirror.round('orders', 'other');
    await eu.admin.deleteQueue('orders', 'mails');
    await requestRound();
    await rowWith('It fails.');
    failure.hang();
    await requestRound();
    await until('another attempt', () => failure.hung > 0);
    // The report of this problem would include any other change.
    isOtherDown = true;
    await rowWith('No answer.');
    expect((await us.status())[0]).toMatchObject({ topic: 'orders', problem: expect.stringContaining('It fails.') });
  });

  test('while the source does not describe a topic that has no copy', async () => {
    await us.admin.createTopic({ name: 'orders', partitions: 2 });
    let isDown = false;
    const failure = new Failure('TIMEOUT', (method) => isDown && method === 'describeTopic');
    await using _mirror = new Mirror(eu, us, { source: failure.of });
    await rowWith('--discard-from');
    isDown = true;
    // Without further reports, the row would vanish as soon as the last one is stale.
    expect(await rowWith('It fails.')).toMatchObject({ topic: 'orders', copied: undefined });
  });
});

test('prints every row if the reports cannot be read', async () => {
  await copy(eu, us, ['orders']);
  const target = intercepted(us.client, (method, _, call) =>
    method === 'readBatches' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  expect(await readStatus({ env: nodePlatform, intervals: QUICK, target, topics: ['*'] })).toMatchObject([
    { copied: 1, lagRecords: undefined, lagSeconds: undefined, problem: expect.stringContaining('cannot be read') },
  ]);
});

test('creates a copy with a history while a node of the target is down', async () => {
  await using target = new Region(await testBroker({ nodes: 3, listen: true }));
  await target.broker.kill('n3');
  await using mirror = new Mirror(eu, target);
  await mirror.round('orders');
  expect((await target.admin.describeTopic('orders')).timelines).toHaveLength(1);
});
