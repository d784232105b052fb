/** Prefetching by round trip, over a network with a delay. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Job, json, type QueueOptions } from '../../../src/client/index.ts';
import { RoundTrip } from '../../../src/client/leases/round-trip.ts';
import { leadMsOf } from '../../../src/client/queue/lead-time.ts';
import { Pace } from '../../../src/client/queue/pace.ts';
import { eventually } from '../../support/eventually.ts';
import { distantClient, listeningBroker } from '../support/distant.ts';

const ROUND_TRIP_MS = 46;
const QUIET = { onFailed: () => undefined };
const never = (): Promise<never> => new Promise(() => undefined);

async function scene(jobs: number, options: QueueOptions = {}) {
  const broker = await listeningBroker();
  const near = await broker.client().queue<number>('mails', { backoffMs: [0], ...options });
  for (let first = 0; first < jobs; first += 100) {
    await near.enqueue(Array.from({ length: Math.min(100, jobs - first) }, (_, at) => ({ value: first + at })));
  }
  const distant = (roundTripMs = ROUND_TRIP_MS, codec = json<number>()) => {
    const { client, ...network } = distantClient(broker, roundTripMs);
    return { ...network, queue: client.topic('mails', codec).queue('mails') };
  };
  const leased = async (): Promise<number> => (await near.counts()).running;
  return { near, distant, leased };
}

/** Handlers that take 10 to 30 ms. */
function handlers() {
  const started: Job<number, unknown>[] = [];
  let busyMs = 0;
  const handle = async (job: Job<number, unknown>): Promise<void> => {
    started.push(job);
    const ms = 10 + Math.floor(21 * Math.random());
    await sleep(ms);
    busyMs += ms;
  };
  const reach = (count: number) => eventually(() => started.length >= count, { what: `${count} started jobs` });
  /** The share of the next second in which the handlers are busy. */
  const busyShare = async (count: number): Promise<number> => {
    const beforeMs = busyMs;
    await sleep(1_000);
    return (busyMs - beforeMs) / 1_000 / count;
  };
  return { started, handle, reach, busyShare };
}

describe('a distant worker', () => {
  test.each([1, 6])('keeps its handlers busy on %i partitions, and returns no job', async (partitions) => {
    const { distant } = await scene(1_500, { partitions });
    const { handle, reach, busyShare } = handlers();
    const { queue, sent } = distant();
    queue.work(handle);
    await reach(100);
    const from = sent.length;
    expect(await busyShare(10)).toBeGreaterThan(0.95);
    expect(JSON.stringify(sent.slice(from))).not.toContain('"return"');
  });

  test('keeps a loop busy, within inHand', async () => {
    const { distant, leased } = await scene(200);
    const { handle, reach, busyShare } = handlers();
    const stop = new AbortController();
    const loop = (async () => {
      for await (const job of distant().queue.jobs({ signal: stop.signal })) {
        await handle(job);
        void job.ack();
      }
    })();
    await reach(10);
    expect(await busyShare(1)).toBeGreaterThan(0.9);
    expect(await leased()).toBeLessThanOrEqual(10);
    stop.abort();
    await loop;
  });

  test('stays busy while jobs are retried, and retries them before the backlog ends', async () => {
    const { distant } = await scene(1_000);
    const { started, handle, reach, busyShare } = handlers();
    distant().queue.work(async (job) => {
      await handle(job);
      if (job.value % 10 === 0 && job.deliveries === 1) throw new Error('busy');
    }, QUIET);
    await reach(100);
    expect(await busyShare(10)).toBeGreaterThan(0.95);
    expect(started.filter(({ value, deliveries }) => value < 300 && deliveries === 2)).toHaveLength(30);
  });

  test.each([1, 3])('frees a handler for a last delivery, on %i partitions', async (partitions) => {
    const { distant } = await scene(1_500, { partitions, maxDeliveries: 2, maxCrashes: null });
    const { started, handle, reach, busyShare } = handlers();
    distant().queue.work(async (job) => {
      const isFailing = started.length === 150;
      await handle(job);
      if (isFailing) throw new Error('busy');
    }, QUIET);
    await reach(400);
    expect(started.filter(({ deliveries }) => deliveries === 2)).toHaveLength(1);
    expect(await busyShare(10)).toBeGreaterThan(0.95);
  });

  test('frees a handler for a new job that has only one delivery', async () => {
    const { near, distant } = await scene(0, { partitions: 3, maxCrashes: null });
    await near.enqueue(
      Array.from({ length: 900 }, (_, value) => ({
        value,
        key: `${value}`,
        ...(value === 200 && { maxDeliveries: 1 }),
      })),
    );
    const { started, handle, reach } = handlers();
    distant().queue.work(handle);
    await reach(450);
    expect(started.map(({ value }) => value)).toContain(200);
  });

  test('shares a backlog evenly with a worker nearby', async () => {
    const { near, distant } = await scene(0);
    const [far, close] = [handlers(), handlers()];
    distant().queue.work(far.handle);
    near.work(close.handle);
    await sleep(500);
    await near.enqueue(Array.from({ length: 1_000 }, (_, value) => ({ value })));
    await eventually(() => far.started.length + close.started.length === 1_000, { what: 'all jobs' });
    expect(far.started.length).toBeGreaterThan(400);
    expect(close.started.length).toBeGreaterThan(400);
  });

  test('leaves an idle worker its share of a burst', async () => {
    const { near, distant } = await scene(200);
    const [first, second] = [handlers(), handlers()];
    distant().queue.work(first.handle);
    await first.reach(200);
    distant().queue.work(second.handle);
    await sleep(1_000);
    await near.enqueue(Array.from({ length: 20 }, (_, value) => ({ value })));
    await sleep(500);
    expect([first.started.length - 200, second.started.length]).toEqual([10, 10]);
  });

  test.each([2, ROUND_TRIP_MS, 150, 300])('returns jobs in time if its handlers hang, %i ms away', async (ms) => {
    const { distant, leased } = await scene(800);
    const { started, handle } = handlers();
    const { queue, sent } = distant(ms);
    queue.work((job) => (started.length < 150 ? handle(job) : never()));
    await sleep(4_000);
    expect(await leased()).toBe(10);
    const takes = sent.flatMap(({ message, timeMs }) =>
      message.kind === 'request' && message.body.kind === 'take' ? { ...message.body, timeMs } : [],
    );
    // The first request that names a job follows its arrival at once.
    const waitsMs = takes.flatMap(({ settle, timeMs }) =>
      settle
        .filter(({ how }) => how === 'return')
        .map(({ first: offset, grant }) => {
          const lists = ({ held, settle }: (typeof takes)[number]): boolean =>
            [...held, ...settle].some((each) => each.grant === grant && each.first <= offset && offset <= each.last);
          const asked = takes.findLast((take) => take.recordsMax > 0 && take.timeMs + ms <= takes.find(lists)!.timeMs);
          return timeMs - (asked!.timeMs + ms);
        }),
    );
    expect(waitsMs.length).toBeGreaterThan(0);
    // A round trip includes the node's time, and a timer fires at the next whole millisecond.
    expect(Math.max(...waitsMs)).toBeLessThanOrEqual(Math.min(500, 50 + 3 * ms) + 5);
  });

  test('returns jobs in time after an asynchronous conversion', async () => {
    const { distant } = await scene(100);
    const { queue, sent } = distant(2, { ...json<number>(), convertValue: (value) => sleep(5, value) });
    let hungMs = 0;
    // The first job shows that the handler is fast, so the second one comes with prefetched jobs.
    const handle = async ({ value }: Job<number, unknown>): Promise<void> => {
      if (value === 0) return;
      hungMs = performance.now();
      await never();
    };
    queue.work(handle, { concurrency: 1 });
    await sleep(1_000);
    const returned = sent.find(({ message }) => JSON.stringify(message).includes('"return"'));
    expect(returned!.timeMs - hungMs).toBeLessThanOrEqual(50 + 3 * 2 + 5);
  });

  test.each([ROUND_TRIP_MS, 150])('costs its unstarted jobs no delivery if it dies, %i ms away', async (ms) => {
    const { near, distant, leased } = await scene(600, { holdMs: 1_000, maxDeliveries: 2 });
    const [dying, next] = [handlers(), handlers()];
    const { queue, vanish } = distant(ms);
    queue.work(dying.handle);
    await dying.reach(250);
    expect(await leased()).toBeGreaterThan(40);
    const begun = new Set(dying.started.map(({ value }) => value));
    vanish();
    near.work(next.handle, { concurrency: 50 });
    await eventually(async () => (await near.counts()).completed === 600, { what: 'all jobs' });
    expect(next.started.filter(({ value, deliveries }) => !begun.has(value) && deliveries > 1)).toEqual([]);
  });

  test.each([
    // These become dead letters: the jobs that ran, and during the first 50 ms those for the next 10 ms.
    { ms: ROUND_TRIP_MS, diesAfterMs: ROUND_TRIP_MS, lost: 15 },
    { ms: 150, diesAfterMs: 300, lost: 10 },
  ])('soon returns what several long polls bring for the same handlers: %j', async ({ ms, diesAfterMs, lost }) => {
    const { near, distant, leased } = await scene(0, { partitions: 6, maxDeliveries: 1, maxCrashes: null });
    const burst = (length: number) => near.enqueue(Array.from({ length }, (_, value) => ({ value, key: `${value}` })));
    const { queue, vanish } = distant(ms);
    let started = 0;
    queue.work((): Promise<void> => {
      started += 1;
      if (started === 61) setTimeout(vanish, diesAfterMs);
      return started <= 60 ? sleep(20) : never();
    });
    await burst(60);
    await sleep(8_000);
    await burst(120);
    await sleep(1_000);
    expect(started).toBe(70);
    expect(await leased()).toBeLessThanOrEqual(lost);
  });

  test('that a job keeps killing takes no other job to the dead letters', async () => {
    const { near, distant } = await scene(400, { holdMs: 1_000, maxCrashes: 2 });
    let crashes = 0;
    const start = (): void => {
      const { queue, vanish } = distant();
      queue.work(async ({ value }) => {
        if (value !== 150) return await sleep(20);
        crashes += 1;
        vanish();
        start();
      }, QUIET);
    };
    start();
    await eventually(async () => (await near.counts()).completed === 399, {
      what: 'the other jobs',
      timeoutMs: 30_000,
    });
    await eventually(async () => (await near.counts()).dead === 1, { what: 'the dead job', timeoutMs: 30_000 });
    // Its budget allows three starts, and the one that was prefetched is not counted.
    expect(crashes).toBe(4);
  });

  test.each([{ maxDeliveries: 1 }, { concurrency: 100 }])('prefetches nothing from a queue with %j', async (limit) => {
    const { near, distant, leased } = await scene(200, limit);
    await near.set({ maxCrashes: null });
    const { started, handle } = handlers();
    const { queue, sent } = distant();
    queue.work((job) => (started.length < 100 ? handle(job) : never()));
    await sleep(2_000);
    expect(await leased()).toBe(10);
    expect(JSON.stringify(sent)).not.toContain('"return"');
  });

  test.each([{ ratePerSecond: 5_000 }, { ratePerKey: 5_000 }])('requests little ahead with %j', async (rate) => {
    const { distant } = await scene(200, rate);
    const { handle, reach } = handlers();
    const { queue, sent } = distant();
    queue.work(handle);
    await reach(100);
    const ahead = sent.map(
      ({ message }) => (message.kind === 'request' && message.body.kind === 'take' && message.body.ahead) || 0,
    );
    expect(Math.max(...ahead)).toBeLessThanOrEqual(10);
  });

  test('starts an urgent job before all that had not been sent', async () => {
    const { near, distant } = await scene(600);
    await near.enqueue({ value: -2, priority: 1 });
    const { started, handle, reach } = handlers();
    distant().queue.work(handle);
    await reach(200);
    await near.enqueue({ value: -1, priority: 1 });
    const { waiting } = await near.counts();
    await reach(400);
    expect(started.findIndex(({ value }) => value === -1)).toBeGreaterThanOrEqual(200);
    expect(started.findIndex(({ value }) => value === -1)).toBeLessThanOrEqual(602 - waiting);
  });

  test('returns its jobs uncounted when it pauses or shrinks', async () => {
    const { near, distant, leased } = await scene(500);
    const { started, handle, reach } = handlers();
    const worker = distant().queue.work(handle);
    await reach(100);
    await worker.pause();
    const count = started.length;
    await sleep(3 * ROUND_TRIP_MS);
    expect([started.length, await leased()]).toEqual([count, 0]);
    worker.resume();
    await reach(count + 100);
    worker.setConcurrency(1);
    await sleep(50 + 4 * ROUND_TRIP_MS);
    expect(await leased()).toBeLessThan(15);
    worker.setConcurrency(10);
    await eventually(async () => (await near.counts()).completed === 500, { what: 'all jobs' });
    expect(started.map(({ deliveries }) => deliveries)).toEqual(Array(500).fill(1));
  });
});

test('the lead time is two round trips, and shrinks where a job could not be returned within 500 ms', () => {
  expect([0, 46, 150, 300, 450, 5_000].map(leadMsOf)).toEqual([0, 92, 300, 150, 0, 0]);
});

test('one slow request does not change the round trip', () => {
  const roundTrip = new RoundTrip();
  for (const ms of [40, 5_000]) roundTrip.add(ms);
  expect(roundTrip.ms).toBe(40);
  for (const ms of [90, 90, 90]) roundTrip.add(ms);
  expect(roundTrip.ms).toBe(90);
});

test('handlers that never overlap count as one', () => {
  const pace = new Pace();
  pace.began(1);
  pace.ended(20);
  expect(pace.ahead(10, 10, 200)).toBe(10);
  pace.began(10);
  expect([200, 400].map((leadMs) => pace.ahead(10, 10, leadMs))).toEqual([100, 100]);
});
