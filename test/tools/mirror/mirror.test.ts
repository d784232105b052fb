/** A copy in another cluster: equal to its source whatever ends the mirror, and complete when it is promoted. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, createClient, type LogRecord, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { readStatus } from '../../../src/tools/mirror/status.ts';
import { INTERVALS, type Intervals } from '../../../src/tools/mirror/timing.ts';
import { Command, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';

const HOUR_MS = 3_600_000;
/** For checks that send requests, and may have to wait for the next round of a mirror. */
const POLL_MS = 250;
let [eu, us]: TestBroker[] = [];
let [source, target]: Client[] = [];

beforeAll(async () => {
  [eu, us] = await Promise.all([testBroker({ listen: true }), testBroker({ listen: true })]);
  [source, target] = [eu, us].map((broker) => broker!.client());
});
afterAll(() => Promise.all([eu!.stop(), us!.stop()]));

/** `logdrive mirror` until the end of the scope, or another direction. */
class Mirror implements AsyncDisposable {
  readonly #command: Command;

  constructor(topic: string, { from = eu!, to = us!, more = [] as readonly string[] } = {}) {
    this.#command = new Command(['mirror', '--from', from.url!, '--to', to.url!, '-t', topic, ...more]);
  }

  get log(): string {
    return this.#command.stderr;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#command.process.kill('SIGTERM');
    expect((await this.#command.finished()).code).toBe(0);
  }
}

const QUICK: Intervals = {
  ...INTERVALS,
  firstStateMs: 200,
  stateMs: 2_000,
  topicRetryMs: 200,
  decisionRetryMs: 200,
  sessionMs: 1_000,
};

/** A mirror with short intervals. The end of the scope kills it: requests in flight are lost, and the lock stays. */
class QuickMirror implements AsyncDisposable {
  log = '';
  readonly #clients = [eu!, us!].map(({ url }) => createClient(nodePlatform, url!));
  readonly #stop = new AbortController();
  readonly #run: Promise<void>;

  constructor(topic: string) {
    this.#run = runMirror(
      {
        env: nodePlatform,
        intervals: QUICK,
        source: this.#clients[0]!,
        target: this.#clients[1]!,
        sourceName: 'eu',
        topics: [topic],
        discarded: new Set(),
        log: (line) => {
          this.log += `${line}\n`;
        },
      },
      this.#stop.signal,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    this.#stop.abort();
    await this.#run;
  }
}

async function promote(topic: string, to: TestBroker = us!): Promise<string> {
  return (await logdriveOk(['mirror', 'promote', '--to', to.url!, '-t', topic])).stdout.toString();
}

/** Everything that must be the same on both sides. */
async function recordsOf(client: Client, topic: string, partition = 0): Promise<readonly string[]> {
  const found: string[] = [];
  const { earliest, offset: tail } = await client.topic(topic).tail(partition);
  for (let next = earliest; next < tail;) {
    const page = await client.topic(topic, utf8).read({ partition, from: { offset: next } });
    found.push(...page.records.map(shown));
    next = page.nextOffset;
  }
  return found;
}

function shown({ offset, key, value, timestamp, headers }: LogRecord<string, string>): string {
  const texts = headers.map((header) => [header.key, Buffer.from(header.value).toString()]);
  return JSON.stringify([offset, key, value, timestamp, texts]);
}

/** Undefined: there is no such partition. */
async function endsOf(client: Client, topic: string, partition: number): Promise<readonly number[] | undefined> {
  try {
    const { earliest, offset } = await client.topic(topic).tail(partition);
    return [earliest, offset];
  } catch {
    return undefined;
  }
}

/** Resolves when the copy begins and ends where its source does. */
async function copied(topic: string, { partition = 0, from = source!, to = target! } = {}): Promise<void> {
  const isCopied = async (): Promise<boolean> => {
    const [original, copy] = await Promise.all([from, to].map((client) => endsOf(client, topic, partition)));
    return original !== undefined && JSON.stringify(original) === JSON.stringify(copy);
  };
  await eventually(isCopied, { what: `the copy of ${topic}/${partition}`, timeoutMs: 40_000, pollMs: POLL_MS });
}

/** Resolves when a complete round of state has begun after the call. */
async function stateCopied(topic: string, to: Client): Promise<void> {
  const sinceMs = Date.now();
  const isCopied = async (): Promise<boolean> => {
    const [row] = await readStatus({ env: nodePlatform, intervals: INTERVALS, target: to, topics: [topic] });
    return (row?.stateAtMs ?? 0) >= sinceMs;
  };
  await eventually(isCopied, { what: `the state of ${topic}`, timeoutMs: 40_000, pollMs: POLL_MS });
}

/**
 * Returns the first successful `mirror status` that shows a complete round of state. A report alone does not prove one,
 * because a mirror also reports as soon as a problem ends.
 */
function statusWithState(topic: string): Promise<readonly object[]> {
  const read = async (): Promise<readonly object[] | false> => {
    const { stdout } = await logdriveOk(['mirror', 'status', '--to', us!.url!, '-t', topic, '--output', 'json']);
    const rows: readonly { readonly stateAtMs: number | null }[] = JSON.parse(stdout.toString());
    return typeof rows[0]?.stateAtMs === 'number' && rows;
  };
  return eventually(read, { what: `a report of the state of ${topic}`, timeoutMs: 30_000, pollMs: POLL_MS });
}

test('is equal to its source, however often the mirror is killed, and with a second one that takes over', async () => {
  await source!.admin.createTopic({ name: 'killed' });
  let isOver = false;
  const writing = (async () => {
    const producer = source!.topic('killed', utf8).producer({ maxBatchRecords: 7 });
    for (let at = 0; !isOver; at += 1) {
      await producer.send({ key: `k${at % 10}`, value: `v${at}`, headers: { at: String(at) } });
      if (at % 50 === 0) await sleep(1);
    }
    await producer.close();
  })();
  const tail = async (): Promise<number> => {
    const [, offset = 0] = (await endsOf(target!, 'killed', 0)) ?? [];
    return offset;
  };
  for (let at = 0; at < 5; at += 1) {
    const before = await tail();
    await using _mirror = new QuickMirror('killed');
    await eventually(async () => (await tail()) > before, { what: 'the next records' });
    await sleep(at * 7);
  }
  isOver = true;
  await writing;
  await using _first = new Mirror('killed');
  await using _second = new Mirror('killed');
  await copied('killed');
  const copy = await recordsOf(target!, 'killed');
  expect(copy.length).toBeGreaterThan(100);
  expect(copy).toEqual(await recordsOf(source!, 'killed'));
});

test('follows settings, new partitions, trims, and what retention deleted while the link was down', async () => {
  await source!.admin.createTopic({ name: 'followed', retention: { maxRecords: 1_000 } });
  const append = async (count: number): Promise<void> => {
    const producer = source!.topic('followed', utf8).producer();
    for (let at = 0; at < count; at += 1) await producer.send({ value: `v${at}`, partition: 0 });
    await producer.close();
  };
  await append(10);
  {
    await using _mirror = new Mirror('followed');
    await copied('followed');
    await source!.admin.trim('followed', 4);
    await source!.admin.setPartitions('followed', 3, { anyOrder: true });
    await source!.topic('followed', utf8).append({ value: 'x', partition: 2 });
    await source!.admin.setRetention('followed', { maxAgeMs: HOUR_MS });
    await copied('followed');
    await copied('followed', { partition: 2 });
    const isSet = async () => (await target!.admin.describeTopic('followed')).retention.maxAgeMs === HOUR_MS;
    await eventually(isSet, { what: 'the new retention' });
    expect(await recordsOf(target!, 'followed', 2)).toEqual(await recordsOf(source!, 'followed', 2));
  }
  await append(100);
  await source!.admin.trim('followed', 90, 0);
  const [port] = await freePorts(1);
  await using mirror = new Mirror('followed', { more: ['--metrics', `127.0.0.1:${port}`] });
  const hasLag = async (): Promise<boolean> =>
    (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).includes('topic="followed"');
  await eventually(hasLag, { what: 'the lag of the copy' });
  await copied('followed');
  expect(await recordsOf(target!, 'followed')).toEqual(await recordsOf(source!, 'followed'));
  await source!.admin.deleteTopic('followed');
  await eventually(() => mirror.log.includes('gone in the source; the copy stays'), { what: 'a line about it' });
  await eventually(async () => !(await hasLag()), { what: 'the end of its lag', pollMs: POLL_MS });
  expect(await recordsOf(target!, 'followed')).toHaveLength(20);
});

test('has the latest record of each key of a compacted topic, at its offset', async () => {
  await source!.admin.createTopic({ name: 'keys', compaction: { tombstoneRetentionMs: HOUR_MS } });
  const keys = source!.topic('keys', utf8);
  for (let at = 0; at < 40; at += 1) await keys.append({ key: `k${at % 4}`, value: `v${at}` });
  await eu!.advance(HOUR_MS);
  await keys.append({ key: 'last', value: 'x' });
  await eventually(async () => (await recordsOf(source!, 'keys')).length < 41, { what: 'a compacted source' });
  await using _mirror = new Mirror('keys');
  await copied('keys');
  const kept = await recordsOf(source!, 'keys');
  const copy = await recordsOf(target!, 'keys');
  expect(copy).toEqual(kept);
});

test('has the streams of its source, without deleted ones, even when the topic gets them later', async () => {
  await source!.admin.createTopic({ name: 'chats' });
  const chats = source!.topic('chats', utf8);
  for (let at = 0; at < 20; at += 1) await chats.append({ key: `c${at % 4}`, value: `v${at}` });
  await using _mirror = new Mirror('chats');
  await copied('chats');
  await source!.admin.enableStreams('chats');
  await eventually(async () => (await target!.admin.describeTopic('chats')).streams === true, { what: 'streams' });
  await chats.stream('c1').delete();
  await chats.stream('c2').close();
  await copied('chats');
  const streamsOf = async (client: Client): Promise<unknown> => {
    const found: unknown[] = [];
    for await (const { stream, version, isClosed } of client.admin.listStreams('chats'))
      found.push({ stream, version, isClosed });
    return found;
  };
  await eventually(async () => JSON.stringify(await streamsOf(target!)) === JSON.stringify(await streamsOf(source!)), {
    what: 'the same streams',
  });
  expect(await streamsOf(target!)).toHaveLength(3);
});

test('can be promoted: with queues, groups and records for later, and without the mirror taking it back', async () => {
  const { admin } = source!;
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  const orders = source!.topic('orders', utf8);
  for (let at = 0; at < 10; at += 1) await orders.append({ value: `v${at}` });
  for await (const job of orders.queue('mails').jobs()) {
    await job.ack();
    if (job.offset === 4) break;
  }
  await admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 7 }]);
  const soon = await orders.appendLater({ value: 'cancelled' }, { afterMs: HOUR_MS });
  await orders.appendLater([{ value: 'a' }, { value: 'b' }], { afterMs: 2 * HOUR_MS });
  await source!.schedule('report', { everyMs: 1_000 * HOUR_MS }, { topic: 'orders', value: 'run' });
  await using mirror = new QuickMirror('orders*');
  await copied('orders');
  expect(await statusWithState('orders')).toMatchObject([
    { topic: 'orders', copied: 10, sourceTail: 10, lagRecords: 0, reportedAtMs: expect.any(Number) },
  ]);
  await soon.cancel();
  const copy = target!.topic('orders', utf8);
  await expect(copy.append({ value: 'x' })).rejects.toThrow('is a mirror of');
  expect((await target!.admin.describeGroup('billing')).partitions[0]).toMatchObject({ next: 7 });

  expect(await promote('orders')).toMatch(/orders\/0: copied below offset 10, the last one of 20.*\n.*queues mails\n/s);
  expect((await copy.append({ value: 'x' })).offset).toBe(10);
  const schedules: string[] = [];
  for await (const { name } of target!.schedules()) schedules.push(name);
  expect(schedules).toEqual(['report']);
  const values: string[] = [];
  for await (const job of copy.queue('mails').jobs()) {
    values.push(job.value);
    await job.ack();
    if (values.length === 6) break;
  }
  // Jobs that the source's worker had prefetched and returned alternate with new ones.
  expect(values.toSorted()).toEqual(['v5', 'v6', 'v7', 'v8', 'v9', 'x']);
  // The clock of the source is ahead.
  await us!.advance(5 * HOUR_MS);
  await eventually(async () => (await recordsOf(target!, 'orders')).some((record) => record.includes('"b"')), {
    what: 'records for later',
  });
  // The source is still there, and so is the mirror.
  await orders.append({ value: 'late' });
  await eventually(() => mirror.log.includes('has records of its own in the target'), {
    what: 'a refusal',
    timeoutMs: 30_000,
  });
  expect((await logdrive(['mirror', 'promote', '--to', us!.url!, '-t', 'orders'])).code).toBe(2);
});

test('is recreated after a drill with its group state and delayed records, even without new writes', async () => {
  const { admin } = source!;
  await admin.createTopic({ name: 'trial' });
  const trial = source!.topic('trial', utf8);
  for (let at = 0; at < 5; at += 1) await trial.append({ value: `v${at}` });
  await admin.savePositions('idle', [{ topic: 'trial', partition: 0, next: 3 }]);
  await trial.appendLater({ value: 'later' }, { afterMs: 100 * HOUR_MS });
  await using _mirror = new QuickMirror('trial');
  await copied('trial');
  const positionOf = async (): Promise<number | undefined> => {
    const { partitions } = await target!.admin.describeGroup('idle');
    return partitions.find(({ topic }) => topic === 'trial')?.next;
  };
  await statusWithState('trial');
  expect(await promote('trial')).toContain('1 delayed record');
  await target!.admin.deleteTopic('trial');
  await eventually(async () => (await endsOf(target!, 'trial', 0))?.[1] === 5, { what: 'a copy', timeoutMs: 30_000 });
  await statusWithState('trial');
  expect(await positionOf()).toBe(3);
  expect(await promote('trial')).toContain('1 delayed record');
});

test('is never the copy of itself', async () => {
  await source!.admin.createTopic({ name: 'own' });
  const { code, stderr } = await logdrive(['mirror', '--from', eu!.url!, '--to', eu!.url!, '-t', 'own']);
  expect([code, stderr]).toEqual([2, expect.stringContaining('the same cluster')]);
  await source!.topic('own', utf8).append({ value: 'still mine' });
});

test('can fail back, and deletes nothing until the operator names the offset', async () => {
  await source!.admin.createTopic({ name: 'back' });
  const [there, here] = [source!.topic('back', utf8), target!.topic('back', utf8)];
  await source!.admin.ensureQueue({ topic: 'back', name: 'mails', from: 'earliest', deadLetters: false });
  for (let at = 0; at < 10; at += 1) await there.append({ value: `v${at}` });
  {
    await using _mirror = new Mirror('back');
    await stateCopied('back', target!);
  }
  await promote('back');
  for (const value of ['us1', 'us2']) await here.append({ value });
  for await (const job of here.queue('mails').jobs()) {
    await job.ack();
    if (job.offset === 10) break;
  }
  await there.append({ value: 'lost' });
  const way = { from: us!, to: eu! };
  {
    await using mirror = new Mirror('back', way);
    await eventually(() => mirror.log.includes('--discard-from back/0:10-11'), { what: 'the flag that it needs' });
    expect(mirror.log).toContain('in partition 0 from offset 10 on (the source ends at 12, the target at 11)');
  }
  expect(await recordsOf(source!, 'back')).toHaveLength(11);
  {
    await using _mirror = new Mirror('back', { ...way, more: ['--discard-from', 'back/0:10-11'] });
    await copied('back', { from: target!, to: source! });
    await stateCopied('back', source!);
  }
  await promote('back', eu!);
  expect(await recordsOf(source!, 'back')).toEqual(await recordsOf(target!, 'back'));
  await there.append({ value: 'eu again' });
  for await (const job of there.queue('mails').jobs()) {
    await job.ack();
    if (job.value === 'eu again') break;
  }
  // What is the same on both sides is not copied again.
  const { id } = await target!.admin.describeTopic('back');
  {
    await using _mirror = new Mirror('back');
    await stateCopied('back', target!);
    expect((await target!.admin.describeTopic('back')).id).toBe(id);
  }
  await promote('back');
  expect((await recordsOf(target!, 'back')).at(-1)).toContain('eu again');
  await here.append({ value: 'us again' });
  for await (const job of here.queue('mails').jobs()) {
    // What was handled on the other side is not handled again.
    expect(job.value).toBe('us again');
    break;
  }
});
