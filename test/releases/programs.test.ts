/**
 * Programs and scripts as they were written for each release, against today's node: with the released library and
 * command line, and with today's.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import * as today from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released, VERSIONS, type Version } from '../support/released.ts';

type Library = Pick<typeof today, 'connect' | 'utf8' | 'Reject'>;

interface Program {
  readonly since: Version;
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
    since: '0.1.0',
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
    since: '0.2.0',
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
    since: '0.2.0',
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
    since: '0.2.0',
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
    since: '0.3.0',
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
    since: '0.3.0',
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
    since: '0.3.0',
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
    since: '0.3.0',
    title: 'appends on a schedule',
    async run(client, { utf8 }, name) {
      await client.admin.ensureTopic({ name });
      await client.schedule(name, { everyMs: 1_000 }, { topic: name, value: 'tick' });
      expect(await valuesOf(client.topic(name, utf8).subscribe({ from: 'earliest' }), 1)).toEqual(['tick']);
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

function testPrograms(programs: readonly Program[], load: () => Promise<Library>): void {
  test.each(programs)('$title', async ({ run }) => {
    const library = await load();
    await using client = await library.connect(address);
    await run(client, library, `program-${names++}`);
  });
}

describe("with today's library, a program", () => testPrograms(PROGRAMS, async () => today));

describe.runIf(hasReleased).each(VERSIONS)('with %s, a program', (version) => {
  const programs = PROGRAMS.filter(({ since }) => VERSIONS.indexOf(since) <= VERSIONS.indexOf(version));
  testPrograms(programs, async () => (await Released.build(version)).client());

  test("gets from its command line what it gets from today's", async () => {
    const { executable } = await Released.build(version);
    const released = async (words: readonly string[], stdin = ''): Promise<string> => {
      const running = promisify(execFile)(process.execPath, [executable, ...words, '-s', address]);
      running.child.stdin!.end(stdin);
      return (await running).stdout;
    };
    const current = async (words: readonly string[]): Promise<string> =>
      `${(await logdriveOk([...words, '-s', address])).stdout}`;
    const topic = `script-${names++}`;
    await released(['topic', 'create', topic]);
    await released(['produce', topic], 'one\n');
    for (const words of [
      ['consume', topic, '-e', '-o', '@2025-12-01T08:00Z', '--json'],
      ['topic', 'info', topic, '--output', 'json'],
    ]) {
      expect(JSON.parse(await current(words))).toMatchObject(JSON.parse(await released(words)));
    }
  });
});

test('the routes for operations respond', async () => {
  for (const path of ['/livez', '/readyz', '/startupz', '/metrics', '/version']) {
    expect((await fetch(`http://${address}${path}`)).status, path).toBe(200);
  }
});
