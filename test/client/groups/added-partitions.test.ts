/** The members of a group start an added partition after the group has handled the records that preceded it. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { Requests } from '../../../src/client/connection/requests.ts';
import { GroupProgress } from '../../../src/client/consumer/group-progress.ts';
import { type Admin, type GroupSubscribeOptions, json } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { type Entry, grownTopic, Projection, startTopic } from '../support/grown-topic.ts';

type Topic = Awaited<ReturnType<typeof startTopic>>;
type Options = Partial<GroupSubscribeOptions>;

/** Starts members that read nothing until each has its share of the partitions. */
async function join({ open }: Topic, options: readonly Options[]) {
  const members = options.map((own) => open().subscribe({ group: 'billing', sessionMs: 3_000, ...own }));
  await sleep(1_000);
  const ownerOf = (partition: number) => members.find(({ partitions }) => partitions.includes(partition))!;
  return { members, ownerOf };
}

async function waitsIn(admin: Admin) {
  return (await admin.describeGroup('billing', { details: true })).partitions.map(({ waitsFor }) => waitsFor);
}

const until = (projection: Projection, count: number, timeoutMs = 20_000) =>
  eventually(() => projection.count >= count, { what: `${count} records`, timeoutMs });

test.each<Options>([{}, { saveMs: 3_600_000 }, { saveMs: false }])(
  'a new group of three members with %o keeps the order across three growths',
  async (options) => {
    const topic = await startTopic(1, 3);
    await topic.write(10);
    for (const count of [2, 4, 8]) await topic.grow(count);
    const { members } = await join(topic, [options, options, options]);
    const projection = new Projection();
    for (const member of members) void projection.read(member);
    await until(projection, topic.written.count, 12_000);
    expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
    expect(topic.warnings()).toEqual([]);
  },
);

test('the output of exactlyOnce has the order of each key', async () => {
  const topic = await grownTopic(4, 3);
  await topic.admin.createTopic({ name: 'output' });
  const { members } = await join(topic, [{}, {}]);
  const output = topic.broker.client().topic('output', json<number>());
  for (const member of members) {
    void member.run(({ records, append }) => records.map(({ key, value }) => append({ topic: output, key, value })), {
      exactlyOnce: true,
      concurrency: 4,
      maxRecords: 5,
    });
  }
  const projection = new Projection();
  void projection.read(output.subscribe());
  await until(projection, topic.written.count);
  expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
});

test('a stuck member holds back the added partition without a time limit, and the group shows that', async () => {
  const topic = await grownTopic();
  const { members } = await join(topic, [{}, {}]);
  const projection = new Projection();
  let isStuck = true;
  const handle = async ({ records }: { records: readonly Entry[] }) => {
    if (isStuck && records[0]!.partition === 0) throw new Error('the database is down');
    for (const record of records) await projection.apply(record);
  };
  for (const member of members) void member.run(handle);
  await sleep(200_000);
  expect(projection.count).toBe(0);
  expect(await waitsIn(topic.admin)).toEqual([undefined, { partition: 0, offset: topic.tail }]);
  expect(topic.warnings().filter((line) => line.includes('has waited for a minute'))).toHaveLength(1);
  isStuck = false;
  await until(projection, topic.written.count, 40_000);
  expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
  await sleep(500);
  expect(await waitsIn(topic.admin)).toEqual([undefined, undefined]);
});

test('members that seek back in onGained wait, although the saved positions are at the tail', async () => {
  const topic = await grownTopic();
  const { partitions } = await topic.admin.describeTopic('accounts');
  const positions = partitions.map(({ partition, tail }) => ({ topic: 'accounts', partition, next: tail }));
  await topic.admin.run('savePositions', { group: 'billing', positions });
  const rewinding = (at: number): Options => ({
    async onGained(gained) {
      await sleep(gained.includes(0) ? 3_000 : 0);
      for (const partition of gained) members[at]!.seek('earliest', partition);
    },
  });
  const members = [0, 1].map((at) => topic.open().subscribe({ group: 'billing', ...rewinding(at) }));
  const projection = new Projection();
  for (const member of members) void projection.read(member);
  await until(projection, topic.written.count);
  expect(members.map((member) => member.partitions.length)).toEqual([1, 1]);
  expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
});

test('running members that seek back wait again', async () => {
  const topic = await grownTopic();
  const { members } = await join(topic, [{}, {}]);
  let projection = new Projection();
  for (const member of members)
    void member.run(async ({ records }) => {
      for (const record of records) await projection.apply(record);
    });
  await until(projection, topic.written.count);
  await sleep(5);
  projection = new Projection();
  for (const member of members) member.seek('earliest');
  await until(projection, topic.written.count);
  expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
});

test('records that a crash repeats still come before the added partition', async () => {
  const topic = await grownTopic();
  const { ownerOf } = await join(topic, [{}, {}]);
  const [earlier, added] = [ownerOf(0), ownerOf(1)];
  const projection = new Projection();
  // The member handles all its records, but its saves never arrive.
  const { run } = Requests.prototype;
  vi.spyOn(Requests.prototype, 'run').mockImplementation(function (this: never, ...call) {
    const [name, { consumer }] = call as unknown as [string, { consumer?: string }];
    return name === 'savePositions' && consumer === earlier.consumer ? new Promise(() => {}) : run.apply(this, call);
  });
  for (const member of [earlier, added]) void projection.read(member);
  await sleep(10_000);
  expect(projection.count).toBeGreaterThanOrEqual(topic.tail);
  expect(projection.partitions).toEqual(new Set([0]));
});

test('the wait outlasts a handover of the earlier partition, and the loss of the coordinator', async () => {
  const topic = await grownTopic(2, 3);
  const { members, ownerOf } = await join(topic, [{}, {}]);
  const projection = new Projection();
  for (const member of members) void projection.read(member);
  await sleep(500);
  for (let node = 1; node <= 3; node++) {
    await topic.broker.kill(`n${node}`);
    await topic.broker.restart();
  }
  await ownerOf(0).drain();
  await eventually(() => projection.partitions.has(1), { what: 'the added partition', timeoutMs: 20_000 });
  await sleep(2_000);
  expect(projection.latest).toEqual(topic.written.latest);
});

test('a partition that another member has paused holds back the added ones until it has resumed', async () => {
  const topic = await grownTopic();
  const { members, ownerOf } = await join(topic, [{}, {}]);
  ownerOf(0).pause(0);
  const projection = new Projection();
  for (const member of members) void projection.read(member);
  await sleep(180_000);
  expect(projection.count).toBe(0);
  ownerOf(0).resume(0);
  await until(projection, topic.written.count);
  expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
});

test.each<Options>([{}, { saveMs: false }, { from: 'latest' }])(
  'a running group with %o starts the added partitions right after its backlog',
  async (options) => {
    const topic = await startTopic(2);
    const { members } = await join(topic, [options, options]);
    const projection = new Projection();
    for (const member of members) void projection.read(member);
    await topic.write(20);
    await topic.grow(4);
    await until(projection, topic.written.count, 10_000);
    expect(projection).toMatchObject({ ...topic.written, overtaken: 0 });
  },
);

test('with keepKeyOrder: false, a running group starts the added partitions despite its backlog', async () => {
  const topic = await startTopic();
  const { members } = await join(topic, [{ keepKeyOrder: false }]);
  members[0]!.pause(0);
  const projection = new Projection();
  void projection.read(members[0]!);
  await topic.write(1);
  await topic.grow(2);
  await sleep(2_000);
  expect(projection.partitions).toEqual(new Set([1]));
});

test('members exchange their progress only during a wait', async () => {
  const topic = await grownTopic();
  const { members } = await join(topic, [{ sessionMs: 30_000 }, { sessionMs: 30_000 }]);
  const projection = new Projection();
  for (const member of members) void projection.read(member);
  await until(projection, topic.written.count);
  await sleep(2_000);
  const report = vi.spyOn(GroupProgress.prototype, 'report');
  await sleep(30_000);
  expect(report.mock.results.map(({ value }) => value)).toEqual(Array(8).fill([]));
});

test('a member that sends no reports is represented by its saved position', async () => {
  const topic = await grownTopic(4);
  const silent = { group: 'billing', consumer: 'silent', topics: ['accounts'], sessionMs: 3_600_000 };
  await topic.admin.run('syncConsumer', { ...silent, waitMs: 1_000 });
  const { members } = await join(topic, [{}]);
  const { partitions } = await topic.admin.run('syncConsumer', silent);
  const released = partitions
    .filter((row) => row.isLeaving)
    .map(({ topic, partition, grant }) => ({ topic, partition, grant }));
  await topic.admin.run('syncConsumer', { ...silent, released });
  const projection = new Projection();
  void projection.read(members[0]!);
  const save = (partition: number, next: number) => {
    const positions = [{ topic: 'accounts', partition, grant: partitions[partition]!.grant, next }];
    return topic.admin.run('savePositions', { group: 'billing', consumer: 'silent', positions });
  };
  await save(0, 1);
  await sleep(180_000);
  expect(projection.count).toBe(0);
  await save(0, topic.tail);
  await sleep(3_000);
  expect(projection.partitions).toEqual(new Set([2, 3]));
});

test('a seek in onGained causes no warning if its partition is revoked meanwhile', async () => {
  const topic = await grownTopic();
  const first = topic.open().subscribe({
    group: 'billing',
    async onGained(gained) {
      await sleep(2_000);
      for (const partition of gained) first.seek('earliest', partition);
    },
  });
  await sleep(500);
  topic.open().subscribe({ group: 'billing' });
  await sleep(4_000);
  expect([first.partitions, topic.warnings()]).toEqual([[0], []]);
});

test.each(['other', 'accounts'])(
  'the hold outlasts the restart of a member that sends no reports, beside a member that reads %s',
  async (read) => {
    const { admin, broker, write, grow } = await startTopic();
    await admin.createTopic({ name: 'other' });
    await write(2);
    const id = { group: 'billing', consumer: 'silent' };
    const joinSilently = async () =>
      (await admin.run('syncConsumer', { ...id, topics: ['accounts'], sessionMs: 60_000, waitMs: 1_000 })).partitions;
    const { grant } = (await joinSilently())[0]!;
    await admin.run('savePositions', { ...id, positions: [{ topic: 'accounts', partition: 0, grant, next: 1 }] });
    const member = broker.client().topic(read).subscribe({ group: 'billing' });
    await grow(2);
    await sleep(1_000);
    await admin.run('removeConsumer', id);
    await sleep(1_000);
    if (read === 'accounts') await member.close();
    expect(await joinSilently()).toMatchObject([{ partition: 0 }]);
  },
);
