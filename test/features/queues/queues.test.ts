/** Work queues through the operations of the broker, on simulated nodes. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { RangeReader } from '../../../src/features/queues/leader/dispatch/range-reader.ts';
import { QUEUE_OPEN_MAX, QUEUES_PER_TOPIC_MAX, WORKER_JOBS_MAX } from '../../../src/protocol/index.ts';
import { append, failure, THREE, valuesOn } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { A, acked, B, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

describe('a work queue', () => {
  test('gives each record to one worker, on whatever node it asks', async () => {
    const cluster = await withQueue(25);
    const first = await cluster.wait(take(cluster, A));
    const second = await cluster.wait(take(cluster, B, { on: 'n2' }));
    expect(first.values).toEqual(Array.from({ length: 10 }, (_, at) => `m${at}`));
    expect(second.values).toEqual(Array.from({ length: 10 }, (_, at) => `m${at + 10}`));
    const third = await cluster.wait(take(cluster, A, { settle: acked(first.taken) }));
    expect(third.values).toEqual(['m20', 'm21', 'm22', 'm23', 'm24']);
    const info = await cluster.wait(cluster.broker('n3').run('describeQueue', { topic: 'mails', queue: 'send' }));
    expect(info).toMatchObject({ workers: 2, partitions: [{ partition: 0, held: 15, waiting: 0, lag: 0 }] });
  });

  test('shows how much is open, and how old it is', { tags: 'slow' }, async () => {
    const cluster = await withQueue(25);
    await cluster.wait(take(cluster, A));
    await cluster.time.advance(3_000);
    const uses = await Promise.all(THREE.map((id) => cluster.node(id).broker!.features.queues.uses()));
    expect(uses.flat()).toMatchObject([{ topic: 'mails', queue: 'send', postponed: 10, waiting: 15 }]);
    expect(uses.flat()[0]!.oldestSeconds).toBeGreaterThanOrEqual(3);
  });

  test('reports records that a trim removed before they were settled', async () => {
    const cluster = await withQueue(25);
    const first = await cluster.wait(take(cluster, A));
    await cluster.wait(
      take(cluster, A, { settle: [{ ...first.taken[0]!, last: 3, how: 'ack' }], held: first.taken, max: 0 }),
    );
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 'mails', before: 15 }));
    await cluster.time.advance(1_000);
    const lines = THREE.flatMap((id) => cluster.node(id).lines).filter(({ message }) =>
      message.includes('were removed before'),
    );
    // Six in hand, and five that nobody had.
    expect(lines).toMatchObject([{ fields: { queue: 'send', records: 11 } }]);
    expect((await cluster.wait(take(cluster, B))).values[0]).toBe('m15');
  });

  test('waits for new records', { tags: 'slow' }, async () => {
    const cluster = await withQueue(0);
    const waiting = take(cluster, A, { waitMs: 1_000 });
    await cluster.time.advance(100);
    await cluster.wait(append(cluster, 'mails', ['new']));
    expect((await cluster.wait(waiting)).values).toEqual(['new']);
  });

  test('sends jobs again whose answer was lost', async () => {
    const cluster = await withQueue(3);
    const lost = await cluster.wait(take(cluster, A));
    const again = await cluster.wait(take(cluster, A));
    expect(again).toEqual(lost);
    expect((await cluster.wait(take(cluster, A, { held: again.taken }))).values).toEqual([]);
  });

  test('gives the jobs of a silent worker to another one, and refuses its late settlement', {
    tags: 'slow',
  }, async () => {
    const cluster = await withQueue(3);
    const first = await cluster.wait(take(cluster, A));
    const second = await cluster.wait(take(cluster, B, { waitMs: 5_000 }));
    expect([second.values, second.taken[0]!.deliveries]).toEqual([first.values, 2]);
    const late = await cluster.wait(take(cluster, A, { settle: acked(first.taken) }));
    expect(late.notHeld).toEqual([{ first: 0, last: 2, grant: first.taken[0]!.grant }]);
  });

  test('gives others also what was on its way to a worker that fell silent', async () => {
    const timing = { electionTicksMin: 400, electionTicksMax: 800, heartbeatTicks: 4 };
    const cluster = await withQueue(4, { holdMs: 1_000 }, { timing });
    const on = await leaderOf(cluster);
    const links = THREE.filter((id) => id !== on).flatMap((id) => [`${id}>${on}`, `${on}>${id}`]);
    const { taken: held } = await cluster.wait(take(cluster, A, { on, max: 1 }));
    for (const link of links) cluster.cut.add(link);
    const slow = take(cluster, A, { on, held, max: 1 });
    await cluster.time.advance(2_000);
    for (const link of links) cluster.cut.delete(link);
    await cluster.wait(slow);
    await cluster.time.advance(2_000);
    expect((await cluster.wait(take(cluster, B, { on, waitMs: 1_000 }))).values).toEqual(['m0', 'm1', 'm2', 'm3']);
  });

  test('tries again after the delay, and gives up after the last delivery', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 2, backoffMs: [500] });
    const first = await cluster.wait(take(cluster, A));
    const retried = first.taken.map((range) => ({ ...range, how: 'retry' }) as const);
    expect((await cluster.wait(take(cluster, A, { settle: retried }))).values).toEqual([]);
    const sinceMs = cluster.time.nowMs;
    const second = await cluster.wait(take(cluster, A, { waitMs: 1_500 }));
    expect(second.values).toEqual(['m0']);
    expect(cluster.time.nowMs - sinceMs).toBeGreaterThanOrEqual(450);
    await cluster.wait(take(cluster, A, { settle: second.taken.map((range) => ({ ...range, how: 'retry' })) }));
    await cluster.time.advance(1_000);
    expect(await valuesOn(cluster, 'n1', 'mails.dead')).toEqual(['0:m0']);
  });

  test('keeps its state when another node leads', async () => {
    const cluster = await withQueue(20);
    const first = await cluster.wait(take(cluster, A));
    await cluster.wait(
      take(cluster, A, {
        held: first.taken,
        settle: acked(first.taken).map((range) => ({ ...range, last: 4 })),
        max: 0,
      }),
    );
    const leader = await leaderOf(cluster);
    await cluster.crash(leader);
    const on = THREE.find((id) => id !== leader)!;
    const held = first.taken.map((range) => ({ ...range, first: 5 }));
    const next = await cluster.wait(take(cluster, A, { on, held, waitMs: 2_000 }));
    expect(next.values).toEqual(Array.from({ length: 10 }, (_, at) => `m${at + 10}`));
  });

  test('fails a whole request when its node is no longer the leader', async () => {
    const cluster = await withQueue(20);
    const { taken } = await cluster.wait(take(cluster, A));
    const on = await leaderOf(cluster);
    const others = THREE.filter((id) => id !== on);
    // The settlement and the new jobs are two entries, and neither is committed. An error of either that is not caught
    // would end the process.
    const request = take(cluster, A, { on, settle: acked(taken) });
    for (const other of others) cluster.disconnect(on, other);
    expect(await failure(cluster.wait(request))).toMatchObject({ code: 'NOT_LEADER' });
    for (const other of others) cluster.connect(on, other);
    const again = await cluster.wait(take(cluster, A, { on: others[0]!, settle: acked(taken) }));
    expect(again).toMatchObject({ notHeld: [], values: Array.from({ length: 10 }, (_, at) => `m${at + 10}`) });
  });

  test('does not confirm jobs on a deposed leader', async () => {
    const cluster = await withQueue(5);
    const { taken } = await cluster.wait(take(cluster, A));
    const on = await leaderOf(cluster);
    for (const other of THREE) if (other !== on) cluster.disconnect(on, other);
    const renewed = cluster.wait(take(cluster, A, { on, held: taken, max: 0 }));
    expect(await failure(renewed)).toMatchObject({ code: 'NOT_LEADER' });
  });

  test('gives jobs out again that a full leader could not give', async () => {
    const cluster = await withQueue(5, {}, { uncommittedBytesMax: 2_000 });
    // The others may hold an election in the meantime, by the phase of their timers.
    for (let isLeading = false; !isLeading;) {
      const on = await leaderOf(cluster);
      const others = THREE.filter((id) => id !== on);
      for (const other of others) cluster.disconnect(on, other);
      const appended = append(cluster, 'mails', ['x'.repeat(3_000)], { on }).then(
        () => true,
        () => false,
      );
      await cluster.time.advance(1);
      expect(await failure(cluster.wait(take(cluster, A, { on })))).toMatchObject({ code: 'NOT_LEADER' });
      for (const other of others) cluster.connect(on, other);
      isLeading = (await cluster.wait(appended)) && (await leaderOf(cluster)) === on;
    }
    const { values } = await cluster.wait(take(cluster, A, { on: await leaderOf(cluster) }));
    expect(values.slice(0, 5)).toEqual(['m0', 'm1', 'm2', 'm3', 'm4']);
  });

  test("honors a worker's full lease, whenever the worker last renewed it", {
    tags: 'slow',
  }, async () => {
    const cluster = await withQueue(1);
    for (const phaseMs of [0, 60, 120, 180, 240]) {
      await cluster.time.advance(phaseMs);
      const { taken } = await cluster.wait(take(cluster, A, { waitMs: 5_000 }));
      const sinceMs = cluster.time.nowMs;
      await cluster.time.advance(1_000);
      const other = await cluster.wait(take(cluster, B, { waitMs: 5_000 }));
      expect(other.values).toEqual(['m0']);
      expect(cluster.time.nowMs - sinceMs).toBeGreaterThanOrEqual(2_000);
      expect(taken).toHaveLength(1);
      const returned = other.taken.map((range) => ({ ...range, how: 'return' }) as const);
      await cluster.wait(take(cluster, B, { settle: returned, max: 0 }));
    }
  });

  test('sends a worker no job again that it is about to lose', { tags: 'slow' }, async () => {
    const cluster = await withQueue(1, { maxDeliveries: 1_000 });
    const on = await leaderOf(cluster);
    for (let earlyMs = 0; earlyMs < 10; earlyMs += 1) {
      await cluster.wait(take(cluster, A, { on }));
      await cluster.wait(take(cluster, B, { on, waitMs: 5_000 }));
      const lostMs = cluster.time.nowMs;
      await cluster.wait(take(cluster, B, { on, isLeaving: true }));
      await cluster.wait(take(cluster, A, { on }));
      // About when the leader notices the silence of this worker.
      await cluster.time.advance(lostMs + 2_250 - earlyMs - cluster.time.nowMs);
      const sinceMs = cluster.time.nowMs;
      const late = take(cluster, A, { on });
      await cluster.wait(take(cluster, B, { on, waitMs: 5_000 }));
      if ((await late).values.length > 0) expect(cluster.time.nowMs - sinceMs).toBeGreaterThanOrEqual(2_000);
      await cluster.wait(take(cluster, B, { on, isLeaving: true }));
    }
  });

  test('starts from scratch when it is deleted and recreated from the earliest record', async () => {
    const cluster = await withQueue(3);
    const { taken } = await cluster.wait(take(cluster, A));
    await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('deleteQueue', { topic: 'mails', queue: 'send' }));
    await cluster.wait(broker.run('createQueue', { topic: 'mails', from: 'earliest', queue: 'send' }));
    expect((await cluster.wait(take(cluster, A, { waitMs: 5_000 }))).values).toEqual(['m0', 'm1', 'm2']);
  });

  test('ends the wait of a worker when its next request arrives', async () => {
    const cluster = await withQueue(0);
    const waiting = take(cluster, A, { waitMs: 5_000 });
    await cluster.time.advance(100);
    const sinceMs = cluster.time.nowMs;
    await cluster.wait(take(cluster, A, { max: 0 }));
    expect((await cluster.wait(waiting)).taken).toEqual([]);
    expect(cluster.time.nowMs - sinceMs).toBeLessThan(1_000);
  });

  test('gives a record that ends its workers out alone: the others are settled', { tags: 'slow' }, async () => {
    const cluster = await withQueue(5, { holdMs: 1_000, maxDeliveries: 4 });
    const isDone = async (): Promise<boolean> => {
      const info = await cluster.wait(cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: 'send' }));
      return info.partitions.every(({ held, waiting, leaving, lag }) => held + waiting + leaving + lag === 0);
    };
    for (let number = 1; !(await isDone()) && number < 50; number += 1) {
      const worker = number.toString(16).padStart(32, '0');
      const { values, taken } = await cluster.wait(take(cluster, worker, { waitMs: 200 }));
      if (!values.includes('m0')) await cluster.wait(take(cluster, worker, { settle: acked(taken), max: 0 }));
    }
    expect(await valuesOn(cluster, 'n1', 'mails.dead')).toEqual(['0:m0']);
  });

  test('gives a worker one suspected poison job at a time, and the next after a lease period', async () => {
    const cluster = await withQueue(3, { holdMs: 1_000 });
    for (const lost of ['1', '2']) {
      expect((await cluster.wait(take(cluster, lost.repeat(32)))).values).toEqual(['m0', 'm1', 'm2']);
      await cluster.time.advance(1_500);
    }
    await cluster.wait(append(cluster, 'mails', ['m3']));
    const first = await cluster.wait(take(cluster, A));
    expect(first.values).toEqual(['m0', 'm3']);
    const early = await cluster.wait(take(cluster, A, { held: first.taken, waitMs: 500 }));
    expect(early.values).toEqual([]);
    const second = await cluster.wait(take(cluster, A, { held: first.taken, waitMs: 900 }));
    expect(second.values).toEqual(['m1']);
    expect((await cluster.wait(take(cluster, B))).values).toEqual(['m2']);
  });

  test('lets a worker wait whose own jobs cannot be read', async () => {
    const cluster = await withQueue(1);
    await cluster.wait(take(cluster, A));
    const unreadable = vi
      .spyOn(RangeReader.prototype, 'read')
      .mockResolvedValue({ batches: [], ranges: [], isFull: false, erased: [], unavailable: [], gaps: [] });
    try {
      const sentMs = cluster.time.nowMs;
      expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).taken).toEqual([]);
      expect(cluster.time.nowMs - sentMs).toBeGreaterThanOrEqual(500);
    } finally {
      unreadable.mockRestore();
    }
  });

  test('names the limit when a topic has too many queues', { tags: 'slow' }, async () => {
    const cluster = await withQueue(0);
    const create = (queue: string) => cluster.broker('n1').run('createQueue', { topic: 'mails', queue });
    for (let made = 1; made < QUEUES_PER_TOPIC_MAX; made += 1) await cluster.wait(create(`queue-${made}`));
    const what = `Topic "mails" has ${QUEUES_PER_TOPIC_MAX} queues, and no more are allowed: delete one that is not used.`;
    expect(await cluster.wait(failure(create('more')))).toMatchObject({ code: 'INVALID', message: what });
  });

  test('postpones a job for as long as it is to', async () => {
    const cluster = await withQueue(1);
    const { taken } = await cluster.wait(take(cluster, A));
    const settle = taken.map((range) => ({ ...range, how: 'retry', delayMs: Number.MAX_SAFE_INTEGER }) as const);
    expect((await cluster.wait(take(cluster, A, { settle, max: 0 }))).notHeld).toEqual([]);
    expect((await cluster.wait(take(cluster, A, { waitMs: 1_000 }))).values).toEqual([]);
  });

  test('gives out only what is open when that is too much, and says so', { tags: 'slow' }, async () => {
    const cluster = await withQueue(QUEUE_OPEN_MAX + 10, { holdMs: 60_000 });
    const blocked = async () => {
      const { partitions } = await cluster.wait(
        cluster.broker('n1').run('describeQueue', { topic: 'mails', queue: 'send' }),
      );
      return [partitions[0]!.blocked !== undefined, partitions[0]!.held, partitions[0]!.lag];
    };
    for (let open = 0; open < QUEUE_OPEN_MAX; open += WORKER_JOBS_MAX) {
      await cluster.wait(take(cluster, `${open}`.padStart(32, '0'), { max: WORKER_JOBS_MAX }));
    }
    expect((await cluster.wait(take(cluster, A))).values).toEqual([]);
    expect(await blocked()).toEqual([true, QUEUE_OPEN_MAX, 10]);
    const waiting = cluster.broker('n1').run('listJobs', { topic: 'mails', queue: 'send', state: 'waiting' });
    expect((await cluster.wait(waiting)).jobs[0]!.blockedBy).toBe('open-limit');
    await cluster.wait(take(cluster, '0'.repeat(32), { isLeaving: true }));
    const again = await cluster.wait(take(cluster, A, { max: 20 }));
    expect(again.values).toHaveLength(20);
    await cluster.wait(take(cluster, A, { settle: acked(again.taken), max: 0 }));
    expect(await blocked()).toEqual([false, QUEUE_OPEN_MAX - WORKER_JOBS_MAX, 10]);
  });

  test('gives such a record to a busy worker, even when another one leaves', async () => {
    const cluster = await withQueue(40, { holdMs: 1_000 });
    const one = { max: 1 };
    await cluster.wait(take(cluster, '1'.repeat(32), one));
    await cluster.time.advance(1_500);
    expect((await cluster.wait(take(cluster, '2'.repeat(32), one))).values).toEqual(['m0']);
    await cluster.time.advance(1_000);
    const [first, second] = await cluster.wait(Promise.all([take(cluster, A, one), take(cluster, B, one)]));
    await cluster.time.advance(500);
    await cluster.wait(take(cluster, A, { held: first.taken, ...one }));
    await cluster.wait(take(cluster, A, { isLeaving: true }));
    const seen: string[] = [];
    for (let { taken } = second; !seen.includes('m0') && seen.length < 20;) {
      const next = await cluster.wait(take(cluster, B, { settle: acked(taken), ...one }));
      taken = next.taken;
      seen.push(...next.values);
    }
    expect(seen).toContain('m0');
  });

  test('lets its node stop while a worker waits', async () => {
    const cluster = await withQueue(0);
    const on = await leaderOf(cluster);
    const waiting = cluster.wait(failure(take(cluster, A, { on, waitMs: 5_000 })));
    await cluster.time.advance(100);
    await cluster.stop(on);
    expect(await waiting).toMatchObject({ code: 'NOT_LEADER' });
  });

  test('returns what a worker did not begin when it leaves', async () => {
    const cluster = await withQueue(4);
    const first = await cluster.wait(take(cluster, A));
    await cluster.wait(take(cluster, A, { isLeaving: true, settle: [{ ...first.taken[0]!, last: 1, how: 'ack' }] }));
    const second = await cluster.wait(take(cluster, B));
    expect([second.values, second.taken[0]!.deliveries]).toEqual([['m2', 'm3'], 1]);
  });

  test('returns also what a worker gets while it leaves', async () => {
    const cluster = await withQueue(4);
    const late = take(cluster, A);
    await cluster.wait(take(cluster, A, { isLeaving: true }));
    expect((await cluster.wait(late)).values).toHaveLength(4);
    const second = await cluster.wait(take(cluster, B));
    expect([second.values.length, second.taken[0]!.deliveries]).toEqual([4, 1]);
  });

  test('gives to others what a worker gets by a request that arrives after its last one', async () => {
    const cluster = await withQueue(4);
    await cluster.wait(take(cluster, A, { max: 2 }));
    const leaving = take(cluster, A, { isLeaving: true });
    const late = take(cluster, A);
    await cluster.wait(leaving);
    expect((await cluster.wait(late)).values).toContain('m2');
    const first = await cluster.wait(take(cluster, B));
    const second = await cluster.wait(take(cluster, B, { held: first.taken, waitMs: 5_000 }));
    expect([...first.values, ...second.values].toSorted()).toEqual(['m0', 'm1', 'm2', 'm3']);
  });

  test('gives nothing to a request that its worker has followed by its last one', async () => {
    const cluster = await withQueue(0);
    const abandoned = take(cluster, A, { waitMs: 10_000 });
    await cluster.wait(take(cluster, A, { isLeaving: true }));
    await cluster.wait(append(cluster, 'mails', ['new']));
    expect((await cluster.wait(take(cluster, B, { waitMs: 1_000 }))).values).toEqual(['new']);
    expect((await cluster.wait(abandoned)).values).toEqual([]);
  });

  test('has a topic for dead letters: its own, another one, or none', async () => {
    const cluster = await withQueue(0);
    const broker = cluster.broker('n1');
    const create = (topic: string, queue: string, deadLetters?: string | false) =>
      cluster.wait(broker.run('createQueue', { topic, queue, deadLetters }));
    await create('mails', 'other', 'lost');
    await create('mails', 'none', false);
    expect((await create('mails.dead', 'again')).deadLetters).toBe('mails.dead.dead');
    const { topics } = await cluster.wait(broker.run('listTopics', {}));
    expect(topics.map(({ name, partitions }) => [name, partitions.length])).toEqual([
      ['mails', 1],
      ['mails.dead', 1],
      ['lost', 1],
      ['mails.dead.dead', 1],
    ]);
    const { queues } = await cluster.wait(broker.run('listQueues', { topic: 'mails' }));
    expect(queues.map(({ deadLetters }) => deadLetters)).toEqual(['mails.dead', 'lost', false]);
  });

  test('refuses dead letters that would come back, or could not stay', async () => {
    const cluster = await withQueue(0);
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createQueue', { topic: 'mails.dead', queue: 'again' }));
    await cluster.wait(broker.run('createTopic', { name: 'table', compaction: { tombstoneRetentionMs: 1 } }));
    const refused = async (topic: string, deadLetters: unknown) => {
      const fields = { topic, queue: 'new', deadLetters } as Record<string, unknown>;
      const { code, message } = await cluster.wait(failure(broker.run('createQueue' as string, fields)));
      return `${code} ${message}`;
    };
    const back = 'INVALID Dead letters of topic "mails.dead.dead" would come back to it from topic "mails".';
    expect(await refused('mails.dead.dead', 'mails')).toBe(back);
    expect(await refused('mails', 'mails')).toContain('INVALID Dead letters of topic "mails" would come back');
    expect(await refused('mails', 'table')).toContain('INVALID Topic "table" is compacted');
    expect(await refused('mails', '.coordinator')).toContain('INVALID A topic name must not begin with a dot');
    expect(await refused('mails', true)).toContain('INVALID deadLetters must be the name of a topic, or false');
    expect((await cluster.wait(broker.run('listQueues', { topic: 'mails' }))).queues).toHaveLength(1);
  });

  test('refuses what does not fit', async () => {
    const cluster = await withQueue(0);
    const broker = cluster.broker('n1');
    const run = (name: string, fields: object) =>
      cluster.wait(failure(broker.run(name, fields as Record<string, unknown>)));
    expect(await run('createQueue', { topic: 'mails', queue: 'send', holdMs: 9_000 })).toMatchObject({
      code: 'QUEUE_EXISTS',
    });
    expect(await run('createQueue', { topic: 'mails', queue: 'a b' })).toMatchObject({ code: 'INVALID' });
    // A worker could keep no job, and timers cannot be set for a month.
    for (const holdMs of [0, 999, 2 ** 32]) {
      expect(await run('createQueue', { topic: 'mails', queue: 'hold', holdMs })).toMatchObject({ code: 'INVALID' });
    }
    for (const byKey of [{ order: 'log' }, { share: 'all' }]) {
      expect(await run('createQueue', { topic: 'mails', queue: 'keys', ...byKey })).toMatchObject({ code: 'INVALID' });
    }
    const restored = { topic: 'mails', queue: 'restored', firstOffsets: [1, 2] };
    expect(await run('createQueue', restored)).toMatchObject({ code: 'INVALID' });
    expect(await run('describeQueue', { topic: 'mails', queue: 'none' })).toMatchObject({ code: 'QUEUE_NOT_FOUND' });
    const tooMany = { first: 0, last: 2 ** 40, grant: 1 };
    expect(await cluster.wait(failure(take(cluster, A, { held: [{ ...tooMany, deliveries: 1 }] })))).toMatchObject({
      code: 'INVALID',
    });
    expect(await cluster.wait(failure(take(cluster, A, { settle: [{ ...tooMany, how: 'ack' }] })))).toMatchObject({
      code: 'INVALID',
    });
    await cluster.wait(broker.run('deleteQueue', { topic: 'mails', queue: 'send' }));
    expect(await cluster.wait(failure(take(cluster, A)))).toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  });
});
