/** The options and names of a partition's jobs, in the state machine. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { ByteReader, ByteWriter } from '../../../../src/base/byte-fields.ts';
import { nameHashOf } from '../../../../src/features/queues/key-hash.ts';
import {
  exportHead,
  exportPages,
  importHeadCommand,
  importPagesCommands,
} from '../../../../src/features/queues/leader/export/admitted-export.ts';
import {
  type AdmittedJob,
  encodeQueueCommand,
  type NameHash,
  type OffsetRange,
  type QueueCommand,
  Queues,
  type Settlement,
} from '../../../../src/features/queues/machine/index.ts';
import { FREE_NAME_MS } from '../../../../src/features/queues/machine/job-stages.ts';
import { holdsName, type OptionRow, STAGES } from '../../../../src/features/queues/machine/option-rows.ts';
import { OptionTable } from '../../../../src/features/queues/machine/option-table.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';
import { Prng } from '../../../raft/support/prng.ts';

const secret: NameHash = [1, 2, 3, 2 ** 32 - 1];
const worker = 'a'.repeat(32);
const KEY = Buffer.from('customer');

type Wanted = Partial<Omit<AdmittedJob, 'name'>> & { readonly name?: string };

const only = (offset: number): OffsetRange[] => [{ first: offset, last: offset }];

function jobAt(offset: number, { name, ...wanted }: Wanted): AdmittedJob {
  const plain = {
    dueMs: 0,
    keyHash: 0,
    priority: 0,
    policy: undefined,
    isNameKey: false,
    keepNameMs: 0,
    isExempt: false,
  };
  const hash = name === undefined ? undefined : nameHashOf(secret, KEY, name);
  return { offset, ...plain, claim: 'unique', ...wanted, name: hash };
}

/** Applies each command to two machines, of which restart() restores the second from its snapshot. */
class Log {
  readonly machine = new Queues();
  readonly #replica = new Queues();
  readonly records: AdmittedJob[] = [];
  nowMs = 1_000;
  namesMax = 1_000_000;
  #index = 0;
  #batches = 0;

  constructor(...queues: readonly string[]) {
    for (const queue of queues) this.open(queue);
    this.apply({ kind: 'admit', secret, before: 0, namesMax: 0, jobs: [] });
  }

  apply(command: QueueCommand): void {
    this.#index += 1;
    const [bytes, at] = [encodeQueueCommand(command), { index: this.#index, appendTimeMs: this.nowMs }];
    for (const machine of [this.machine, this.#replica]) machine.apply(bytes, at);
  }

  restart(): void {
    const bytes = encodeMachine(this.#replica);
    expect(Buffer.compare(bytes, encodeMachine(this.machine))).toBe(0);
    restoreMachine(this.#replica, bytes);
  }

  trim(before: number): void {
    for (const machine of [this.machine, this.#replica]) machine.trimmed(before);
  }

  open(queue: string, next = 0): void {
    this.apply({ kind: 'open', queue, next });
    this.apply({ kind: 'configure', queue, hasHistory: true, catalogIndex: 1 });
  }

  /** @returns the offset of the last job. */
  admit(...wanted: readonly Wanted[]): number {
    const jobs = wanted.map((one, at) => jobAt(this.records.length + at, one));
    this.records.push(...jobs);
    this.apply({ kind: 'admit', secret, before: this.records.length, namesMax: this.namesMax, jobs });
    return this.records.length - 1;
  }

  readmit(queue: string): void {
    const { records: jobs, namesMax } = this;
    const target = { queueId: this.machine.get(queue)!.id, queueName: queue };
    this.apply({ kind: 'readmit', ...target, secret, before: jobs.length, namesMax, jobs });
  }

  take(queue: string, offset: number): void {
    this.apply({ kind: 'take', queue, worker, perKey: 0, ranges: [{ ...only(offset)[0]!, keyHash: 0, after: -1 }] });
  }

  settle(queue: string, offset: number, settlement: Settlement): void {
    const { grant } = this.machine.get(queue)!.find(offset)!;
    this.apply({ kind: 'settle', queue, grant, settlement, ranges: only(offset) });
  }

  complete(queue: string, offset: number): void {
    this.take(queue, offset);
    this.settle(queue, offset, { kind: 'ack' });
  }

  kill(queue: string, offset: number): void {
    this.take(queue, offset);
    this.settle(queue, offset, { kind: 'reject', reason: 'no' });
    this.#batches += 1;
    const batch = { queue, target: 9, epoch: this.#batches, sequence: 0 };
    this.apply({ kind: 'begin-batch', ...batch, ranges: only(offset) });
    this.apply({ kind: 'dead-lettered', ...batch, copies: only(this.#batches) });
  }

  redrive(queue: string, offset: number): void {
    this.apply({ kind: 'reopen', queue, to: '', ranges: only(offset) });
  }

  get rows(): readonly OptionRow[] {
    return this.machine.admitted.table.rowsIn(0, Infinity, Infinity);
  }

  sweep(afterMs = 0): void {
    this.nowMs += afterMs;
    const stale = this.rows.filter((row) => this.machine.admitted.isStale(row, this.nowMs));
    this.apply({ kind: 'review', offsets: stale.map(({ offset }) => offset), evicted: [] });
  }

  find(name: string) {
    return this.machine.admitted.find(nameHashOf(secret, KEY, name), this.nowMs);
  }

  unsettled(queue: string): readonly number[] {
    return [...this.records.keys()].filter((offset) => !this.machine.get(queue)!.isSettled(offset));
  }
}

describe('a name', () => {
  test('is taken until its job has finished in every queue, then kept, then found for a day', () => {
    const log = new Log('a', 'b');
    log.admit({ name: 'x', keepNameMs: 500 });
    log.complete('a', 0);
    log.sweep(10_000);
    log.complete('b', 0);
    log.sweep(499);
    expect([log.find('x'), log.machine.admitted.taken]).toEqual([{ offset: 0, isTaken: true }, 1]);
    log.sweep(1);
    expect([log.find('x'), log.machine.admitted.taken]).toEqual([{ offset: 0, isTaken: false }, 0]);
    log.sweep(FREE_NAME_MS - 1);
    expect(log.find('x')).toBeDefined();
    log.sweep(1);
    expect([log.find('x'), log.rows]).toEqual([undefined, []]);
  });

  test('stays after `keep-names` until it is evicted, but is free and lapses as before', () => {
    const log = new Log('a');
    log.apply({ kind: 'keep-names' });
    log.admit({ name: 'x', keepNameMs: 500 }, { name: 'y' });
    log.complete('a', 0);
    log.kill('a', 1);
    log.restart();
    log.sweep(499);
    expect([log.find('x')?.isTaken, log.find('y')?.isTaken]).toEqual([true, false]);
    log.sweep(1);
    expect([log.find('x'), log.machine.admitted.taken]).toEqual([{ offset: 0, isTaken: false }, 0]);
    log.sweep(FREE_NAME_MS);
    log.restart();
    expect(log.rows.map(({ stage }) => stage)).toEqual(['free', 'free-dead']);
    expect([log.find('x')?.isLapsed, log.find('y')?.isLapsed]).toEqual([true, true]);
    log.apply({ kind: 'review', offsets: [], evicted: [0, 1] });
    expect(log.rows).toMatchObject([{ offset: 1, stage: 'dead' }]);
  });

  test('of a dead job is exported in a stage that every target knows', () => {
    const log = new Log('a');
    log.apply({ kind: 'keep-names' });
    log.kill('a', log.admit({ name: 'x' }));
    const pages = exportPages(log.machine.admitted, 0).pages.map(({ bytes }) => bytes);
    expect([...importPagesCommands(pages, 1)]).toMatchObject([{ rows: [{ offset: 0, stage: 'free' }] }]);
  });

  test('is unique per key, wherever the key ends and the name begins', () => {
    const keys = [undefined, Buffer.from(''), Buffer.from('a'), Buffer.from('ab')];
    const hashes = keys.map((key) => nameHashOf(secret, key, 'abc'.slice(key?.length ?? 0)).join());
    expect(new Set([...hashes, nameHashOf([0, 0, 0, 0], undefined, 'abc').join()]).size).toBe(5);
  });

  test('gives a duplicate no history, and a replaced job that of a dropped one', () => {
    const log = new Log('a');
    log.admit({ name: 'x', dueMs: 9_000 }, { name: 'x' }, { name: 'x', claim: 'replace' });
    const { pending } = log.machine.get('a')!.outcomes;
    expect(pending.map(({ first, last, outcome }) => [first, last, outcome])).toEqual([[0, 0, 'dropped']]);
    expect([log.unsettled('a'), log.rows.length]).toEqual([[2], 1]);
  });

  test('lets a replaced job finish its attempt, but not start another until it is redriven', () => {
    const log = new Log('a');
    log.admit({ name: 'x' }, { name: 'y' });
    for (const offset of [0, 1]) log.take('a', offset);
    log.admit({ name: 'x', claim: 'replace' }, { name: 'y', claim: 'replace' });
    log.settle('a', 0, { kind: 'retry', dueMs: 0 });
    log.take('a', 0);
    expect(log.machine.get('a')!.find(0)?.worker).toBeUndefined();
    log.kill('a', 1);
    log.redrive('a', 1);
    log.take('a', 1);
    expect([log.machine.get('a')!.find(1)?.worker, log.find('y')?.offset]).toEqual([worker, 3]);
  });

  test('is taken without a queue while its record exists, and ends with its queue', () => {
    const log = new Log();
    log.admit({ name: 'x' }, { name: 'x' }, { name: 'y' });
    log.trim(2);
    expect([log.find('x')?.isTaken, log.find('y')?.isTaken]).toEqual([false, true]);
    expect(log.machine.admitted.skipped.runs()).toEqual([]);
    log.open('a', 3);
    log.sweep();
    log.apply({ kind: 'close', queue: 'a' });
    log.sweep(FREE_NAME_MS);
    expect(log.rows).toEqual([]);
  });

  test('that is a key is freed by a marker, which leaves any other name alone', () => {
    const log = new Log('a');
    log.admit({ name: 'x', isNameKey: true, priority: 1 }, { name: 'y' });
    log.admit({ name: 'x', claim: 'release' }, { name: 'y', claim: 'release' });
    expect([log.find('x'), log.find('y')?.offset, log.machine.options.get(0)]).toEqual([undefined, 1, { priority: 1 }]);
  });

  test('is not given to a job that finds the table full, unless that is exempt or replaces another', () => {
    const log = new Log('a');
    log.namesMax = 1;
    log.admit(
      { name: 'x' },
      { name: 'y', priority: 3 },
      { name: 'z', isExempt: true },
      { name: 'x', claim: 'replace' },
    );
    expect(['x', 'y', 'z'].map((name) => log.find(name)?.offset)).toEqual([3, undefined, 2]);
    expect([log.unsettled('a'), log.machine.options.get(1)]).toEqual([[1, 2, 3], { priority: 3 }]);
  });
});

test('a repeated `admit`, or one with another secret, changes nothing', () => {
  const log = new Log('a');
  log.admit({ name: 'x' });
  const before = encodeMachine(log.machine);
  log.apply({ kind: 'admit', secret, before: 1, namesMax: 9, jobs: log.records });
  log.apply({ kind: 'admit', secret: [0, 0, 0, 0], before: 2, namesMax: 9, jobs: [jobAt(1, { priority: 1 })] });
  expect(encodeMachine(log.machine)).toEqual(before);
});

test('a later queue gets the options of jobs whose rows have ended, but no duplicate or replaced job', () => {
  const log = new Log('a');
  const policy = { maxDeliveries: 2, backoffMs: [5] };
  log.admit({ name: 'x' }, { name: 'x' }, { name: 'x', claim: 'replace', policy }, { priority: 7, dueMs: 9 ** 12 });
  for (const offset of [2, 3]) log.complete('a', offset);
  log.complete('a', log.admit({ name: 'x' }));
  log.sweep(FREE_NAME_MS);
  expect(log.rows).toEqual([]);
  log.open('b');
  log.restart();
  expect(log.machine.admitted.lagOf('b')).toEqual({ from: 0, before: 5 });
  log.readmit('b');
  log.restart();
  const queue = log.machine.get('b')!;
  expect([log.unsettled('a'), log.unsettled('b'), queue.outcomes.pending]).toEqual([[], [2, 3, 4], []]);
  expect([queue.options.get(2), queue.options.get(3)]).toEqual([{ priority: 0, ...policy }, { priority: 7 }]);
  expect([queue.find(3)?.dueMs, log.find('x')]).toEqual([9 ** 12, { offset: 4, isTaken: true }]);
  expect(log.machine.admitted.lagOf('b')).toBeUndefined();
});

test('a command that ends too many jobs leaves their rows to the sweep, and frees their names at once', () => {
  const log = new Log('a');
  log.admit(...Array.from({ length: 5_000 }, (_, at) => ({ name: `n${at}` })));
  log.machine.admitted.takeStale();
  log.apply({ kind: 'skip', queue: 'a', ranges: [{ first: 0, last: 4_999 }] });
  expect([log.machine.admitted.taken, log.find('n4999')?.isTaken]).toEqual([1_000, false]);
  expect(log.machine.admitted.takeStale()).toEqual({ first: 0, last: 4_999 });
});

test('an export carries names, options and verdicts, and the import waits for the queues', () => {
  const source = new Log('a');
  source.admit(...Array.from({ length: 9_000 }, (_, at) => ({ name: `n${at % 8_990}`, priority: 1 })));
  const target = new Log('a');
  target.admit({ name: 'stale' });
  target.apply(importHeadCommand(exportHead(secret, 9_000), { earliest: 0, tail: 8_995 }));
  const firsts: number[] = [];
  for (let from: number | undefined = 0; from !== undefined;) {
    const { pages, next } = exportPages(source.machine.admitted, from);
    firsts.push(...pages.map(({ first }) => first));
    const bytes = pages.map((page) => page.bytes);
    for (const command of importPagesCommands(bytes, 8_995)) target.apply(command);
    from = next;
  }
  target.apply({ kind: 'skip', queue: 'a', ranges: only(5) });
  target.restart();
  expect([firsts, target.rows]).toEqual([[0, 4_096, 8_192], source.rows]);
  expect(target.machine.admitted.skipped.runs()).toEqual([{ first: 8_990, last: 8_994 }]);
  expect([target.find('stale'), target.machine.admitted.below]).toEqual([undefined, 8_995]);
  expect(() => [...importPagesCommands([exportHead(secret, 0)], 1)]).toThrow(/damaged/);
});

test('an import gives rows to the jobs that lack them, and leaves a name with its later job', () => {
  const log = new Log('a');
  const delayed = { dueMs: 9_000, priority: 2 };
  log.admit({ ...delayed, name: 'x' }, { ...delayed, name: 'x', claim: 'succeed' }, { ...delayed, name: 'y' }, delayed);
  log.kill('a', 2);
  log.apply({ kind: 'reset-admitted', secret, before: 4, logStart: 0 });
  log.apply({ kind: 'import-admitted', rows: [], skipped: only(3) });
  const recover = (): void =>
    log.apply({ kind: 'recover', secret, namesMax: 9, jobs: log.records.toReversed(), disputed: [3] });
  recover();
  const once = encodeMachine(log.machine);
  // The next leader begins again.
  log.restart();
  recover();
  expect([encodeMachine(log.machine), log.machine.admitted.isImported]).toEqual([once, true]);
  log.apply({ kind: 'end-import', secret });
  expect(log.rows.map(({ offset, stage, priority }) => `${offset} ${stage} ${priority}`)).toEqual([
    '0 unfinished 2',
    '1 taken 2',
    '2 dead 2',
  ]);
  expect([log.unsettled('a'), log.machine.admitted.isImported]).toEqual([[0, 1], false]);
});

test.each<Wanted>([
  { name: 'x', keepNameMs: Number.MAX_SAFE_INTEGER },
  { policy: { backoffMs: [Number.MAX_SAFE_INTEGER] } },
  { policy: { maxDeliveries: 0 } },
])('an import refuses options that enqueue() would refuse: %j', (job) => {
  const source = new Log('a');
  source.admit(job);
  const bytes = exportPages(source.machine.admitted, 0).pages.map((page) => page.bytes);
  expect(() => [...importPagesCommands(bytes, 1)]).toThrow(/damaged/);
});

test.each([1, 2, 3, 4])('names follow a model, and a restored replica stays equal (seed %i)', (seed) => {
  const random = new Prng(seed);
  const queues = ['a', 'b'];
  const names = ['x', 'y', 'z'];
  const log = new Log(...queues);
  interface Job {
    readonly offset: number;
    readonly name: string;
    readonly keepNameMs: number;
    readonly states: ('waiting' | 'dead' | 'gone')[];
    endedMs: number;
  }
  const jobs: Job[] = [];
  const holders = new Map<string, Job>();
  const isWaiting = (job: Job): boolean => job.states.includes('waiting');
  const isTaken = (job?: Job): boolean =>
    job !== undefined && (isWaiting(job) || log.nowMs < job.endedMs + job.keepNameMs);
  const add = (): void => {
    const [name, keepNameMs, replace] = [names[random.below(3)]!, random.below(3) * 400, random.below(4) === 0];
    const offset = log.admit({ name, keepNameMs, priority: 1, claim: replace ? 'replace' : 'unique' });
    const holder = holders.get(name);
    const state = isTaken(holder) && !replace ? 'gone' : 'waiting';
    jobs.push({ offset, name, keepNameMs, states: [state, state], endedMs: 0 });
    if (state === 'waiting') holders.set(name, jobs.at(-1)!);
    for (const at of replace ? queues.keys() : []) if (holder?.states[at] === 'waiting') holder.states[at] = 'gone';
  };
  const change = (job: Job, at: number, how: number): void => {
    const [queue, wasWaiting, before] = [queues[at]!, isWaiting(job), job.states[at]];
    if (how === 0) log.apply({ kind: 'drop', queue, ranges: only(job.offset) });
    else if (before === 'dead') log.redrive(queue, job.offset);
    else if (how === 1) log.kill(queue, job.offset);
    else log.complete(queue, job.offset);
    const isRedriven = how !== 0 && before === 'dead';
    if (isRedriven && !wasWaiting && !isTaken(holders.get(job.name))) holders.set(job.name, job);
    job.states[at] = isRedriven ? 'waiting' : how === 1 ? 'dead' : 'gone';
    if (wasWaiting && !isWaiting(job)) job.endedMs = log.nowMs;
  };
  const unended = () =>
    jobs.flatMap((job) => [0, 1].filter((at) => job.states[at] !== 'gone').map((at) => ({ job, at })));
  for (let step = 0; step < 500; step += 1) {
    const choices = unended();
    const chosen = choices[random.below(choices.length)];
    if (chosen === undefined || random.below(3) === 0) add();
    else change(chosen.job, chosen.at, random.below(4));
    log.nowMs += random.below(100);
    if (random.below(10) === 0) log.sweep();
    if (random.below(10) === 0) log.restart();
    const expected = names.map((name) => holders.get(name)).map((job) => job && [job.offset, isTaken(job)]);
    expect(names.map((name) => log.find(name)).map((job) => job && [job.offset, job.isTaken])).toEqual(expected);
    const waiting = [0, 1].map((at) =>
      jobs.filter(({ states }) => states[at] === 'waiting').map(({ offset }) => offset),
    );
    expect(queues.map((queue) => log.unsettled(queue))).toEqual(waiting);
    expect(unended().every(({ job }) => log.machine.options.get(job.offset)?.priority === 1)).toBe(true);
  }
  for (const { job, at } of unended()) change(job, at, 0);
  log.sweep(2 * FREE_NAME_MS);
  log.restart();
  expect(log.rows).toEqual([]);
});

test('without retention, the oldest replaced jobs are forgotten once every queue has passed them', () => {
  const log = new Log('send', 'slow');
  const runs = 1_000_010;
  const before = 2 * runs;
  log.apply({ kind: 'reset-admitted', secret, before, logStart: 0 });
  const skipped = Array.from({ length: runs }, (_, at) => ({ first: 2 * at, last: 2 * at }));
  log.apply({ kind: 'import-admitted', rows: [], skipped });
  log.apply({ kind: 'end-import', secret });
  const firstAfterPassing = (queue: string, last: number): number | undefined => {
    log.apply({ kind: 'skip', queue, ranges: [{ first: 0, last }] });
    log.apply({ kind: 'admit', secret, before, namesMax: 1, jobs: [] });
    return log.machine.admitted.skipped.runs(0, 1)[0]?.first;
  };
  expect(firstAfterPassing('send', before - 1)).toBe(0);
  expect(firstAfterPassing('slow', 5)).toBe(6);
  expect(firstAfterPassing('slow', before - 1)).toBe(20);
  log.restart();
});

describe('the table', () => {
  const bytesOf = (encode: ReturnType<OptionTable['freeze']>): Uint8Array => {
    const writer = new ByteWriter();
    atOnce(encode(writer));
    return writer.finish();
  };

  test('follows a map while it grows and shrinks, and leaves a frozen copy alone', () => {
    const random = new Prng(7);
    // Many hashes share their shard and their tag.
    const nameOf = (offset: number): NameHash => [offset % 3, Math.imul(offset >> 4, 0x9e3779b1) >>> 0, 0, offset];
    const table = new OptionTable();
    const model = new Map<number, OptionRow>();
    for (const deletions of [1, 9, 2, 10]) {
      const [frozen, before] = [table.freeze(), bytesOf(table.freeze())];
      for (let step = 0; step < 12_000; step += 1) {
        const [offset, stage] = [random.below(5_000), STAGES[random.below(5)]!];
        const policy =
          random.below(2) === 0 ? undefined : { maxDeliveries: 1 + random.below(900), backoffMs: undefined };
        const untilMs = stage === 'kept' || stage === 'free' ? 1 + random.below(2 ** 40) : 0;
        const row = {
          offset,
          priority: random.below(32),
          policy,
          name: nameOf(offset),
          isNameKey: step % 2 === 0,
          keepNameMs: step,
          stage,
          untilMs,
        };
        if (random.below(10) < deletions) {
          table.delete(offset);
          model.delete(offset);
        } else {
          table.set(row);
          model.set(offset, row);
        }
      }
      const rows = [...model.values()].sort((a, b) => a.offset - b.offset);
      const offsets = Array.from({ length: 5_000 }, (_, offset) => offset);
      const free = rows.filter(({ stage }) => stage === 'free').sort((a, b) => a.untilMs - b.untilMs);
      for (const copy of [table, atOnce(OptionTable.decode(new ByteReader(bytesOf(table.freeze()))))]) {
        expect(copy.rowsIn(0, Infinity, Infinity)).toEqual(rows);
        const holders = offsets.flatMap((offset) => copy.holderOf(nameOf(offset))?.offset ?? []);
        expect(holders).toEqual(rows.filter(({ stage }) => holdsName(stage)).map(({ offset }) => offset));
        expect(copy.firstEnding('free', Infinity, 5)).toEqual(free.slice(0, 5).map(({ offset }) => offset));
        expect(copy.counts.free).toBe(free.length);
      }
      expect(Buffer.compare(bytesOf(frozen), before)).toBe(0);
    }
  });
});

test('a `readmit` reaches its queue even if another one has the same id', () => {
  const machine = new Queues();
  const apply = (command: QueueCommand) => machine.apply(encodeQueueCommand(command), { index: 1, appendTimeMs: 0 });
  for (const queue of ['a', 'b']) apply({ kind: 'open', queue, next: 0 });
  apply({ kind: 'admit', secret, before: 1, namesMax: 0, jobs: [] });
  const jobs = [jobAt(0, { dueMs: 5_000 })];
  apply({ kind: 'readmit', queueId: 1, queueName: 'b', secret, before: 1, namesMax: 9, jobs });
  expect(machine.working.map((queue) => queue.isDeferred(0))).toEqual([false, true]);
  expect(machine.admitted.lagOf('b')).toBeUndefined();
});
