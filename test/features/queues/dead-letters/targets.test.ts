/** Topics of dead letters that are full, gone or without a leader, and nodes that end, in a simulated cluster. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { DeadLetterLeader } from '../../../../src/features/queues/dead-letters/leader.ts';
import { started, THREE } from '../../../broker/support/clients.ts';
import { crashAll, endLater } from '../../../broker/support/endings.ts';
import { FaultyDisk } from '../../../broker/support/faulty-disk.ts';
import { SimCluster } from '../../../broker/support/sim-cluster.ts';
import {
  aboutOf,
  allMoved,
  appendTo,
  createQueue,
  describeQueue,
  onlineIn,
  PLACE,
  recordsOf,
  rejectAll,
  textOf,
  valuesFrom,
} from './support/queue-cluster.ts';
import { TwoLogs } from './support/two-logs.ts';

const MiB = 1024 * 1024;
const SPACE = { warnBelowBytes: 8 * MiB, warnBelowPercent: 50, rejectBelowBytes: 2 * MiB, rejectBelowPercent: 20 };

afterEach(crashAll);

describe('rejected records wait', () => {
  let cluster: SimCluster;
  let disk: FaultyDisk;

  /** Topic "mails" is on n1, "lost" on n2 alone. */
  beforeEach(async () => {
    cluster = new SimCluster(THREE, { space: SPACE });
    endLater(cluster);
    disk = new FaultyDisk();
    cluster.node('n2').disk = disk;
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('mails', { replicas: 1 });
    await cluster.createTopic('lost', { replicas: 1 });
    await cluster.wait(cluster.broker('n1').run('createQueue', { ...PLACE, deadLetters: 'lost' }));
    expect((await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'lost' }))).partitions).toMatchObject(
      [{ leader: 'n2', replicas: ['n2'] }],
    );
    await appendTo(cluster, 'mails', valuesFrom(0, 4));
  });

  const stopped = async (): Promise<string | undefined> => (await describeQueue(cluster)).partitions[0]!.stopped;
  const metric = (name: string): number | undefined => cluster.node('n1').metrics.get(name);

  test('while the disks of the topic are full', async () => {
    disk.freeBytes = MiB;
    await cluster.time.advance(5_000);
    await rejectAll(cluster);
    await cluster.time.advance(10_000);
    expect(await stopped()).toMatch(/full/);
    expect([metric('logdrive_relay_open'), metric('logdrive_relay_stopped')]).toEqual([4, 1]);
    disk.freeBytes = 100 * MiB;
    await allMoved(cluster, 90_000);
    await cluster.time.advance(1_000);
    expect((await recordsOf(cluster, 'lost')).map(textOf)).toEqual(['m0', 'm1', 'm2', 'm3']);
    expect([await stopped(), metric('logdrive_relay_open'), metric('logdrive_relay_stopped')]).toEqual([
      undefined,
      0,
      0,
    ]);
  });

  test('while the topic has no leader', async () => {
    await cluster.crash('n2');
    await rejectAll(cluster);
    await cluster.time.advance(10_000);
    expect(await stopped()).toContain('Partition 0 of topic "lost"');
    await cluster.start('n2');
    await allMoved(cluster, 90_000);
    expect((await recordsOf(cluster, 'lost')).map(textOf)).toEqual(['m0', 'm1', 'm2', 'm3']);
  });

  test('until a topic that was deleted is created again, with those that were on their way', async () => {
    await cluster.crash('n2');
    await rejectAll(cluster);
    await cluster.time.advance(2_000);
    await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'lost' }));
    await cluster.time.advance(70_000);
    expect(await stopped()).toBe('Topic "lost" does not exist: create it again.');
    await cluster.start('n2');
    await cluster.createTopic('lost');
    await allMoved(cluster);
    expect((await recordsOf(cluster, 'lost')).map(textOf)).toEqual(['m0', 'm1', 'm2', 'm3']);
  });

  test('and are named when they are trimmed meanwhile', async () => {
    await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'lost' }));
    await rejectAll(cluster, 'no address');
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 'mails', before: 3 }));
    await cluster.createTopic('lost');
    await allMoved(cluster);
    const letters = await recordsOf(cluster, 'lost');
    expect(letters.map(textOf)).toEqual(['', '', '', 'm3']);
    expect(letters.map((letter) => aboutOf(letter).missing)).toEqual(['trimmed', 'trimmed', 'trimmed', undefined]);
    expect(aboutOf(letters[0]!)).toMatchObject({ reason: 'no address', deliveries: 1, ...PLACE });
    const lines = cluster.node('n1').lines.filter(({ message }) => message.startsWith('records could not be read'));
    expect(lines.at(-1)!.fields).toMatchObject({ queue: 'send', records: 3, missing: [{ first: 0, last: 2 }] });
  });

  test('until a person drops them', async () => {
    await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'lost' }));
    await rejectAll(cluster);
    await cluster.time.advance(1_000);
    const resolve = (drop: boolean) => cluster.wait(cluster.broker('n3').run('resolveDeadLetters', { ...PLACE, drop }));
    expect([await resolve(false), await resolve(true)]).toEqual([{ records: 0 }, { records: 4 }]);
    expect((await describeQueue(cluster)).partitions).toMatchObject([{ leaving: 0, lag: 0 }]);
  });
});

test('dead letters exist once when both leaders end at any time', async () => {
  const cluster = await started(THREE);
  await createQueue(cluster);
  const leaderOf = async (topic: string) => {
    const info = await cluster.wait(cluster.broker(onlineIn(cluster)).run('describeTopic', { topic }));
    return info.partitions[0]!.leader!;
  };
  const rounds = 24;
  for (let round = 0; round < rounds; round += 1) {
    await appendTo(cluster, 'mails', valuesFrom(5 * round, 5));
    expect(await rejectAll(cluster)).toBe(5);
    const [source, target] = [await leaderOf('mails'), await leaderOf('mails.dead')];
    // A batch begins within 250 ms, and takes about 12.
    await cluster.until(() => cluster.node(source).metrics.get('logdrive_relay_open') === 5, 'a batch begins', 500);
    await cluster.time.advance(round % 12);
    const ends = round < 12 ? [source] : [...new Set([source, target])].slice(0, 1 + (round % 2));
    for (const id of ends) await cluster.crash(id);
    await cluster.time.advance(50);
    for (const id of ends) await cluster.start(id);
    await cluster.ready();
    await allMoved(cluster);
  }
  const letters = await recordsOf(cluster, 'mails.dead');
  expect(letters.map(textOf)).toEqual(Array.from({ length: 5 * rounds }, (_, at) => `m${at}`));
});

test('a deposed leader does not end a scan for dead letters', async () => {
  const logs = new TwoLogs();
  const scan = () => logs.leader.scan({ topic: 'mails', queue: 'send', partition: 0, from: 0 });
  expect(await scan()).toEqual({ dead: [] });
  logs.isDeposed = true;
  await expect(scan()).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

test('a deposed leader does not report that there is nothing to resolve', async () => {
  const logs = new TwoLogs();
  expect(await logs.leader.resolve('send', true)).toBe(0);
  logs.isDeposed = true;
  await expect(logs.leader.resolve('send', true)).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

test('the next leader sends the unsent letters of a deleted queue where the earlier ones went', async () => {
  const logs = new TwoLogs();
  const change = (index: number, command: object) => logs.catalog.apply(command, { index, appendTimeMs: 0 });
  const { partitions: _, ...queue } = logs.catalog.topic('mails')!.queues![0]!;
  change(10, { kind: 'create-topic', name: 'lost', partitions: 1, replicas: 1, retention: {} });
  change(11, { kind: 'set-queue', topic: 'mails', queue: { ...queue, deadLetters: 'lost' } });
  logs.reject([Buffer.from('m0')]);
  await logs.run();
  logs.reject([Buffer.from('m1')]);
  change(12, { kind: 'delete-queue', topic: 'mails', name: 'send' });
  logs.elect();
  await logs.run();
  const dead = [...logs.machine.get('send')!.dead.from(0)];
  expect(dead.map(({ copy }) => copy && logs.catalog.topicOfGroup(copy.group)?.name)).toEqual(['lost', 'lost']);
});

test('the first letter of a deleted queue reaches its topic after a restart', async () => {
  const cluster = await started(THREE);
  await createQueue(cluster, 1, { deadLetters: 'lost' });
  await appendTo(cluster, 'mails', valuesFrom(0, 1));
  // The nodes fail before the tick that would begin the batch.
  const ticks = vi.spyOn(DeadLetterLeader.prototype, 'tick').mockReturnValue();
  onTestFinished(() => ticks.mockRestore());
  await rejectAll(cluster);
  await cluster.wait(cluster.broker(onlineIn(cluster)).run('deleteQueue', { ...PLACE }));
  await cluster.time.advance(2_000);
  for (const id of THREE) {
    await cluster.crash(id);
    await cluster.start(id);
    await cluster.time.advance(5_000);
  }
  ticks.mockRestore();
  await cluster.time.advance(5_000);
  expect((await recordsOf(cluster, 'lost')).map(textOf)).toEqual(['m0']);
});
