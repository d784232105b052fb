/** Only the delivery of an evicted record needs the store: everything else succeeds while the store fails. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { errorLines } from '../../bin/cli/exit.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import { formatCursor } from '../../src/protocol/index.ts';
import { lineageOf } from '../../src/protocol/lineage.ts';
import * as tables from '../../src/protocol/operations.ts';
import { logdrive } from '../support/command.ts';
import { Mirror, until } from '../tools/mirror/support.ts';
import { idOf, untilEvicted } from './support/copies.ts';
import { FAULTS, Outage, PARTITIONS, RECORDS } from './support/outage.ts';

const topic = 't';
/** A node waits four seconds for its store, so a faster call has not waited for it. */
const PROMPT_MS = 3_000;

/** Operations that cannot concern an archived topic. */
const UNRELATED: readonly string[] = [
  ...[tables.QUEUE_OPERATIONS, tables.STREAM_OPERATIONS, tables.ACCESS_OPERATIONS].flatMap(Object.keys),
  'enableStreams',
];
/** Operations that need other nodes, a damaged log or a stalled commit. They read no records. */
const WITHOUT_SCENE: readonly string[] = [
  ...['addNode', 'removeNode', 'replaceNode', 'emptyNode', 'drainNode', 'moveReplica', 'acceptLogEnd'],
  ...['abortTransaction', 'resolveTransaction'],
];

// biome-ignore lint/suspicious/noExplicitAny: each result has its own shape.
type Call = (name: string, fields?: object) => Promise<any>;

const OPERATION_STEPS: Readonly<Record<string, (call: Call, client: Client) => Promise<void>>> = {
  async cluster(call) {
    const { nodes, featureLevel: level } = await call('cluster');
    for (const name of ['overview', 'listLogEnds', 'clusterTime', 'replicaLag', 'planBalance', 'startBalance'])
      await call(name);
    for (const name of ['describeBalance', 'stopBalance']) await call(name);
    await call('upgradeCluster', { level });
    await call('raiseFencingTokens', {});
    await call('canStop', { nodes: [nodes[0].id] });
  },

  async groups(call) {
    for (const group of ['midway', 'done']) {
      for (const name of ['describeGroup', 'describeGroupDetails', 'exportGroup']) await call(name, { group });
    }
    await call('awaitHandled', { group: 'done', topic });
    await call('listGroups');
    const [group, consumer] = ['midway', 'c'];
    await call('savePositions', { group, positions: [{ topic, partition: 0, next: 1 }] });
    await call('setGroup', { group, expiresAfterMs: 600_000 });
    const { partitions } = await call('syncConsumer', { group, consumer, topics: [topic], waitMs: 1_000 });
    const batch = { topic, partition: 0, grant: partitions[0].grant, from: 1, next: 2 };
    await call('commitBatch', { group, consumer, ...batch, records: [{ topic, value: 'output' }] });
    await call('listTransactions');
    await call('importGroupTargets', { group, targets: [topic] });
    await call('removeConsumer', { group, consumer });
    await call('deleteGroup', { group });
    for (const name of ['acquireLock', 'releaseLock']) await call(name, { lock: 'report', owner: 'first' });
  },

  async delays(call, client) {
    const delay = (afterMs: number) => client.topic(topic, utf8).appendLater({ value: 'later' }, { afterMs });
    await call('cancelLater', { topic, id: (await delay(600_000)).id });
    await call('resolveLater', { topic });
    await delay(1);
    const outbox = 'shop';
    const { id } = await call('prepare', { outbox, records: [{ topic, value: 'prepared' }] });
    await call('listPrepared', { outbox });
    await call('findPrepared', { topic });
    await call('takeChecks', { outbox });
    await call('decide', { outbox, id, verdict: 'commit', waitMs: 1_000 });
    const schedule = 'daily';
    await call('storeSchedule', { schedule, topic, cron: '@daily', record: { value: 'scheduled' } });
    await call('runSchedule', { schedule });
    await until('the records', async () => {
      const read = (partition: number) => client.topic(topic, utf8).read({ partition, from: { offset: RECORDS } });
      const values = (await Promise.all(PARTITIONS.map(read))).flatMap(({ records }) =>
        records.map(({ value }) => value),
      );
      return expect(values.sort()).toEqual(['later', 'output', 'prepared', 'scheduled']) ?? true;
    });
    for (const name of ['pauseSchedule', 'resumeSchedule', 'describeSchedule']) await call(name, { schedule });
    await call('listSchedules');
    await call('deleteSchedule', { schedule });
  },

  async copies(call, client) {
    await client.topic(topic, utf8).appendLater({ value: 'later' }, { afterMs: 600_000 });
    const [{ id, dueMs, batch, partition }] = (await call('listLater', { topic, batches: true })).later;
    const { id: topicId } = await call('describeTopic', { topic });
    await call('setDemotion', { topic, topicId, epoch: 1, reason: 'switch', clusterId: 'us' });
    await call('discardLater', { topic, later: [{ id, partition, dueMs }] });
    await call('setMirror', { topic, mirror: { source: 'us', clusterId: 'us', topicId: 1, epoch: 1 } });
    await call('importSchedules', { topic, schedules: (await call('exportSchedules')).schedules, hold: true });
    await call('setGrowths', { topic, partitions: 2, growths: [{ from: 1, tails: [0] }] });
    await call('markLostRecords', { topic });
    await call('promoteTopic', { topic });
    await call('importLater', { topic, partition, later: [{ id, dueMs, batch }] });
  },

  async topics(call) {
    await call('listTopics');
    await call('checkReplay', { topic, producerId: 'ab'.repeat(16), epochs: [1], sequences: [0] });
    const [{ leader, replicas }] = (await call('describeTopic', { topic })).partitions;
    await call('transferLeader', { topic, partition: 0, to: replicas.find((id: string) => id !== leader) });
    await call('takeSnapshot', { topic, partition: 0 });
    await call('setRetention', { topic, maxRecords: 1_000 });
    await call('configureTopic', { topic, archive: { localBytes: 1 } });
    await call('holdRetention', { topic, holder: 1, leaseMs: 0 });
    await call('trim', { topic, partition: 0, before: 1 });
    await call('setPartitions', { topic, partitions: 4 });
    await call('setReplicas', { topic, replicas: 3 });
    await call('reduceReplicas', { topic, replicas: 2, force: true });
    await call('deleteTopic', { topic });
    await call('createTopic', { name: topic, archive: { localMs: 1 } });
    await call('deleteTopicWithRelated', { topic });
  },
};

/** Each command line, and what it must print. FOLDER is a new folder. */
const COMMANDS: readonly (readonly [line: string, printed?: string])[] = [
  ['cluster info'],
  ['topic ls'],
  ['topic info t'],
  ['group ls'],
  ['group info midway'],
  ['later ls t'],
  ['consume t --from latest -e'],
  [`consume t --partition 0 --offset ${RECORDS} -e`, 'new'],
  ['snapshot save FOLDER/points/ --skip-archived', 't/0: position 3 of group midway was not checked'],
  ['snapshot save FOLDER/points/ --skip-archived'],
  ['snapshot save FOLDER/whole/', 't/1: the end of the last recovery point at offset 6 was not checked'],
  ['group reset midway --topic t --to latest'],
  ['topic set t --archive-pause'],
  ['topic set t --archive-resume'],
];

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-outage-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

describe.each(FAULTS)('with a store that %s', (fault) => {
  /** A full store still serves its objects. */
  const isReadable = fault === 'is full';

  test('every operation succeeds, and none but the check of a cursor waits', async () => {
    await using outage = await Outage.start();
    const { client, admin } = outage.eu;
    await outage.evict();
    outage.fault = fault;
    const called = new Set(['checkCursor', ...UNRELATED, ...WITHOUT_SCENE]);
    const call: Call = async (name, fields = {}) => {
      const startMs = Date.now();
      const result = await admin.run(name as never, fields as never);
      expect.soft(Date.now() - startMs, name).toBeLessThan(PROMPT_MS);
      called.add(name);
      return result;
    };

    const info = await admin.describeTopic(topic);
    const lineage = lineageOf(info, 0, await idOf(client));
    const check = (term: number) => ({ topic, cursor: formatCursor([[0, { offset: 3, seen: { lineage, term } }]]) });
    expect(await admin.run('checkCursor', check((await admin.describeGroup('midway')).partitions[0]!.term!))).toEqual({
      isChecked: isReadable,
    });
    // The entry before the log vouches for every evicted record.
    expect(await call('checkCursor', check(info.partitions[0]!.term! - 1))).toEqual({ isChecked: true });

    for (const steps of Object.values(OPERATION_STEPS)) await steps(call, client);
    expect(
      Object.keys(tables.OPERATIONS).filter((name) => !called.has(name)),
      'add each new operation',
    ).toEqual([]);
  });

  test('readers get the records on the disks, and commands succeed', async () => {
    await using outage = await Outage.start();
    const { client, url } = outage.eu;
    const folder = newFolder();
    const run = (line: string) => logdrive([...line.replace('FOLDER', folder).split(' '), '-s', url]);
    expect((await run('snapshot save FOLDER/whole/')).code).toBe(0);
    await outage.evict();
    outage.fault = fault;
    const sinceMs = Date.now();
    await outage.eu.append(topic, 'new');

    for (const from of [{ offset: RECORDS }, { timestamp: sinceMs }, { last: 1 }]) {
      const startMs = Date.now();
      const { records } = await client.topic(topic, utf8).read({ partition: 0, from, level: 'linearizable' });
      expect([records.map(({ value }) => value), Date.now() - startMs < PROMPT_MS], JSON.stringify(from)).toEqual([
        ['new'],
        true,
      ]);
    }
    for (const [line, printed = ''] of COMMANDS) {
      const { code, stdout, stderr } = await run(line);
      expect.soft(code, `${line}: ${stderr}`).toBe(0);
      if (!isReadable) expect.soft(stdout + stderr, line).toContain(printed);
    }
    if (isReadable) return;

    // Whatever needs evicted records names the cause.
    const advice = /The archive cannot be read now.*\n {2}Check the archive's store/;
    expect(await run('consume t -e')).toMatchObject({ code: 3, stderr: expect.stringMatching(advice) });
    const reading = client.topic(topic).read({ partition: 0, from: 'earliest' });
    expect(await reading.catch((error: unknown) => errorLines(error).join('\n'))).toMatch(advice);
  });

  test('a mirror copies new records, and a switch promotes them', async () => {
    await using outage = await Outage.start();
    const { eu, us } = outage;
    const options = { pollMs: 200, requestTimeoutMs: 10_000 };
    {
      await using mirror = new Mirror(eu, us, options);
      await mirror.round(topic);
      await outage.evict();
      await mirror.round(topic);
      await untilEvicted(us.client, RECORDS);
    }
    await outage.elect();
    await us.broker.kill('leader');
    await us.broker.restart();
    outage.fault = fault;
    await eu.append(topic, 'new');

    await using _mirror = new Mirror(eu, us, options);
    await until('the record', async () => (await us.client.topic(topic).tail(0)).offset === RECORDS + 1);
    const { code, stderr } = await logdrive(['mirror', 'switch', '--from', eu.url, '--to', us.url, '-t', topic]);
    expect(code, stderr).toBe(0);
    expect(stderr.includes(`t/1: The copy has not been checked for a fork before offset ${RECORDS}`)).toBe(!isReadable);
    await us.append(topic, 'promoted');
    const { records } = await us.client.topic(topic, utf8).read({ partition: 0, from: { offset: RECORDS } });
    expect(records.map(({ value }) => value)).toEqual(['new', 'promoted']);
  });
});

test('a group resumes without the store if the elections have followed the eviction of its last record', async () => {
  await using outage = await Outage.start();
  await outage.append(1);
  await outage.consume('done', PARTITIONS.length);
  await outage.evict();
  outage.fault = 'refuses';
  await outage.eu.append(topic, 'new');
  expect(await outage.consume('done', 1)).toEqual([RECORDS + 1]);
});
