/** Locks, as applications use them, on a real broker in memory. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, LogError } from '../../../src/client/index.ts';
import { acquireLock, type LockHost } from '../../../src/client/leases/lock.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { World } from '../support/world.ts';

let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
});
afterAll(async () => {
  await broker.stop();
});

test('one process at a time has a lock, and tokens rise', async () => {
  const tokens: number[] = [];
  let inside = 0;
  const work = async (): Promise<void> => {
    await using lock = await client.lock('one-at-a-time', { sessionMs: 2_000 });
    inside += 1;
    expect(inside).toBe(1);
    await new Promise((resolve) => setTimeout(resolve, 5));
    tokens.push(lock.token);
    inside -= 1;
  };
  await Promise.all(Array.from({ length: 8 }, work));
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
  expect(tokens).toHaveLength(8);
});

test('a lock stays with its owner for longer than a session, and moves on when the owner is gone', {
  tags: 'slow',
}, async () => {
  const other = broker.client();
  const first = await other.lock('long', { sessionMs: 1_000 });
  let second: number | undefined;
  const waiting = client.lock('long', { sessionMs: 1_000 }).then((lock) => {
    second = lock.token;
    return lock;
  });
  await new Promise((resolve) => setTimeout(resolve, 1_500));
  expect([second, first.signal.aborted]).toEqual([undefined, false]);
  await other.close();
  const lock = await waiting;
  expect(lock.token).toBeGreaterThan(first.token);
  expect(first.signal.aborted).toBe(true);
  await lock.release();
});

test('the owner of a lock is named after its client', async () => {
  await using _ = await broker.client({ clientId: 'pod 7' }).lock('named');
  expect(JSON.stringify(await client.admin.describeGroup('named'))).toMatch(/"pod-7-[0-9a-f]{24}"/);
});

test('a lock ends with its client, and a release after that does nothing', async () => {
  const other = broker.client();
  const lock = await other.lock('closed');
  const aborted = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
  await other.close();
  await aborted;
  await lock.release();
});

test('who stops waiting leaves the line', async () => {
  const first = await client.lock('left');
  const stop = new AbortController();
  const waiting = client.lock('left', { signal: stop.signal });
  setTimeout(() => stop.abort(), 50);
  await expect(waiting).rejects.toMatchObject({ code: 'ABORTED' });
  const third = client.lock('left');
  await first.release();
  const lock = await third;
  expect(lock.signal.aborted).toBe(false);
  await lock.release();
});

test('a name that is no lock is refused', async () => {
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.savePositions('report', [{ topic: 'orders', partition: 0, next: 0 }]);
  await expect(client.lock('report')).rejects.toMatchObject({ code: 'WRONG_KIND', outcome: 'none' });
  await expect(client.lock('../x')).rejects.toMatchObject({ code: 'INVALID' });
});

describe('a lock of 1,000 ms', () => {
  /** @param answers To each request: how long it takes, and its token. Later ones confirm it in time. */
  function hostOf(world: World, answers: [delayMs: number, token: number | undefined][]): LockHost {
    let owned: number | undefined;
    const run = async (_: string, { waitMs }: { waitMs: number }): Promise<{ token: number | undefined }> => {
      const [delayMs, token] = answers.shift() ?? [waitMs, owned];
      await new Promise<void>((resolve) => world.platform.timers.after(delayMs, resolve));
      if (token === undefined) throw new LogError('CONSUMER_FENCED');
      owned = token;
      return { token };
    };
    return {
      platform: world.platform,
      settings: { clientId: undefined },
      requests: { run } as unknown as LockHost['requests'],
      locks: new Set(),
    };
  }

  test.each([
    ['is renewed at once when getting it took most of the session', [[850, 3]], 3],
    ['is confirmed first when getting it took longer than the session', [[5_000, 3]], 3],
    [
      'is waited for again when another process got it meanwhile',
      [
        [5_000, 3],
        [0, undefined],
        [0, 7],
      ],
      7,
    ],
  ] as [string, [number, number | undefined][], number][])('%s', async (_, answers, token) => {
    const world = new World();
    const lock = await world.run(acquireLock(hostOf(world, answers), 'nightly', { sessionMs: 1_000 }));
    await world.advance(10_000);
    expect([lock.token, lock.signal.aborted]).toEqual([token, false]);
  });

  test('is lost when no answer arrives', async () => {
    const world = new World();
    const lock = await world.run(
      acquireLock(
        hostOf(world, [
          [10, 3],
          [60_000, 3],
        ]),
        'nightly',
        { sessionMs: 1_000 },
      ),
    );
    await world.advance(880);
    expect(lock.signal.aborted).toBe(false);
    await world.advance(20);
    expect(lock.signal.reason).toMatchObject({ code: 'CONSUMER_FENCED' });
  });
});
