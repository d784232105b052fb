/**
 * Programs and scripts as they were written for the previous release. They run with the library, the command line and
 * the node of either release.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import * as today from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { logdriveOk } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';
import { newFolder, startNode } from './support/stored-node.ts';

type Library = Pick<typeof today, 'connect' | 'utf8' | 'Reject'>;

interface Program {
  readonly title: string;
  /** @param name Unused so far, for a topic and whatever else needs a name. */
  run(client: today.Client, library: Library, name: string): Promise<void>;
}

async function valuesOf(records: AsyncIterable<{ readonly value: string }>, count: number): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) if (values.push(value) === count) break;
  return values;
}

const PROGRAMS: readonly Program[] = [
  {
    title: 'produces, subscribes, trims and deletes',
    async run(client, { utf8 }, name) {
      await client.admin.createTopic({ name });
      const topic = client.topic(name, utf8);
      const received = valuesOf(topic.subscribe({ from: 'earliest' }), 4);
      await topic.appendBatch([{ value: 'a' }, { value: 'b' }]);
      const producer = topic.producer();
      const acks = await Promise.all(['c', 'd'].map((value) => producer.send({ value })));
      await producer.close();
      expect([acks.map(({ offset }) => offset), await received]).toEqual([
        [2, 3],
        ['a', 'b', 'c', 'd'],
      ]);
      await client.admin.trim(name, 2);
      expect((await topic.read()).records.map(({ value }) => value)).toEqual(['c', 'd']);
      await client.admin.deleteTopic(name);
      await expect(client.admin.describeTopic(name)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    },
  },
  {
    title: 'consumes in a group, under a lock',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      const topic = client.topic(name, utf8);
      await topic.appendBatch([{ value: 'a' }, { value: 'b' }]);
      await client.admin.savePositions(name, [{ topic: name, partition: 0, next: 1 }]);
      await using _lock = await client.lock(`${name}-lock`);
      expect(await valuesOf(topic.subscribe({ group: name }), 1)).toEqual(['b']);
    },
  },
  {
    title: 'works on a queue, and redrives a dead letter',
    async run(client, { utf8, Reject }, name) {
      await client.admin.ensureTopic({ name });
      await client.admin.ensureQueue({ topic: name, name: 'q', deadLetters: `${name}-dead` });
      const topic = client.topic(name, utf8);
      await topic.appendBatch([{ value: 'good' }, { value: 'bad' }]);
      const seen: string[] = [];
      await using _worker = topic.queue('q').work(({ value }) => {
        const isFirst = !seen.includes(value);
        seen.push(value);
        if (value === 'bad' && isFirst) throw new Reject('not now');
      });
      expect(await valuesOf(client.topic(`${name}-dead`, utf8).subscribe({ from: 'earliest' }), 1)).toEqual(['bad']);
      await eventually(async () => (await client.admin.redriveQueue(name, 'q')) === 1, { what: 'the redrive' });
      await eventually(() => seen.length === 3, { what: 'the redriven job' });
      expect(seen.sort()).toEqual(['bad', 'bad', 'good']);
    },
  },
  {
    title: 'appends to a stream with a condition, and closes and deletes it',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name, streams: true, partitions: 2 });
      const stream = client.topic(name, utf8).stream('chat');
      await stream.append('a', { ifVersion: 'new' });
      await expect(stream.append('b', { ifVersion: 'new' })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
      await stream.close();
      expect(await valuesOf(stream.read(), 2)).toEqual(['a']);
      await stream.delete();
    },
  },
  {
    title: 'delays one record and cancels another',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      const topic = client.topic(name, utf8);
      const canceled = await topic.appendLater({ value: 'never' }, { afterMs: 600_000 });
      await topic.appendLater({ value: 'soon' }, { afterMs: 10 });
      expect(await canceled.cancel()).toBe(true);
      expect(await valuesOf(topic.subscribe({ from: 'earliest' }), 1)).toEqual(['soon']);
    },
  },
  {
    title: 'commits and rolls back in an outbox',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      const outbox = client.outbox(name, { check: () => 'rollback' });
      await (await outbox.prepare([{ topic: name, value: 'lost' }], { ref: '1' })).rollback();
      await (await outbox.prepare([{ topic: name, value: 'kept' }], { ref: '2' })).commit();
      expect(await valuesOf(client.topic(name, utf8).subscribe({ from: 'earliest' }), 1)).toEqual(['kept']);
    },
  },
  {
    title: 'runs a step once, and waits for an answer',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      await client.admin.ensureQueue({ topic: name, name: 'q', steps: true });
      const topic = client.topic(name, utf8);
      await topic.append({ value: 'order' });
      const asked: string[] = [];
      let answer: unknown;
      await using _worker = topic.queue('q').work(async (job) => {
        await job.step('ask', () => asked.push(job.id));
        answer = await job.waitFor('approval');
      });
      await topic.queue('q').answer(await eventually(() => asked[0], { what: 'the step' }), 'approval', 'yes');
      await eventually(() => answer === 'yes', { what: 'the answer' });
      expect(asked).toHaveLength(1);
    },
  },
  {
    title: 'appends on a schedule',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      await client.schedule(name, { everyMs: 1_000 }, { topic: name, value: 'tick' });
      expect(await valuesOf(client.topic(name, utf8).subscribe({ from: 'earliest' }), 1)).toEqual(['tick']);
    },
  },
  {
    title: 'finds a failed job, reads its error, runs it now, and redrives it',
    async run(client, { utf8 }, name) {
      const { admin } = client;
      await admin.ensureTopic({ name });
      await admin.ensureQueue({ topic: name, name: 'q', maxDeliveries: 2, backoffMs: [600_000] });
      const topic = client.topic(name, utf8);
      await topic.append({ key: 'ann', value: 'mail' });
      let runs = 0;
      const handler = (): void => {
        if (++runs <= 2) throw new TypeError('no address');
      };
      await using _worker = topic.queue('q').work(handler, { onFailed: () => undefined });
      const jobIn = (wanted: string) =>
        eventually(async () => (await listOf(admin.findJobs(name, 'q', 'ann'))).find(({ state }) => state === wanted), {
          what: `a ${wanted} job`,
        });
      const { job } = await jobIn('postponed');
      const attempt = await eventually(async () => (await admin.getJob(name, 'q', job))?.attempts?.[0], {
        what: 'the attempt',
      });
      expect(attempt.error).toMatchObject({ name: 'TypeError', message: 'no address' });
      expect(await admin.runJob(name, 'q', job)).toBe(true);
      await jobIn('dead');
      await eventually(async () => (await admin.redriveQueue(name, 'q')) === 1, { what: 'the redrive' });
      await eventually(() => runs === 3, { what: 'the redriven job' });
    },
  },
  {
    title: 'sleeps in a job, and waits with a timeout',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      await client.admin.ensureQueue({ topic: name, name: 'q', steps: true });
      const topic = client.topic(name, utf8);
      await topic.append({ value: 'order' });
      const answers: unknown[] = [];
      await using _worker = topic.queue('q').work(async (job) => {
        await job.sleep('pause', 10);
        answers.push(await job.waitFor('approval', { timeoutMs: 10 }));
      });
      await eventually(() => answers.length > 0, { what: 'the timeout' });
      expect(answers).toEqual([undefined]);
    },
  },
  {
    title: 'changes a queue and its topic, and deletes both',
    async run({ admin }, _, name) {
      await admin.ensureTopic({ name });
      await admin.ensureQueue({ topic: name, name: 'q' });
      await admin.setQueue(name, 'q', { holdMs: 5_000, expiresAfterMs: 86_400_000 });
      await admin.setPartitions(name, 2);
      await admin.setRetention(name, { maxRecords: 100 });
      await admin.enableStreams(name);
      expect(await admin.describeTopic(name)).toMatchObject({ streams: true, retention: { maxRecords: 100 } });
      expect((await admin.describeQueue(name, 'q')).partitions).toHaveLength(2);
      await admin.deleteQueue(name, 'q');
      await admin.deleteTopic(name);
    },
  },
  {
    title: 'deduplicates, delays, replaces and cancels named jobs, and awaits a result',
    async run(client, { utf8 }, name) {
      const { admin } = client;
      await admin.ensureTopic({ name, streams: true });
      await admin.ensureQueue({ topic: name, name: 'q', history: true, concurrency: 2, jitterPercent: 10 });
      const topic = client.topic(name, utf8);
      const far = { afterMs: 86_400_000 };
      const first = await topic.enqueue({ name: 'reminder', value: 'first' }, far);
      expect(await topic.enqueue({ name: 'reminder', value: 'again' })).toMatchObject({ id: first.id, isNew: false });
      const { id } = await topic.enqueue({ name: 'reminder', value: 'last' }, { afterMs: 10, replace: true });
      await topic.enqueue({ name: 'canceled', value: 'never' }, far);
      expect(await admin.dropJobs(name, 'q', { name: 'canceled' })).toBe(1);
      await using _worker = topic.queue('q').work(({ value }) => ({ sent: value }));
      expect(await topic.queue('q').result(id)).toEqual({ sent: 'last' });
    },
  },
  {
    title: 'gives jobs a key, a name, a delay, a priority and their own retries',
    async run(client, _, name) {
      const queue = await client.queue<string>(name);
      await queue.enqueue([{ value: 'bulk' }, { value: 'urgent', priority: 2 }]);
      const reminder = { key: 'ann', name: 'reminder', value: 'never' };
      await queue.enqueue({ ...reminder, afterMs: 86_400_000 });
      const receipt = { key: 'ann', name: 'receipt', value: 'flaky', keepNameMs: 86_400_000 };
      const { id } = await queue.enqueue({ ...receipt, maxDeliveries: 100, backoffMs: [1] });
      const started: string[] = [];
      const handler = ({ value, deliveries }: today.Job<string, string>): string => {
        started.push(value);
        if (value === 'flaky' && deliveries === 1) throw new Error('try again');
        return `sent ${value}`;
      };
      await using _worker = queue.work(handler, { concurrency: 1, onFailed: () => undefined });
      expect(await queue.result({ key: 'ann', name: 'receipt' })).toBe('sent flaky');
      expect(started[0]).toBe('urgent');
      expect(await queue.enqueue(receipt)).toEqual({ id, isNew: false });
      expect(await queue.dropJobs({ key: 'ann', name: 'reminder' })).toBe(1);
    },
  },
  {
    title: 'stores, runs, pauses and deletes a schedule',
    async run(client, { utf8 }, name) {
      const { admin } = client;
      await admin.ensureTopic({ name });
      const topic = client.topic(name, utf8);
      await admin.storeSchedule(name, { cron: '@yearly', timeZone: 'Europe/Berlin' }, { topic, value: 'digest' });
      await client.runSchedule(name);
      expect(await valuesOf(topic.subscribe({ from: 'earliest' }), 1)).toEqual(['digest']);
      await admin.pauseSchedule(name);
      expect(await admin.describeSchedule(name)).toMatchObject({ status: 'paused' });
      await admin.deleteSchedule(name);
    },
  },
  {
    title: 'resumes at a cursor, and notices a recreated topic',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      const topic = client.topic(name, utf8);
      await topic.append({ value: 'a' });
      const from = (await topic.read()).cursor!;
      await topic.append({ value: 'b' });
      expect(await valuesOf(topic.subscribe({ from }), 1)).toEqual(['b']);
      await client.admin.deleteTopic(name);
      await client.admin.ensureTopic({ name });
      await expect(client.topic(name, utf8).read({ from })).rejects.toMatchObject({ code: 'STALE_TOKEN' });
    },
  },
];

let broker: Broker;
let address: string;
let names = 0;

beforeAll(async () => {
  broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  await broker.ready();
  address = new URL(broker.url!).host;
});
afterAll(() => broker.stop());

function testPrograms(load: () => Promise<Library>): void {
  test.each(PROGRAMS)('$title', async ({ run }) => {
    const library = await load();
    await using client = await library.connect(address);
    await run(client, library, `program-${names++}`);
  });
}

describe("with today's library, a program", () => testPrograms(async () => today));

describe.runIf(hasReleased)('with the previous release, a program', () => {
  testPrograms(async () => (await Released.build()).client());

  test("gets from its command line what it gets from today's", async () => {
    const run = await (await Released.build()).commandLine();
    const released = async (words: readonly string[], stdin = ''): Promise<string> =>
      `${(await logdriveOk([...words, '-s', address], { run, stdin })).stdout}`;
    const current = async (words: readonly string[]): Promise<string> =>
      `${(await logdriveOk([...words, '-s', address])).stdout}`;
    const topic = `script-${names++}`;
    await released(['topic', 'create', topic]);
    await released(['produce', topic], 'one\n');
    for (const words of [
      ['consume', topic, '-e', '-o', '@2025-12-01T08:00Z', '--json'],
      ['topic', 'info', topic, '--output', 'json'],
    ]) {
      // An idle log appends a proof of its last flush, which adds to its size. Such a round is repeated.
      let ours: string;
      let theirs: string;
      do {
        ours = await current(words);
        theirs = await released(words);
      } while (ours !== (await current(words)));
      expect(JSON.parse(ours)).toMatchObject(JSON.parse(theirs));
    }
  });
});

test.runIf(hasReleased)(
  'no program raises the level of an upgraded node, so the previous release can take it back',
  async () => {
    const dataDir = newFolder();
    const rounds = [
      { side: PREVIOUS, libraries: [] },
      { side: 'today', libraries: [today, await (await Released.build()).client()] },
      { side: PREVIOUS, libraries: [today] },
    ] as const;
    for (const { side, libraries } of rounds) {
      await using node = await startNode(side, dataDir);
      for (const library of libraries) {
        await using client = await library.connect(node.address);
        for (const { run } of PROGRAMS) await run(client, library, `program-${names++}`);
        expect((await client.admin.cluster()).featureLevel).toBe(LEVEL_MIN);
        expect(await (await fetch(`http://${node.address}/readyz?verbose`)).text()).toContain('no damage known');
      }
    }
  },
);

test('the routes for operations respond', async () => {
  for (const path of ['/livez', '/readyz', '/startupz', '/metrics', '/version']) {
    expect((await fetch(`http://${address}${path}`)).status, path).toBe(200);
  }
});
