/** The leader's side of the coordinator: sessions, waiting requests, assignments, limits. */
// @module-tag slow

import { afterEach, describe, expect, test, vi } from 'vitest';
import { Coordinator, encodeCommand, type PositionSave } from '../../../src/features/groups/machine/index.ts';
import type { SyncAnswer } from '../../../src/features/groups/requests.ts';
import { COORDINATOR_LIMITS, fullestFraction } from '../../../src/features/groups/space.ts';
import { COORDINATOR_NOTE_BYTES_MAX, COORDINATOR_ROWS_MAX, GROUP_CONSUMERS_MAX } from '../../../src/protocol/index.ts';
import { failure } from '../../broker/support/clients.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';
import { Led, type LedOptions, TOPIC } from './support/led.ts';

const leaders: Led[] = [];

function led(options?: LedOptions): Led {
  const made = new Led(options);
  leaders.push(made);
  return made;
}

afterEach(() => {
  for (const { leader } of leaders.splice(0)) leader.end();
});

const partitions = ({ rows }: SyncAnswer): number[] => rows.map(({ partition }) => partition).sort();
const leaving = ({ rows }: SyncAnswer) => rows.filter(({ isLeaving }) => isLeaving);

function save(rows: readonly Partial<PositionSave>[], consumer = '', group = 'g') {
  const row = { topicId: TOPIC, partition: 0, next: 1, term: 0, note: '', grant: 0, ifWas: undefined };
  return { kind: 'save', group, consumer, rows: rows.map((fields) => ({ ...row, ...fields })) } as const;
}

describe('partitions that are added', () => {
  const ALIVE = { sessionMs: 120_000 };

  /** A consumer that has handled half of the first partition when there are three. */
  async function grown(): Promise<{ readonly one: Led; readonly handle: (next: number) => Promise<unknown> }> {
    const one = led({ partitions: 1 });
    const { rows } = await one.joined('a', ALIVE);
    const handle = (next: number) => one.wait(one.ask(save([{ next, grant: rows[0]!.grant }], 'a')));
    await handle(5);
    one.topics.tails = [10, 0, 0];
    one.topics.set(TOPIC, 3);
    return { one, handle };
  }
  const owned = async (one: Led): Promise<number[]> => partitions(await one.wait(one.sync('a', ALIVE)));

  test('begin when the group has handled what the earlier ones had at their first record', async () => {
    const { one, handle } = await grown();
    await one.time.advance(5_000);
    one.topics.tails = [12, 0, 1];
    await one.time.advance(5_000);
    one.topics.tails = [20, 0, 1];
    await handle(11);
    await one.time.advance(5_000);
    expect(await owned(one)).toEqual([0]);
    await handle(12);
    await one.time.advance(1_000);
    expect(await owned(one)).toEqual([0, 1, 2]);
  });

  test('begin without records once all producers know them', async () => {
    const { one, handle } = await grown();
    await handle(10);
    await one.time.advance(55_000);
    expect(await owned(one)).toEqual([0]);
    await one.time.advance(10_000);
    expect(await owned(one)).toEqual([0, 1, 2]);
  });

  test('do not hold back an earlier partition whose consumer left without saving a position', async () => {
    const one = led({ partitions: 2 });
    await one.joined('a', ALIVE);
    const { rows } = await one.wait(one.sync('a', ALIVE));
    await one.joined('b', { sessionMs: 3_000 });
    await one.wait(one.sync('a', { ...ALIVE, released: [rows[1]!] }));
    expect(await owned(one)).toEqual([0]);
    one.topics.tails = [0, 5, 0];
    one.topics.set(TOPIC, 3);
    await one.time.advance(5_000);
    expect(await owned(one)).toEqual([0, 1]);
  });

  test('do not include a partition that was assigned only once, to a consumer that left', async () => {
    const one = led({ partitions: 2 });
    await Promise.all([one.joined('a', ALIVE), one.joined('b', { sessionMs: 3_000 })]);
    expect(await owned(one)).toEqual([0]);
    one.topics.tails = [5, 5];
    await one.time.advance(5_000);
    expect(await owned(one)).toEqual([0, 1]);
  });

  test('wait with another leader too, and while one of the earlier ones does not answer', async () => {
    const { one, handle } = await grown();
    one.topics.tails = [undefined, 1, 0];
    await one.time.advance(5_000);
    await handle(11);
    const next = led({ machine: one.machine, partitions: 3 });
    next.topics.tails = [undefined, 1, 0];
    await next.time.advance(5_000);
    expect(await owned(next)).toEqual([0]);
    next.topics.tails = [11, 1, 0];
    await next.time.advance(3_000);
    expect(await owned(next)).toEqual([0, 1, 2]);
  });

  test('begin at once where nothing was appended', async () => {
    const one = led({ partitions: 1 });
    await one.joined('a', ALIVE);
    one.topics.tails = [0, 0];
    one.topics.set(TOPIC, 2);
    await one.time.advance(2_000);
    expect(await owned(one)).toEqual([0, 1]);
  });

  test('wait although a leader that is new or deposed reports an empty partition', async () => {
    const { one, handle } = await grown();
    const stale = vi.spyOn(one.topics, 'tailsOf').mockResolvedValue([0, 0, 0]);
    await one.time.advance(2_000);
    stale.mockRestore();
    // A producer appends two more records before it learns of the new partitions.
    one.topics.tails = [12, 0, 1];
    await handle(10);
    await one.time.advance(2_000);
    expect(await owned(one)).toEqual([0]);
    await handle(12);
    await one.time.advance(1_000);
    expect(await owned(one)).toEqual([0, 1, 2]);
  });

  test('are forgotten when their topic is deleted', async () => {
    const { one } = await grown();
    await one.time.advance(2_000);
    one.topics.tails = [undefined];
    one.topics.delete(TOPIC);
    await one.time.advance(2_000);
    const requests = [vi.spyOn(one.topics, 'tailsOf'), vi.spyOn(one.topics, 'confirmedTailOf')];
    await one.time.advance(2_000);
    for (const request of requests) expect(request).not.toHaveBeenCalled();
  });

  test('wait for a first position, and begin without one where the application keeps its own', async () => {
    const one = led({ partitions: 1 });
    await one.joined('a', ALIVE);
    one.topics.tails = [9, 1];
    one.topics.set(TOPIC, 2);
    await one.time.advance(55_000);
    expect(await owned(one)).toEqual([0]);
    await one.time.advance(10_000);
    expect(await owned(one)).toEqual([0, 1]);
  });
});

describe('a group that expires', () => {
  const set = (expiresAfterMs: number) => ({ kind: 'set', group: 'g', expiresAfterMs }) as const;

  test('is deleted when it had no consumer for so long, and nobody saved a position', async () => {
    const one = led();
    await one.wait(one.ask(save([{}])));
    await one.wait(one.ask(set(5_000)));
    const { rows } = await one.joined('a');
    await one.time.advance(20_000 / 2);
    await one.wait(one.ask(save([{ next: 2, grant: rows[0]!.grant }], 'a')));
    await one.wait(one.ask({ kind: 'remove', group: 'g', consumer: 'a' }));
    await one.time.advance(4_500);
    await one.wait(one.ask(save([{ next: 3 }])));
    await one.time.advance(4_500);
    expect(await one.wait(one.ask({ kind: 'describe', group: 'g' }))).toMatchObject({ expiresAfterMs: 5_000 });
    await one.time.advance(1_000);
    expect(one.machine.group('g')).toBeUndefined();
  });

  test('waits for its consumers after a stop of the whole cluster', async () => {
    const before = led();
    await before.wait(before.ask(save([{}])));
    await before.wait(before.ask(set(86_400_000)));
    const machine = new Coordinator();
    restoreMachine(machine, encodeMachine(before.machine));
    const after = led({ machine });
    after.life.skewMs = 3 * 86_400_000;
    await after.time.advance(60_000);
    expect(machine.group('g')).toBeDefined();
    await after.time.advance(3_600_000);
    expect(machine.group('g')).toBeUndefined();
  });

  test('stays when the setting is removed', async () => {
    const one = led();
    await one.wait(one.ask(save([{}])));
    await one.wait(one.ask(set(5_000)));
    await one.wait(one.ask(set(0)));
    await one.time.advance(10_000);
    expect(one.machine.group('g')).toBeDefined();
  });
});

describe('a session', () => {
  test('ends after its time without a request, and the others get the partitions', async () => {
    const one = led();
    const a = await one.joined('a', { sessionMs: 3_000 });
    expect(partitions(a)).toEqual([0, 1, 2, 3]);
    const b = await one.joined('b');
    const waiting = one.sync('b', { seen: b.seen, waitMs: 10_000 });
    await one.time.advance(2_500);
    expect(one.machine.group('g')!.consumers.has('a')).toBe(true);
    // What it was to get from the other one anyway comes first.
    const { seen, rows } = await one.wait(waiting, 1_000);
    expect(rows).toHaveLength(2);
    expect(partitions(await one.wait(one.sync('b', { seen, waitMs: 1_000 }), 500))).toEqual([0, 1, 2, 3]);
    expect(one.lines).toContainEqual({
      level: 'warn',
      message: 'consumers were silent for too long',
      fields: { consumerGroup: 'g', consumers: ['a'] },
    });
  });

  test('never ends early, whenever the last request comes', async () => {
    const one = led();
    await one.joined('a', { sessionMs: 1_000 });
    for (let late = 0; late < 250; late += 30) {
      await one.time.advance(30);
      await one.wait(one.sync('a', { sessionMs: 1_000 }));
      await one.time.advance(999);
      expect(one.machine.group('g')!.consumers.has('a')).toBe(true);
    }
  });

  test('does not end because the leader stalled', async () => {
    const one = led();
    const { seen } = await one.joined('a');
    one.life.heldUntilMs = one.time.nowMs + 60_000;
    await one.time.advance(60_300);
    expect(await one.wait(one.sync('a', { seen }))).toMatchObject({ seen });
  });

  test('is kept by saves too', async () => {
    const one = led();
    const { rows } = await one.joined('a', { sessionMs: 1_000 });
    for (let saves = 0; saves < 5; saves += 1) {
      await one.time.advance(900);
      await one.wait(one.ask(save([{ grant: rows[0]!.grant, next: saves }], 'a')));
    }
  });

  test('restarts after a leader change', async () => {
    const one = led();
    await one.joined('a', { sessionMs: 1_000 });
    await one.time.advance(900);
    one.leader.end();
    const next = led({ machine: one.machine });
    await next.time.advance(999);
    expect(next.machine.group('g')!.consumers.has('a')).toBe(true);
    await next.time.advance(600);
    expect(next.machine.group('g')?.consumers.has('a')).not.toBe(true);
  });

  test('is ended again when the log did not take it', async () => {
    const one = led();
    await one.joined('a', { sessionMs: 1_000 });
    one.refusal = { kind: 'full' };
    await one.time.advance(3_000);
    expect(one.machine.group('g')!.consumers.has('a')).toBe(true);
    one.refusal = undefined;
    await one.time.advance(300);
    expect(one.machine.group('g')).toBeUndefined();
  });
});

describe('a waiting request', () => {
  test('ends with the next one of the same consumer', async () => {
    const one = led();
    const { seen } = await one.joined('a');
    const first = one.sync('a', { seen, waitMs: 10_000 });
    await one.time.advance(100);
    const second = one.sync('a', { seen, waitMs: 10_000 });
    await one.wait(first, 20);
    await one.time.advance(5_000);
    await one.wait(one.sync('a', { seen }), 20);
    await one.wait(second, 20);
  });

  test('ends when its consumer is removed', async () => {
    const one = led();
    const { seen } = await one.joined('a');
    const waiting = failure(one.sync('a', { seen, waitMs: 10_000 }));
    await one.time.advance(10);
    await one.wait(one.ask({ kind: 'remove', group: 'g', consumer: 'a' }));
    expect(await one.wait(waiting, 20)).toMatchObject({ code: 'CONSUMER_FENCED', outcome: 'none' });
  });

  test('ends for few of many consumers in one tick', async () => {
    const one = led({ partitions: 200 });
    const add = one.time.add.bind(one.time);
    let [answers, most] = [0, 0];
    vi.spyOn(one.time, 'add').mockImplementation((delayMs, periodMs, act) =>
      add(delayMs, periodMs, () => {
        most = Math.max(most, answers);
        answers = 0;
        act();
      }),
    );
    const ids = Array.from({ length: 200 }, (_, at) => `c${at}`);
    const joined = await one.wait(Promise.all(ids.map((id) => one.sync(id, { waitMs: 5_000 }))));
    const waiting = ids.map(async (id, at) => {
      const answer = await one.sync(id, { seen: joined[at]!.seen, waitMs: 8_000 });
      answers += 1;
      return answer;
    });
    one.topics.set(TOPIC, 400);
    for (const { rows } of await one.wait(Promise.all(waiting))) expect(rows).toHaveLength(2);
    expect(most).toBeGreaterThan(1);
    expect(most).toBeLessThanOrEqual(20);
  });

  test('goes to the next leader when this one ends', async () => {
    const one = led();
    const { seen } = await one.joined('a');
    const waiting = Array.from({ length: 1_000 }, (_, at) => failure(one.sync(`b${at % 5}`, { group: `${at}` })));
    waiting.push(failure(one.sync('a', { seen, waitMs: 10_000 })));
    one.leader.end();
    for (const error of await one.wait(Promise.all(waiting), 20)) {
      expect(error).toMatchObject({ code: 'NOT_LEADER', outcome: 'none' });
    }
  });
});

describe('a request', () => {
  test('that arrives twice or late changes nothing more', async () => {
    const one = led({ partitions: 2 });
    const a = await one.joined('a');
    const twice = await one.wait(Promise.all([one.sync('b'), one.sync('b')]));
    expect(one.machine.group('g')!.consumers.size).toBe(2);
    await one.time.advance(500);
    const [released] = leaving(await one.wait(one.sync('a', { seen: a.seen })));
    const fields = { seen: a.seen, released: [released!] };
    await one.wait(Promise.all([one.sync('a', fields), one.sync('a', fields)]));
    const b = await one.wait(one.sync('b', { seen: twice[0].seen, waitMs: 1_000 }));
    expect(partitions(b)).toEqual([released!.partition]);
    const { entries } = one;
    await one.wait(one.sync('a', fields));
    await one.wait(one.ask({ kind: 'remove', group: 'g', consumer: 'never' }));
    expect(one.entries).toBe(entries);
  });

  test('is not answered by a former leader', async () => {
    const one = led();
    const { seen } = await one.joined('a');
    one.isReplaced = true;
    const requests = [
      one.sync('a', { seen }),
      // It would be fenced, if this state were the current one.
      one.sync('b', { seen: 7 }),
      one.ask({ kind: 'describe', group: 'unknown' }),
      one.ask({ kind: 'list' }),
    ];
    for (const error of await one.wait(Promise.all(requests.map(failure)))) {
      expect(error).toMatchObject({ code: 'NOT_LEADER', outcome: 'none' });
    }
  });

  test('that waits is confirmed by whatever a majority answered meanwhile', async () => {
    const one = led();
    const ids = Array.from({ length: 20 }, (_, at) => `c${at}`);
    const seen = new Map<string, number>();
    for (const id of ids) seen.set(id, (await one.joined(id, { group: id })).seen);
    one.rounds = 0;
    for (let turn = 0; turn < 10; turn += 1) {
      const polls = ids.map((id, at) => {
        return one.time.advance(at).then(() => one.sync(id, { group: id, seen: seen.get(id)!, waitMs: 3_000 }));
      });
      await one.wait(Promise.all(polls));
    }
    expect(one.rounds).toBeLessThanOrEqual(10);
  });

  test('that saves a hundred positions is one entry', async () => {
    const one = led({ partitions: 100 });
    const positions = Array.from({ length: 100 }, (_, partition) => ({ partition, next: 5 }));
    await one.wait(one.ask(save(positions)));
    expect([one.entries, one.machine.size.rows]).toEqual([1, 100]);
  });

  test('that may have had an effect is not sent again', async () => {
    const one = led();
    one.refusal = { kind: 'unknown' };
    expect(await one.wait(failure(one.ask(save([{}]))))).toMatchObject({ code: 'NOT_LEADER', outcome: 'unknown' });
  });
});

describe('an assignment', () => {
  test('takes partitions from a consumer that keeps them for longer than it may', async () => {
    const one = led({ partitions: 2 });
    const a = await one.joined('a', { revokeMs: 2_000 });
    const b = await one.joined('b');
    const keepA = async (): Promise<SyncAnswer> => one.wait(one.sync('a', { revokeMs: 2_000, seen: a.seen }));
    for (let waited = 0; waited < 2_000; waited += 500) {
      await one.time.advance(500);
      expect(partitions(await keepA())).toHaveLength(2);
    }
    expect(partitions(await one.wait(one.sync('b', { seen: b.seen, waitMs: 1_000 })))).toHaveLength(1);
    expect(partitions(await keepA())).toHaveLength(1);
    expect(one.lines.filter(({ level }) => level === 'warn')).toHaveLength(1);
  });

  test('is not final for a consumer whose request ends before it', async () => {
    const one = led();
    expect(await one.wait(one.sync('a', { waitMs: 0 }))).toMatchObject({ seen: 0, rows: [] });
    const { seen, rows } = await one.wait(one.sync('a', { waitMs: 1_000 }), 500);
    expect(seen).toBeGreaterThan(0);
    expect(rows).toHaveLength(4);
  });

  test('waits while the catalog does not know a topic yet', async () => {
    const one = led();
    const { seen } = await one.wait(one.sync('a', { topicIds: [TOPIC, 2] }));
    await one.time.advance(1_000);
    expect(partitions(await one.wait(one.sync('a', { topicIds: [TOPIC, 2], seen })))).toEqual([]);
    one.topics.set(2, 1);
    const answer = await one.wait(one.sync('a', { topicIds: [TOPIC, 2], seen, waitMs: 1_000 }));
    expect(partitions(answer)).toHaveLength(5);
  });

  test('follows topics that grow, or are deleted; their positions go with them', async () => {
    const one = led({ partitions: 1 });
    const { seen, rows } = await one.joined('a');
    await one.wait(one.ask(save([{ grant: rows[0]!.grant, next: 7 }], 'a')));
    one.topics.set(TOPIC, 2);
    const more = await one.wait(one.sync('a', { seen, waitMs: 1_000 }));
    expect(partitions(more)).toEqual([0, 1]);
    one.refusal = { kind: 'full' };
    one.topics.delete(TOPIC);
    await one.time.advance(1_000);
    one.refusal = undefined;
    expect(partitions(await one.wait(one.sync('a', { seen: more.seen, waitMs: 1_000 })))).toEqual([]);
    expect(one.machine.size.rows).toBe(1);
  });

  test('is made in a tick of its own, and again only when a topic of the group changes', async () => {
    const led = new Led();
    await led.joined('a');
    const { turns } = led;
    expect(turns).toBeGreaterThan(0);
    led.topics.set(TOPIC + 1, 100);
    await led.time.advance(1_000);
    expect(led.turns).toBe(turns);
    led.topics.set(TOPIC, 5);
    await led.time.advance(1_000);
    expect(led.turns).toBe(turns + 1);
  });

  test('is one for all that join at a time', async () => {
    const one = led({ partitions: 100 });
    const answers = await one.wait(Promise.all(Array.from({ length: 100 }, (_, at) => one.sync(`c${at}`))));
    const { entries } = one;
    await one.time.advance(1_000);
    expect(one.entries).toBe(entries + 1);
    const owned = await one.wait(Promise.all(answers.map(({ seen }, at) => one.sync(`c${at}`, { seen }))));
    expect(owned.every(({ rows }) => rows.length === 1)).toBe(true);
  });
});

describe('limits', () => {
  test(`a group has at most ${GROUP_CONSUMERS_MAX} consumers, and those may change`, async () => {
    const one = led();
    const join = (at: number, fields = {}) => one.sync(`c${at}`, { instance: `i${at}`, ...fields });
    const joining = Array.from({ length: GROUP_CONSUMERS_MAX + 1 }, (_, at) => join(at));
    const results = await one.wait(Promise.allSettled(joining));
    expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(GROUP_CONSUMERS_MAX);
    expect(results.at(-1)).toMatchObject({ reason: { code: 'INVALID', outcome: 'none' } });
    await one.wait(join(5, { topicIds: [TOPIC, 2] }));
    await one.wait(one.sync('restarted', { instance: 'i7' }));
    expect(one.machine.group('g')!.consumers.size).toBe(GROUP_CONSUMERS_MAX);
  });

  /** A coordinator with so many positions, in a group of their own. */
  const filled = (count: number, note = ''): Coordinator => {
    const machine = new Coordinator();
    const positions = Array.from({ length: count }, (_, partition) => ({ partition, note }));
    machine.apply(encodeCommand(save(positions, '', 'other')), { index: 1, appendTimeMs: 1 });
    return machine;
  };

  test('a full coordinator takes no new partitions, and continues with those that it has', async () => {
    const one = led({ machine: filled(COORDINATOR_ROWS_MAX - 6) });
    const { rows } = await one.joined('a');
    await one.wait(one.ask(save([{ grant: rows[0]!.grant }], 'a')));
    await one.wait(one.ask(save([{}], '', 'second')));
    const refused = [save([{ partition: 8 }, { partition: 9 }]), save([{}], '', 'third')];
    for (const request of refused) {
      expect(await one.wait(failure(one.ask(request)))).toMatchObject({ code: 'INVALID', outcome: 'none' });
    }
    expect(await one.wait(failure(one.sync('b', { group: 'new' })))).toMatchObject({ code: 'INVALID' });
    await one.wait(one.ask({ kind: 'delete', group: 'other' }));
    await one.joined('b', { group: 'new' });
  });

  test.each([
    ['COORDINATOR_ROWS_MAX', COORDINATOR_ROWS_MAX, ''],
    ['COORDINATOR_NOTE_BYTES_MAX', COORDINATOR_NOTE_BYTES_MAX / 4_096, 'n'.repeat(4_096)],
  ])('a topic at %s leaves room for locks, and for the groups of other topics', async (name, count, note) => {
    const one = led({ machine: filled(count, note) });
    expect(COORDINATOR_LIMITS.map((limit) => fullestFraction(one.machine, limit))).toContain(1);
    const refusal = await one.wait(failure(one.ask(save([{ note }]))));
    expect(refusal).toMatchObject({ code: 'INVALID', message: expect.stringContaining(name) });
    await one.wait(one.ask(save([{ topicId: 2, note }])));
    await one.wait(one.sync('a', { group: 'other topic', topicIds: [2] }));
    const lock = await one.wait(one.sync('a', { group: 'l', isLock: true, topicIds: [] }));
    expect(lock).toMatchObject({ ahead: 0, rows: [{}] });
  });

  test('notes do not grow beyond their limit, new or replaced', async () => {
    const bytes = 4_096;
    const one = led({ machine: filled(COORDINATOR_NOTE_BYTES_MAX / bytes - 1, 'n'.repeat(bytes)) });
    await one.wait(one.ask(save([{}, { partition: 1 }])));
    await one.wait(one.ask(save([{ note: 'é'.repeat(bytes / 2) }])));
    const second = save([{ partition: 1, note: 'n' }]);
    expect(await one.wait(failure(one.ask(second)))).toMatchObject({ code: 'INVALID', outcome: 'none' });
    await one.wait(one.ask(save([{ note: 'é'.repeat(bytes / 2 - 1) }])));
    await one.wait(one.ask(second));
  });
});

describe('a lock', () => {
  const lock = { group: 'l', isLock: true, topicIds: [] } as const;

  test('passes to the next in line at once, and when its owner is silent', async () => {
    const one = led();
    const first = await one.wait(one.sync('a', lock));
    expect(first).toMatchObject({ ahead: 0, rows: [{ grant: 1 }] });
    expect(await one.wait(one.sync('b', lock))).toMatchObject({ ahead: 1, rows: [] });
    const b = one.sync('b', { ...lock, waitMs: 3_000, sessionMs: 2_000 });
    const c = one.sync('c', { ...lock, waitMs: 10_000 });
    await one.time.advance(100);
    await one.wait(one.ask({ kind: 'remove', group: 'l', consumer: 'a' }));
    expect((await one.wait(b, 20)).rows[0]!.grant).toBeGreaterThan(1);
    expect((await one.wait(c, 3_000)).ahead).toBe(0);
  });

  test('is not confirmed to an owner whose eviction waits for its commit', async () => {
    const one = led();
    const { rows } = await one.wait(one.sync('a', { ...lock, sessionMs: 1_000 }));
    await one.wait(one.sync('b', lock));
    one.commitMs = 1_000;
    await one.time.advance(1_600);
    expect(one.lines).toMatchObject([{ message: 'consumers were silent for too long' }]);
    expect(one.machine.group('l')!.consumers.has('a')).toBe(true);
    const renewal = one.sync('a', { ...lock, sessionMs: 1_000, seen: rows[0]!.grant });
    await expect(one.wait(renewal)).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  });

  test('puts a waiting process back in line if its request meets its eviction', async () => {
    const one = led();
    await one.wait(one.sync('a', lock));
    await one.wait(one.sync('b', { ...lock, sessionMs: 1_000 }));
    await one.wait(one.sync('c', lock));
    one.commitMs = 1_000;
    await one.time.advance(1_600);
    one.commitMs = 1;
    const waiting = one.sync('b', { ...lock, sessionMs: 1_000, waitMs: 900 });
    expect(await one.wait(waiting)).toMatchObject({ ahead: 2, rows: [] });
  });

  test('that is free costs nothing', async () => {
    const one = led();
    for (let turn = 0; turn < 5; turn += 1) {
      await one.wait(one.sync('a', lock));
      await one.wait(one.ask({ kind: 'remove', group: 'l', consumer: 'a' }));
    }
    const { entries } = one;
    await one.time.advance(60_000);
    expect([one.entries, one.machine.size]).toEqual([entries, { rows: 0, noteBytes: 0 }]);
  });
});
