/**
 * The options of jobs and the state of their queue are exported at different moments. Each story records both exports
 * after each of its events. A copy is then made from every pair of them, together with all records.
 */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, type Job, utf8 } from '../../../src/client/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { ignoring } from '../../../src/tools/copy/refusal.ts';
import { pairwise } from '../../support/pairwise.ts';
import { DAY_MS, Scene } from '../backup/support/scene.ts';
import { copy, HOUR_MS, intercepted, listOf, Region, until } from '../mirror/support.ts';

interface Options {
  readonly name?: string;
  readonly keepNameMs?: number;
  readonly priority?: number;
  readonly maxDeliveries?: number;
  readonly afterMs?: number;
  readonly replace?: boolean;
}

interface StoryJob extends Options {
  readonly value: string;
  readonly id: string;
  /** The number of moments before it was enqueued. */
  readonly added: number;
}

interface Moment {
  readonly admission: unknown;
  readonly queue: unknown;
  /** The states of the unfinished and dead jobs, by id. */
  readonly states: ReadonlyMap<string, string>;
}

const PARTITION = { topic: 'mails', partition: 0 };
const MONTH_MS = 30 * DAY_MS;

const mailsOf = (client: Client) => client.topic('mails', utf8);

class Story {
  readonly eu: Region;
  /** The accepted jobs. A copy that runs any other record fails. */
  readonly jobs: StoryJob[] = [];
  readonly moments: Moment[] = [];
  /** The first moment whose queue a backup or mirror may combine with the last records. */
  queuesFrom = 0;

  constructor(eu: Region) {
    this.eu = eu;
  }

  async enqueue(value: string, options: Options = {}): Promise<string> {
    const { id } = await mailsOf(this.eu.client).enqueue({ value, ...options });
    this.jobs.push({ value, id, added: this.moments.length, ...options });
    return id;
  }

  /** An outbox appends its job although the name is taken. */
  async duplicate(name: string): Promise<void> {
    await using outbox = this.eu.client.outbox('orders', { check: () => 'rollback' });
    await (await outbox.prepare({ topic: 'mails', value: 'duplicate', name, priority: 9 })).commit();
  }

  /** Settles the next jobs, one with each function. */
  async settle(...acts: readonly ((job: Job<string, string>) => Promise<void>)[]): Promise<void> {
    for (const act of acts) {
      for await (const job of mailsOf(this.eu.client).queue('send').jobs()) {
        await act(job);
        break;
      }
    }
    const isWritten = async () => (await this.eu.admin.describeQueue('mails', 'send')).partitions[0]!.leaving === 0;
    await until('the dead letters', isWritten);
  }

  /** Lets retention pass all records. */
  async carry(): Promise<void> {
    const { admin, broker, client } = this.eu;
    const { offset: tail } = await mailsOf(client).tail();
    await admin.setRetention('mails', { maxAgeMs: HOUR_MS });
    await admin.snapshot('mails', 0);
    await broker.advance(2 * HOUR_MS);
    await until('retention to pass the jobs', async () => (await mailsOf(client).tail()).earliest >= tail);
    this.queuesFrom = this.moments.length;
  }

  async moment(): Promise<void> {
    const { admin } = this.eu;
    const listed = await listOf(admin.listJobs('mails', 'send'));
    const dead = await listOf(admin.listJobs('mails', 'send', { state: 'dead' }));
    this.moments.push({
      admission: await admin.run('exportAdmission', PARTITION),
      queue: await admin.run('exportJobs', { ...PARTITION, queue: 'send', level: 12 }),
      states: new Map([...listed, ...dead].map(({ job, state }) => [job, state])),
    });
  }

  /** Makes a client of the source answer with the exports of two moments. */
  replaying(options: number, queue: number): (client: Client) => Client {
    return (client) =>
      intercepted(client, async (_, [operation], call) => {
        if (operation === 'exportAdmission') return this.moments[options]!.admission;
        return operation === 'exportJobs' ? this.moments[queue]!.queue : await call();
      });
  }

  /** The state of a job in a copy whose queue is from this moment. Undefined if the job has ended or is replaced. */
  stateOf({ id, added, afterMs }: StoryJob, queue: number): string | undefined {
    if (added > queue) return afterMs === undefined ? 'waiting' : 'postponed';
    return this.moments[queue]!.states.get(id);
  }
}

const ack = (job: Job<string, string>): Promise<void> => job.ack();
const reject = (job: Job<string, string>): Promise<void> => job.reject('no');

const STORIES: Readonly<Record<string, (story: Story) => Promise<void>>> = {
  async 'a new queue revives finished jobs'(story) {
    const { admin, broker } = story.eu;
    await story.enqueue('plain');
    await story.enqueue('earlier', { name: 'twice', priority: 1 });
    await story.settle(ack, ack);
    await story.enqueue('later', { name: 'twice', priority: 2 });
    await story.enqueue('failing', { priority: 4, maxDeliveries: 7 });
    await story.enqueue('urgent', { name: 'urgent', priority: 5, maxDeliveries: 2 });
    await story.settle(ack, ack, ack);
    await broker.advance(2 * DAY_MS);
    await story.moment();
    await admin.deleteQueue('mails', 'send');
    await admin.ensureQueue({ topic: 'mails', name: 'send', from: 'earliest' });
    await story.moment();
    await story.settle((job) => job.postpone({ afterMs: MONTH_MS }), reject);
    await story.moment();
    await story.eu.admin.runJob('mails', 'send', story.jobs.at(-1)!.id);
    await story.settle(ack, ack, ack);
    await broker.advance(2 * DAY_MS);
    await story.moment();
  },

  async 'a name is duplicated, replaced and reused'(story) {
    await story.enqueue('plain');
    await story.moment();
    await story.enqueue('old', { name: 'sync', afterMs: MONTH_MS });
    await story.duplicate('sync');
    await story.moment();
    const id = await story.enqueue('new', { name: 'sync', replace: true, afterMs: MONTH_MS, priority: 2 });
    await story.eu.admin.runJob('mails', 'send', id);
    await story.moment();
    await story.duplicate('sync');
    await story.settle(ack);
    await story.enqueue('again', { name: 'sync', priority: 1, maxDeliveries: 3 });
    await story.moment();
  },

  async 'a dead job is replaced, and then redriven'(story) {
    await story.enqueue('first', { name: 'sync', priority: 3, maxDeliveries: 2 });
    await story.moment();
    await story.settle(reject);
    await story.enqueue('second', { name: 'sync', replace: true });
    await story.settle(ack);
    await story.moment();
    await story.eu.admin.redriveQueue('mails', 'send');
    await story.moment();
  },

  async 'jobs are carried'(story) {
    await story.moment();
    await story.enqueue('old', { name: 'sync', afterMs: MONTH_MS, priority: 1 });
    await story.enqueue('urgent', { name: 'urgent', afterMs: MONTH_MS, priority: 5, maxDeliveries: 2 });
    await story.moment();
    await story.enqueue('new', { name: 'sync', replace: true, afterMs: MONTH_MS, priority: 2 });
    await story.carry();
    await story.moment();
  },
};

async function tell(eu: Region, events: (story: Story) => Promise<void>, streams = false): Promise<Story> {
  await eu.admin.createTopic({ name: 'mails', streams });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'send' });
  const story = new Story(eu);
  await events(story);
  return story;
}

/** Runs the jobs that are due. @returns each with the options that it has, and with the holder of its name. */
async function run({ admin, broker }: Region): Promise<readonly object[]> {
  const ran: object[] = [];
  const handle = async ({ id, value, name }: Job<string, string>): Promise<void> => {
    const { priority = 0, maxDeliveries } = await admin.getJob('mails', 'send', id);
    const holder = name && (await admin.getJob('mails', 'send', { name }).catch(ignoring('NOT_FOUND')))?.job;
    ran.push({ value, priority, maxDeliveries, holder });
  };
  const worker = mailsOf(broker.client()).queue('send').work(handle, { concurrency: 1 });
  await broker.idle();
  await worker.drain();
  return ran;
}

async function expectJobs(story: Story, options: number, queue: number, us: Region): Promise<void> {
  const pair = `options of moment ${options}, queue of moment ${queue}`;
  const isReplaced = (job: StoryJob): boolean =>
    story.jobs.some(({ name, replace, added }) => {
      if (name !== job.name || replace !== true || added <= Math.max(queue, job.added)) return false;
      // Newer options know that the job had died, and was not replaced.
      return options < added || story.stateOf(job, added) !== 'dead';
    });
  const inState = (state: string): readonly StoryJob[] =>
    story.jobs.filter((job) => story.stateOf(job, queue) === state && (state === 'dead' || !isReplaced(job)));
  const unfinished = new Set([...inState('waiting'), ...inState('postponed')]);
  const expected = (state: string): readonly object[] =>
    inState(state)
      .toSorted((a, b) => (b.priority ?? 0) - (a.priority ?? 0))
      .map(({ value, priority = 0, maxDeliveries, name }) => {
        const latest = story.jobs.findLast((job) => name !== undefined && job.name === name && unfinished.has(job));
        return { value, priority, maxDeliveries, holder: latest?.id };
      });
  expect.soft(await run(us), pair).toEqual(expected('waiting'));
  if (inState('postponed').length > 0) {
    await us.broker.advance(2 * MONTH_MS);
    expect.soft(await run(us), pair).toEqual(expected('postponed'));
  }
  const { partitions } = await us.admin.describeQueue('mails', 'send');
  expect.soft(partitions[0]!.jobs, pair).toMatchObject({ waiting: 0, postponed: 0 });
  for (const { id, priority, maxDeliveries } of inState('dead')) {
    expect.soft(await us.admin.getJob('mails', 'send', id), pair).toMatchObject({ priority, maxDeliveries });
  }
}

const MOVES = ['restore', 'promotion'];

describe.each(MOVES)('after a %s from any two moments, jobs have their options', (move) => {
  test.each(Object.entries(STORIES))('%s', async (_, events) => {
    await using scene = await Scene.startOneCluster();
    await using eu = await Region.start();
    const story = await tell(eu, events);
    const moments = [...story.moments.keys()];
    const pairs = moments.flatMap((options) => moments.slice(story.queuesFrom).map((queue) => ({ options, queue })));
    // pairwise() prefers earlier rows, so this order gives each move about half of the pairs.
    const rows = pairs.flatMap((pair) =>
      ((pair.options + pair.queue) % 2 === 0 ? MOVES : MOVES.toReversed()).map((by) => ({ ...pair, by })),
    );
    for (const { options, queue } of pairwise(rows).filter(({ by }) => by === move)) {
      await using us = await Region.start();
      const source = story.replaying(options, queue);
      if (move === 'restore') {
        await scene.save(`${options}-${queue}`, { client: source(eu.client) });
        await scene.restore(`${options}-${queue}`, { client: us.client });
      } else {
        await copy(eu, us, ['mails'], { source });
        await us.promote();
      }
      await expectJobs(story, options, queue, us);
    }
  });
});

test('a name keeps one job if its topic got its first options between the exports', async () => {
  await using scene = await Scene.startOneCluster();
  await using eu = await Region.start();
  await using us = await Region.start();
  const story = await tell(eu, async (told) => {
    await told.moment();
    await told.enqueue('old', { name: 'sync', afterMs: MONTH_MS });
    await told.enqueue('other', { name: 'other', afterMs: MONTH_MS, priority: 1 });
    await told.moment();
    await told.duplicate('other');
    await told.enqueue('new', { name: 'sync', replace: true, afterMs: MONTH_MS, priority: 2 });
    await told.moment();
  });
  await scene.save('backup', { client: story.replaying(0, 1)(eu.client) });
  await scene.restore('backup', { client: us.client });
  await expectJobs(story, 0, 1, us);
});

test.each([
  { by: 'an outbox', streams: false },
  { by: 'an outbox', streams: true },
  { by: 'enqueue()', streams: true },
])('$by replaces a redriven job of a restored, paused queue (streams: $streams)', async ({ by, streams }) => {
  await using scene = await Scene.startOneCluster();
  await using eu = await Region.start();
  await using us = await Region.start();
  const events = async (told: Story): Promise<void> => {
    await told.enqueue('old', { name: 'sync', keepNameMs: 0 });
    await told.settle(reject);
    await eu.admin.redriveQueue('mails', 'send');
    await eu.admin.setQueue('mails', 'send', { paused: true });
  };
  await tell(eu, events, streams);
  await scene.save('backup', { client: eu.client });
  await scene.restore('backup', { client: us.client });
  const job = { value: 'new', name: 'sync', replace: true };
  await using outbox = us.client.outbox('orders', { check: () => 'rollback' });
  if (by === 'enqueue()') await mailsOf(us.client).enqueue(job);
  else await (await outbox.prepare({ topic: 'mails', ...job })).commit();
  await us.admin.setQueue('mails', 'send', { paused: false });
  expect(await run(us)).toMatchObject([{ value: 'new' }]);
});

test('no job starts while the options of imported jobs cannot be read, and the queue says so', async () => {
  await using scene = await Scene.startOneCluster();
  await using eu = await Region.start();
  await using us = await Region.start();
  const story = await tell(eu, STORIES['a new queue revives finished jobs']!);
  await scene.save('backup', { client: story.replaying(0, 1)(eu.client) });
  const client = intercepted(us.client, (_, [operation], call) => {
    if (operation === 'promoteTopic') vi.spyOn(Reads.prototype, 'read').mockResolvedValue({ kind: 'damaged' } as never);
    return call();
  });
  onTestFinished(() => void vi.restoreAllMocks());
  await scene.restore('backup', { client });
  const [{ blocked } = { blocked: '' }] = (await us.admin.describeQueue('mails', 'send')).partitions;
  expect(blocked).toMatch(/options of imported jobs.*offset 1 cannot be read/);
  vi.restoreAllMocks();
  await expectJobs(story, 0, 1, us);
});
