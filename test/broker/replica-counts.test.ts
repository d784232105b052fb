/** The replication factors of internal and related topics: whole brokers in simulated time. */
// @module-tag slow
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Catalog } from '../../src/machines/index.ts';
import { MIRROR_STATE_TOPIC, SCHEDULES_TOPIC } from '../../src/protocol/index.ts';
import { killAll } from './support/endings.ts';
import { Growing } from './support/growth.ts';

afterEach(killAll);

const RESERVE = { space: { warnBelowBytes: 1, warnBelowPercent: 1, rejectBelowBytes: 1, rejectBelowPercent: 1 } };
/** Long enough for two attempts to lower a factor. */
const QUIET_MS = 22_000;
/** Idle partitions rest, as they do by default, so that the quiet times cost little. */
const TIMING = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 100 };

function start(nodes: number, topic: { readonly replicas?: number }, options = {}): Promise<Growing> {
  return Growing.of(nodes, topic, () => ({ timing: TIMING, ...options }));
}

/** The replicas of the internal topic `.schedules`, which the first call creates. */
async function internal(cluster: Growing): Promise<readonly string[]> {
  return (await cluster.replicas(SCHEDULES_TOPIC))[0]!.toSorted();
}

async function factors(cluster: Growing, ...topics: string[]): Promise<number[]> {
  await cluster.done();
  const counts: number[] = [];
  for (const topic of topics) counts.push((await cluster.replicas(topic))[0]!.length);
  return counts;
}

/** Five nodes, with five replicas of "t" and of the internal topic. */
async function five(): Promise<Growing> {
  const cluster = await start(5, { replicas: 5 }, RESERVE);
  expect(await internal(cluster)).toHaveLength(5);
  return cluster;
}

/** Returns a function that counts the catalog entries that nodes have applied since this call. */
function countEntries(): () => number {
  const apply = vi.spyOn(Catalog.prototype, 'apply');
  onTestFinished(() => apply.mockRestore());
  return () => apply.mock.calls.length;
}

describe('an internal topic', () => {
  test.each([
    [4, 3],
    [5, 5],
    [6, 5],
  ])('beside a topic that is raised to %i replicas has %i once the moves are done', async (replicas, expected) => {
    const cluster = await start(6, {});
    expect(await internal(cluster)).toHaveLength(3);
    await cluster.run('setReplicas', { topic: 't', replicas });
    expect(await factors(cluster, SCHEDULES_TOPIC)).toEqual([expected]);
  });

  test('counts as a pending move as soon as a topic is created with five replicas', async () => {
    const cluster = await start(5, {});
    await internal(cluster);
    await cluster.createTopic('large', { replicas: 5 });
    expect(await factors(cluster, SCHEDULES_TOPIC)).toEqual([5]);
  });

  test('that is first used while two nodes are down gets five replicas', async () => {
    const cluster = await start(5, { replicas: 5 });
    for (const id of ['n4', 'n5']) cluster.kill(id);
    await cluster.time.advance(2_000);
    expect(await internal(cluster)).toHaveLength(5);
    await cluster.time.advance(2_000);
    const { partitions } = await cluster.run('describeTopic', { topic: SCHEDULES_TOPIC });
    expect(['n1', 'n2', 'n3']).toContain(partitions[0]!.leader);
  });

  test('is reduced only while all its replicas are in sync', async () => {
    const cluster = await five();
    await cluster.crash('n5');
    await cluster.time.advance(2_000);
    await cluster.run('deleteTopic', { topic: 't' });
    await cluster.time.advance(QUIET_MS);
    expect(await factors(cluster, SCHEDULES_TOPIC)).toEqual([5]);
    await cluster.start('n5', { timing: TIMING });
    await cluster.time.advance(12_000);
    expect(await factors(cluster, SCHEDULES_TOPIC)).toEqual([3]);
  });

  test('stays in place when the only topic with five replicas is deleted and created again', async () => {
    const cluster = await five();
    await cluster.run('deleteTopic', { topic: 't' });
    await cluster.time.advance(5_000);
    expect(await internal(cluster)).toHaveLength(5);
    await cluster.createTopic('t', { replicas: 5 });
    await cluster.time.advance(1_000);
    const entries = countEntries();
    await cluster.time.advance(QUIET_MS);
    expect(entries()).toBe(0);
  });

  test('lets one of five nodes be emptied while another is down', async () => {
    const cluster = await five();
    await cluster.crash('n4');
    await cluster.time.advance(2_000);
    await cluster.run('deleteTopic', { topic: 't' });
    await cluster.run('emptyNode', { node: 'n5' });
    await cluster.done();
    expect(await internal(cluster)).toEqual(['n1', 'n2', 'n3']);
  });

  test('lets two dead nodes of five be removed', async () => {
    const cluster = await five();
    for (const node of ['n4', 'n5']) cluster.kill(node);
    await cluster.time.advance(2_000);
    for (const node of ['n4', 'n5']) {
      await cluster.run('removeNode', { node });
      await cluster.until(() => cluster.stateOf(node) === undefined, `${node} has left`);
    }
    expect(await internal(cluster)).toEqual(['n1', 'n2', 'n3']);
  });

  test.each([
    ['removeNode', 'full'],
    ['removeNode', 'down'],
    ['emptyNode', 'full'],
    ['emptyNode', 'down'],
  ] as const)('does not delay %s while the only spare node is %s, and gets its replica back', async (call, state) => {
    const cluster = await five();
    await cluster.add('n6', { ...RESERVE, timing: TIMING });
    await cluster.run('moveReplica', { topic: 't', partition: 0, from: 'n5', to: 'n6' });
    await cluster.done();
    if (state === 'full') cluster.setFull('n6', true);
    else await cluster.crash('n6');
    await cluster.time.advance(5_000);
    await cluster.run(call, { node: 'n5' });
    await cluster.status(({ nodes }) => !nodes.some(({ node, replicas }) => node === 'n5' && replicas > 0));
    await cluster.time.advance(3_000);
    const entries = countEntries();
    await cluster.time.advance(5_000);
    expect(entries()).toBe(0);
    expect(await internal(cluster)).toEqual(['n1', 'n2', 'n3', 'n4']);
    if (state === 'full') cluster.setFull('n6', false);
    else await cluster.start('n6', { bootstrap: false, timing: TIMING });
    await cluster.done();
    expect(await internal(cluster)).toEqual(['n1', 'n2', 'n3', 'n4', 'n6']);
  });
});

describe('the related topics', () => {
  test('rise with their queue, and only a user lowers them', async () => {
    const cluster = await start(5, {});
    await cluster.run('createQueue', { topic: 't', queue: 'a', history: true });
    await cluster.createTopic('failed', { replicas: 1 });
    await cluster.run('createQueue', { topic: 't', queue: 'b', deadLetters: 'failed' });
    await cluster.createTopic('t.events');
    const topics = ['t.steps', 't.dead', 'failed', 't.events'];
    await cluster.run('setReplicas', { topic: 't', replicas: 5 });
    expect(await factors(cluster, ...topics)).toEqual([5, 5, 5, 3]);
    await cluster.run('reduceReplicas', { topic: 't.dead', replicas: 3 });
    expect(await factors(cluster, ...topics)).toEqual([5, 3, 5, 3]);
    await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
    await cluster.time.advance(QUIET_MS);
    expect(await factors(cluster, ...topics)).toEqual([5, 3, 5, 3]);
  });

  test('that are created later get the factor of their queue, unless they were given another one', async () => {
    const cluster = await start(5, { replicas: 5 });
    await cluster.run('createQueue', { topic: 't', queue: 'a', history: true });
    await cluster.createTopic('failed', { replicas: 1 });
    await cluster.run('createQueue', { topic: 't', queue: 'b', deadLetters: 'failed' });
    await cluster.createTopic('t.events');
    await cluster.run('createTopic', { name: 't.state', streams: true });
    expect(await factors(cluster, 't.steps', 't.dead', 't.events', 't.state', 'failed')).toEqual([5, 5, 5, 5, 1]);
  });

  test("include the state of a copy's mirror", async () => {
    const cluster = await start(5, { replicas: 5 });
    await cluster.createTopic(MIRROR_STATE_TOPIC);
    expect(await factors(cluster, MIRROR_STATE_TOPIC)).toEqual([3]);
    await cluster.run('setMirror', { topic: 't', mirror: { source: 'eu', clusterId: 'c', topicId: 1, epoch: 1 } });
    expect(await factors(cluster, MIRROR_STATE_TOPIC)).toEqual([5]);
  });
});

test('the steps of a queue that was reduced keep their replicas, until they would keep a node from being emptied', async () => {
  const cluster = await five();
  await cluster.run('createQueue', { topic: 't', queue: 'a', history: true });
  await cluster.done();
  await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
  await cluster.time.advance(QUIET_MS);
  expect(await factors(cluster, 't', 't.steps')).toEqual([3, 5]);
  await cluster.run('emptyNode', { node: 'n5' });
  expect(await factors(cluster, 't', 't.steps')).toEqual([3, 4]);
  expect((await cluster.replicas('t.steps')).flat()).not.toContain('n5');
});
