/** Each oracle of job options accepts a correct history, and finds the same history with one mistake. */
import { describe, expect, test } from 'vitest';
import { watchDispatches } from './dispatches.ts';
import { OptionsOracle } from './oracle.ts';
import { surplusOf } from './stored-bytes.ts';
import type { Attempt, Job, JobRequest, MoveKind, QueueRules, Run, TopicLimits } from './story.ts';

type Options = Omit<JobRequest, 'value'>;

/** One partition, whose jobs are named by their offsets. */
class History {
  readonly found: string[] = [];
  readonly oracle: OptionsOracle;
  nowMs = 10_000;
  areClocksTrue = true;
  isPreparing = false;
  hasRoom = true;
  #requests = 0;
  #grants = 0;

  #queues = 0;

  constructor(...queues: readonly (Partial<QueueRules> & TopicLimits)[]) {
    const world = {
      nowMs: () => this.nowMs,
      leaderMs: () => this.nowMs,
      areClocksTrue: () => this.areClocksTrue,
      report: (kind: string) => void this.found.push(kind),
    };
    this.oracle = new OptionsOracle(world, queues[0] ?? {});
    for (const rules of queues.length > 0 ? queues : [{}]) this.open(rules);
  }

  open(rules: Partial<QueueRules> = {}): void {
    this.oracle.opened({ name: `q${this.#queues++}`, maxDeliveries: 10, backoffMs: [0], ...rules }, 0, () => true);
  }

  request(options: Options, isNameKey = false): JobRequest {
    const request = { ...options, value: `job ${this.#requests++}` };
    this.oracle.requested({ request, replaces: options.replace === true, isPrepared: this.isPreparing, isNameKey });
    return request;
  }

  append({ value }: JobRequest, dueMs = 0, hasOptions = true): number {
    const offset = this.oracle.jobs.length;
    this.oracle.appended({ value, partition: 0, offset, dueMs, hasOptions }, this.nowMs);
    return offset;
  }

  admit(...kept: readonly number[]): void {
    const isKept = ({ offset }: Job): boolean => kept.includes(offset);
    const admission = { before: this.oracle.jobs.length, isScanned: () => true, isKept, hasName: () => this.hasRoom };
    this.oracle.admitted(0, admission, this.nowMs);
  }

  add(options: Options = {}, isKept = true): number {
    const offset = this.append(this.request(options));
    this.admit(...(isKept ? [offset] : []));
    return offset;
  }

  run(offset: number, queue = 0): Run {
    return this.oracle.runAt(`q${queue}`, 0, offset);
  }

  move(offset: number, kind: MoveKind, dueMs = 0, queue = 0): void {
    const grant = kind === 'leased' ? { grant: ++this.#grants } : {};
    this.oracle.moved([{ run: this.run(offset, queue), kind, dueMs, ...grant }], this.nowMs, 'worker');
  }

  /** One delivery. */
  deliver(offset: number, end: MoveKind, attempt: Attempt = {}, dueMs = this.nowMs): void {
    this.move(offset, 'leased');
    const run = this.run(offset);
    this.oracle.started({ run, grant: run.grant, isRunning: () => false });
    run.attempts.set(run.grant, attempt);
    this.move(offset, end, dueMs);
  }

  retry(more: Attempt = {}, priority?: number): Attempt {
    return { end: { how: 'retry', atMs: this.nowMs, priority }, ...more };
  }

  /** Leases a job in a dispatch that begins a little later. */
  dispatch(offset: number, isOverlapped = false): void {
    const { dispatching } = watchDispatches(this.oracle.priorities, () => this.nowMs);
    const ends: ((grant: number) => void)[] = [];
    this.nowMs += 1;
    dispatching!({ dispatcher: this, queue: 'q0', worker: 'worker' }, (ended) => ends.push(ended));
    if (isOverlapped) dispatching!({ dispatcher: this, queue: 'q0', worker: 'other' }, () => undefined);
    this.move(offset, 'leased');
    ends[0]!(this.#grants);
  }
}

function unless(isCorrect: boolean, kind: string): readonly string[] {
  return isCorrect ? [] : [kind];
}

describe('lost and doubled jobs', () => {
  test.each(['replaced', 'canceled', 'canceled elsewhere', 'needed'])('a %s job is removed', (why) => {
    const it = new History({}, {});
    const job = it.add({ name: 'a' });
    if (why === 'replaced') it.add({ name: 'a', replace: true });
    if (why.startsWith('canceled')) it.oracle.canceling(why === 'canceled' ? 'q0' : 'q1', it.run(job).job.request);
    it.move(job, 'removed');
    expect(it.found).toEqual(unless(why === 'replaced' || why === 'canceled', 'lost-job'));
  });

  test('a request has two records', () => {
    const it = new History();
    const request = it.request({});
    for (const _ of [1, 2]) it.append(request);
    expect(it.found).toEqual(['doubled-job']);
  });

  test('a job is leased before its admission, or after its replacement', () => {
    const it = new History();
    const first = it.add({ name: 'a' });
    it.move(it.append(it.request({ name: 'a', replace: true })), 'leased');
    it.admit(1);
    it.move(first, 'leased');
    expect(it.found).toEqual(['doubled-job', 'doubled-job']);
  });

  test('a committed job is overdue until it has arrived and ended', () => {
    const it = new History();
    const request = it.request({});
    it.oracle.committed(request);
    expect(it.oracle.overdue()).toContain('has not arrived');
    const job = it.append(request);
    expect(it.oracle.overdue()).toContain('still waiting');
    it.deliver(job, 'completed');
    expect(it.oracle.overdue()).toBeUndefined();
  });
});

describe('names', () => {
  test.each([
    { endedMsAgo: undefined, isKept: true, found: ['name-not-unique'] },
    { endedMsAgo: undefined, isKept: false, found: [] },
    { endedMsAgo: 99, isKept: true, found: ['name-not-unique'] },
    { endedMsAgo: 99, isKept: false, found: [] },
    { endedMsAgo: 101, isKept: true, found: [] },
    { endedMsAgo: 101, isKept: false, found: ['name-refused'] },
  ])('a name that is kept for 100 ms is used again: %j', ({ endedMsAgo, isKept, found }) => {
    const it = new History();
    const first = it.add({ name: 'a', keepNameMs: 100 });
    if (endedMsAgo !== undefined) it.deliver(first, 'completed');
    it.nowMs += endedMsAgo ?? 1_000;
    it.add({ name: 'a' }, isKept);
    expect(it.found).toEqual(found);
  });

  test('a name is unique per key, and taken until every queue has ended its job', () => {
    const it = new History({}, {});
    it.deliver(it.add({ name: 'a', key: 'k' }), 'completed');
    it.add({ name: 'a' });
    expect(it.found).toEqual([]);
    it.add({ name: 'a', key: 'k' });
    expect(it.found).toEqual(['name-not-unique']);
  });

  test.each([[[1]], [[1, 2]]])('one command admits a job, its replacement and a duplicate, and keeps %j', (kept) => {
    const it = new History();
    for (const replace of [false, true, false]) it.append(it.request({ name: 'a', replace }));
    it.admit(...kept);
    expect(it.found).toEqual(unless(kept.length === 1, 'name-not-unique'));
  });

  test.each(['during the call', 'before the call'])('a call is refused for a job that ends %s', (when) => {
    const it = new History();
    const first = it.add({ name: 'a' });
    const early = it.request({ name: 'a' });
    it.deliver(first, 'completed');
    it.oracle.answered(when === 'during the call' ? early : it.request({ name: 'a' }), { id: '1-0-0', isNew: false });
    expect(it.found).toEqual(unless(when === 'during the call', 'name-refused'));
  });

  test.each([10, 5_000])('an outbox gives up a replacement that arrives after %i ms', (ms) => {
    const it = Object.assign(new History(), { isPreparing: true });
    const { value } = it.request({ name: 'a', replace: true });
    it.nowMs += ms;
    it.add({ name: 'a' });
    it.oracle.appended({ value, partition: 0, offset: 1, dueMs: 0, replaces: false, hasOptions: true }, it.nowMs);
    it.admit();
    expect(it.found).toEqual(unless(ms === 5_000, 'name-refused'));
  });

  test('a name that is the key of its record is free once its job has ended', () => {
    const it = new History();
    it.append(it.request({ name: 'a', replace: true }, true));
    it.admit(0);
    it.deliver(0, 'completed');
    it.oracle.answered(it.request({ name: 'a' }), { id: '1-0-0', isNew: false });
    expect(it.found).toEqual(['name-refused']);
  });

  test('an answer names another job, or calls a duplicate new', () => {
    const it = new History();
    it.add({ name: 'a' });
    const { request } = it.run(it.add({ name: 'a' }, false)).job;
    for (const id of ['1-0-0', '1-0-1']) it.oracle.answered(request, { id, isNew: true });
    expect(it.found).toEqual(['wrong-id', 'lost-job']);
  });
});

describe('names of redriven jobs, later queues and full tables', () => {
  test.each([
    { isTaken: false, getsName: true, found: [] },
    { isTaken: false, getsName: false, found: ['name-lost'] },
    { isTaken: true, getsName: true, found: ['name-not-unique'] },
    { isTaken: true, getsName: false, found: [] },
  ])('a job is redriven after its name was used again: %j', ({ isTaken, getsName, found }) => {
    const it = new History();
    const dead = it.add({ name: 'a' });
    it.deliver(dead, 'rejected', { end: { how: 'reject', atMs: 0 } });
    it.move(dead, 'left');
    const later = it.add({ name: 'a' });
    if (!isTaken) it.deliver(later, 'completed');
    it.move(dead, 'redriven');
    it.oracle.names.reviewed(it.oracle.jobs, ({ offset }) => getsName === (offset === dead));
    it.move(dead, 'leased');
    expect(it.found).toEqual(found);
  });

  test.each(['finished', 'replaced'])('a later queue runs a job that was %s', (end) => {
    const it = new History();
    const first = it.add({ name: 'a' });
    if (end === 'finished') it.deliver(first, 'completed');
    it.add({ name: 'a', replace: true });
    it.open();
    it.move(first, 'leased', 0, 1);
    expect(it.found).toEqual(unless(end === 'finished', 'doubled-job'));
  });

  test.each([
    { others: 4, isPreparing: false, hasRoom: true, found: ['too-many-names'] },
    { others: 4, isPreparing: true, hasRoom: true, found: [] },
    { others: 4, isPreparing: true, hasRoom: false, found: ['name-lost'] },
    { others: 5, isPreparing: true, hasRoom: true, found: ['too-many-names'] },
    { others: 5, isPreparing: true, hasRoom: false, found: [] },
  ])('a table for four names gets another: %j', ({ others, found, ...last }) => {
    const it = Object.assign(new History({ names: 4 }), { isPreparing: true });
    for (let name = 0; name < others; name += 1) it.add({ name: `${name}` });
    Object.assign(it, last).add({ name: 'last' });
    expect(it.found).toEqual(found);
  });

  test.each([false, true])('a marked job starts after its replacement, which was scanned: %s', (isScanned) => {
    const it = new History();
    for (let jobs = 0; jobs < 2; jobs += 1) it.append(it.request({ name: 'a', replace: true }, true), 0, false);
    if (isScanned) it.admit(1);
    it.move(0, 'leased');
    expect(it.found).toEqual(unless(!isScanned, 'doubled-job'));
  });
});

describe('size limits', () => {
  test.each([
    { maxBytes: undefined, afterMs: 0, isLost: true },
    { maxBytes: 1_000, afterMs: 0, isLost: false },
    { maxBytes: 1_000, afterMs: 100, isLost: true },
    { maxBytes: 100, afterMs: 100, isLost: false },
  ])('a trim removes a job: %j', ({ maxBytes, afterMs, isLost }) => {
    const it = new History({ maxBytes });
    const job = it.add({ afterMs });
    it.move(job, 'deferred', it.nowMs + afterMs);
    it.oracle.sizeLimit.measure(0, 0);
    it.move(job, 'trimmed');
    expect(it.found).toEqual(unless(!isLost, 'lost-job'));
  });
});

describe('due times', () => {
  test.each<[Options, number]>([
    [{ afterMs: 100 }, 99],
    [{ afterMs: 100 }, 100],
    [{ at: 10_100 }, 99],
    [{ at: 10_100 }, 100],
  ])('a job with %j starts after %i ms', (options, ms) => {
    const it = new History();
    const job = it.add(options);
    it.nowMs += ms;
    it.move(job, 'leased');
    expect(it.found).toEqual(unless(ms === 100, 'early-job'));
  });

  test.each([true, false])('a postponed job starts at once, and was woken: %s', (isWoken) => {
    const it = new History();
    const job = it.add();
    it.deliver(job, 'postponed', {}, it.nowMs + 100);
    if (isWoken) it.move(job, 'woken');
    it.move(job, 'leased');
    expect(it.found).toEqual(unless(isWoken, 'early-job'));
  });

  test.each([true, false])('a record is due too late, and the clocks are true: %s', (areClocksTrue) => {
    const it = Object.assign(new History(), { areClocksTrue });
    it.append(it.request({ afterMs: 100 }), it.nowMs + 5_000);
    expect(it.found).toEqual(unless(!areClocksTrue, 'late-job'));
  });
});

describe('priority', () => {
  const CASES: Readonly<Record<string, (it: History, urgent: number) => void>> = {
    ready: () => undefined,
    'not due': (it, urgent) => it.move(urgent, 'deferred', it.nowMs + 100),
    sent: (it, urgent) => it.move(urgent, 'leased'),
    'blocked by its key': (it) => it.move(it.add({ key: 'k' }), 'leased'),
    'suspected of a crash': (it, urgent) => it.deliver(urgent, 'lost'),
    unreadable: (it, urgent) => it.oracle.priorities.unread.add(urgent),
    retried: (it, urgent) => it.deliver(urgent, 'failed', it.retry()),
    'retried with a lower priority': (it, urgent) => it.deliver(urgent, 'failed', it.retry({}, 0)),
    'chosen by another dispatch': () => undefined,
  };

  test.each(Object.keys(CASES))('a job starts while an urgent one is %s', (state) => {
    const it = new History({ perKey: 1 });
    const [plain, urgent] = [it.add(), it.add({ key: 'k', priority: 5 })];
    it.move(urgent, 'deferred');
    CASES[state]!(it, urgent);
    it.dispatch(plain, state === 'chosen by another dispatch');
    expect(it.found).toEqual(unless(state !== 'ready' && state !== 'retried', 'priority-inversion'));
  });
});

describe('budgets', () => {
  test.each<[Partial<QueueRules>, readonly MoveKind[], readonly string[]]>([
    [{}, ['failed', 'postponed', 'returned', 'lost-unstarted', 'completed'], []],
    [{}, ['failed', 'lost', 'completed'], ['over-budget']],
    [{}, ['failed', 'rejected'], []],
    [{}, ['postponed', 'rejected'], ['given-up-early']],
    [{ maxCrashes: 1 }, ['failed', 'lost', 'completed'], []],
    [{ maxCrashes: 1 }, ['lost', 'lost', 'completed'], ['over-budget']],
    [{ maxCrashes: 1 }, ['lost', 'rejected'], ['given-up-early']],
  ])('in a queue with %j, the deliveries of a job that has two end as %j', (rules, ends, found) => {
    const it = new History(rules);
    const job = it.add({ maxDeliveries: 2 });
    for (const end of ends) it.deliver(job, end);
    expect(it.found).toEqual(found);
  });

  test.each<[QueueRules['retries'], Attempt['newStep'], MoveKind, readonly string[]]>([
    ['step', 'stored', 'failed', []],
    ['step', 'stored', 'rejected', ['given-up-early']],
    ['step', 'begun', 'failed', []],
    ['step', 'begun', 'rejected', []],
    ['job', 'stored', 'failed', ['over-budget']],
  ])('with retries by %s, the last attempt has %s a step and is %s', (retries, newStep, end, found) => {
    const it = new History({ retries, maxDeliveries: 2 });
    const job = it.add();
    it.deliver(job, 'failed');
    it.deliver(job, end, it.retry({ newStep: newStep! }));
    if (end === 'failed') it.move(job, 'leased');
    expect(it.found).toEqual(found);
  });

  test.each([true, false])('a job dies after a crash, and its handler had failed: %s', (hasFailed) => {
    const it = new History({ maxCrashes: 1, maxDeliveries: 1 });
    const job = it.add({});
    it.deliver(job, 'lost', hasFailed ? it.retry() : {});
    it.move(job, 'rejected');
    expect(it.found).toEqual(unless(hasFailed, 'given-up-early'));
  });

  test('a job with one delivery is returned after it has started', () => {
    const it = new History();
    const job = it.add({ maxDeliveries: 1 });
    for (const end of ['returned', 'completed'] as const) it.deliver(job, end);
    expect(it.found).toEqual(['over-budget']);
  });

  test.each([0, 50, 700])('the second failure of a job with its own backoff delays it by %i ms', (ms) => {
    const it = new History();
    const job = it.add({ backoffMs: [0, 50, 700] });
    it.deliver(job, 'failed', it.retry());
    it.deliver(job, 'failed', it.retry(), it.nowMs + ms);
    expect(it.found).toEqual(unless(ms === 50, 'wrong-backoff'));
  });
});

describe('keys', () => {
  test.each<Partial<QueueRules>>([{ order: 'key' }, { perKey: 1 }, { perKey: 2 }])('two overlap under %j', (rules) => {
    const it = new History(rules);
    for (const priority of [0, 1]) it.move(it.add({ key: 'k', priority }), 'leased');
    expect(it.found).toEqual(unless(rules.perKey === 2, 'key-overlap'));
  });

  test('a job starts beside a replaced one that is still running', () => {
    const it = new History({ order: 'key' });
    for (const replace of [false, true]) {
      const run = it.run(it.add({ key: 'k', name: 'a', replace }));
      it.oracle.started({ run, grant: 1, isRunning: () => true });
    }
    expect(it.found).toEqual(['key-overlap']);
  });

  test.each<Options>([{}, { afterMs: 100 }])('a job overtakes an earlier one with %j', (options) => {
    const it = new History({ order: 'key' });
    it.add({ key: 'k', ...options });
    it.move(it.add({ key: 'k' }), 'leased');
    expect(it.found).toEqual(unless('afterMs' in options, 'reordered-job'));
  });

  test.each([1, 2])('%i later jobs of its key pass a redriven job', (count) => {
    const it = new History({ order: 'key' });
    const dead = it.add({ key: 'k' });
    it.deliver(dead, 'rejected', { end: { how: 'reject', atMs: 0 } });
    it.move(dead, 'left');
    it.move(dead, 'redriven');
    for (let left = count; left > 0; left -= 1) it.deliver(it.add({ key: 'k' }), 'completed');
    expect(it.found).toEqual(unless(count === 1, 'reordered-job'));
  });

  test.each([true, false])('a job waits behind one that is not due, and has started: %s', (hasStarted) => {
    const it = new History({ order: 'key' });
    const first = it.add({ key: 'k' });
    if (hasStarted) it.move(first, 'leased');
    it.move(first, hasStarted ? 'postponed' : 'deferred', it.nowMs + 100);
    it.add({ key: 'k' });
    expect(it.oracle.overdue() === undefined).toBe(hasStarted);
  });
});

describe('carried jobs', () => {
  const SAME = { id: '1-0-0', key: 'k', name: 'a', value: 'job 0' };

  test.each([{}, { id: '1-0-9' }, { key: undefined }, { name: undefined }, { value: '' }])('change %o', (change) => {
    const it = new History();
    it.oracle.contents.delivered(it.run(it.add({ key: 'k', name: 'a' })), { ...SAME, ...change });
    expect(it.found).toEqual(unless(Object.keys(change).length === 0, 'changed-job'));
  });

  test('a step has another result', () => {
    const it = new History();
    const run = it.run(it.add());
    for (const result of ['first', 'first', 'second']) it.oracle.contents.stepReturned(run, 'charge', result);
    expect(it.found).toEqual(['lost-step']);
  });

  test.each([
    [{ logStart: 90, bytes: 2_500 }, undefined],
    [{ logStart: 0, bytes: 2_500 }, 'n1 retains the records from 0 to 90'],
    [{ logStart: 90, bytes: 50_000 }, 'n1 stores 50000 bytes for 1 jobs of 217 bytes'],
  ])('one job waits in a log with %j', (log, surplus) => {
    const it = new History();
    it.add();
    expect(surplusOf({ node: 'n1', tail: 90, ...log }, it.oracle.jobs, 1_000)).toBe(surplus);
  });
});
