/** Balancing, emptying, single moves and fewer replicas: whole brokers in simulated time. */
// @module-tag slow
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../src/broker/topics/topics.ts';
import { LogError } from '../../src/protocol/index.ts';
import { killAll } from './support/endings.ts';
import { Growing, MIB } from './support/growth.ts';

afterEach(killAll);

const lossesOn = (cluster: Growing, id: string) =>
  cluster.node(id).lines.filter(({ message }) => message.startsWith('the log of a replica is lost'));

const SLOW = { snapshots: { bytesPerSecond: MIB } };
const RESERVE = { space: { warnBelowBytes: 1, warnBelowPercent: 1, rejectBelowBytes: 1, rejectBelowPercent: 1 } };

/** Partition 0 of "t" has 6 MiB on n1, n2 and n3, and n4 is empty. */
async function large(options = {}): Promise<Growing> {
  const cluster = await Growing.of(4, { replicas: 3 }, () => ({ ...SLOW, ...options }));
  for (let left = 12; left > 0; left -= 1) await cluster.append(0, MIB / 2);
  return cluster;
}

function move(cluster: Growing, from: string, to: string, on = 'n1'): Promise<object> {
  return cluster.run('moveReplica', { topic: 't', partition: 0, from, to }, on);
}

test.each(['no', 'a completed', 'a canceled'])(
  'a move keeps to the rate limit after %s move to that node',
  async (kind) => {
    const cluster = await Growing.of(4, { replicas: 3 }, () => SLOW);
    if (kind === 'a completed') {
      await move(cluster, 'n3', 'n4');
      await cluster.done();
      await move(cluster, 'n4', 'n3');
    } else if (kind === 'a canceled') {
      for (let left = 4; left > 0; left -= 1) await cluster.append(0, MIB / 2);
      await move(cluster, 'n3', 'n4');
      await cluster.status(({ moves }) => (moves[0]?.copiedBytes ?? 0) > MIB / 4);
      await cluster.run('stopBalance', {});
    }
    await cluster.done();
    for (let left = 16; left > 0; left -= 1) await cluster.append(0, MIB / 2);
    await cluster.time.advance(5_000);
    await move(cluster, 'n3', 'n4');
    await cluster.time.advance(7_000);
    expect(await cluster.run('describeBalance', {})).toMatchObject({ moves: [{ to: 'n4' }] });
    await cluster.done();
  },
);

describe('a run', () => {
  test('spreads three nodes over six as the dry run said, and a second one moves nothing', async () => {
    const cluster = await Growing.of(3, { partitions: 12, replicas: 3 });
    for (let partition = 0; partition < 12; partition += 1) await cluster.append(partition, 1_000);
    for (const id of ['n4', 'n5', 'n6']) await cluster.add(id);
    const plan = await cluster.run('planBalance', {}, 'n5');
    expect(plan.moves).toBe(18);
    expect(plan.bytes).toBeGreaterThan(18_000);
    expect(plan.nodes.map(({ before, after }) => `${before.replicas}>${after.replicas}`).join()).toBe(
      '12>6,12>6,12>6,0>6,0>6,0>6',
    );
    await cluster.run('startBalance', {});
    const { nodes } = await cluster.done();
    expect(nodes.map(({ replicas, leaders }) => [replicas, leaders])).toEqual(Array(6).fill([6, 2]));
    const isLedEvenly = (): boolean =>
      cluster
        .broker('n1')
        .cluster()
        .nodes.every(({ partitionsLed }) => partitionsLed >= 2);
    await cluster.until(isLedEvenly, 'each node leads two partitions');
    expect(await cluster.missing('n6')).toEqual([]);
    expect(await cluster.logsOn('n1')).toHaveLength(6);
    expect(await cluster.run('planBalance', {})).toMatchObject({ moves: 0, leaderChanges: 0 });
  });

  test('gives leaderships to the nodes that got replicas of a cluster of one', async () => {
    const cluster = await Growing.of(1, { partitions: 6 });
    for (const id of ['n2', 'n3']) await cluster.add(id);
    await cluster.run('setReplicas', { topic: 't', replicas: 3 });
    await cluster.run('startBalance', {});
    expect((await cluster.done()).nodes.map(({ leaders }) => leaders)).toEqual([2, 2, 2]);
  });

  test('waits for a node that is down, and continues under the next leader of the catalog', async () => {
    const cluster = await Growing.of(3, { partitions: 8, replicas: 3 });
    await cluster.add('n4');
    await cluster.run('startBalance', {});
    const leader = cluster.broker('n4').cluster().catalogLeader!;
    await cluster.crash(leader);
    const waiting = await cluster.status(({ waitsFor }) => waitsFor?.includes(`"${leader}" is down`) === true, 'n4');
    expect(waiting).toMatchObject({ isRunning: true, isDone: false });
    expect(waiting.movesLeft).toBeUndefined();
    await cluster.start(leader);
    expect((await cluster.done('n4')).nodes.map(({ replicas }) => replicas)).toEqual([6, 6, 6, 6]);
  });

  test('copies at its own rate, and a stop reverts the moves in progress', async () => {
    const cluster = await Growing.of(1, { partitions: 2 });
    for (let at = 0; at < 16; at += 1) await cluster.append(at % 2, MIB / 2);
    await cluster.add('n2');
    await expect(cluster.run('startBalance', { bytesPerSecond: 1 })).rejects.toMatchObject({ code: 'INVALID' });
    await cluster.run('startBalance', { bytesPerSecond: MIB });
    expect(await cluster.run('startBalance', {})).toEqual({ isRunning: true, bytesPerSecond: MIB });
    const status = await cluster.status(({ moves }) => (moves[0]?.copiedBytes ?? 0) > MIB);
    expect(status).toMatchObject({ bytesPerSecond: MIB, movesLeft: 1, moves: [{ topic: 't', from: 'n1', to: 'n2' }] });
    expect(status.bytesLeft).toBeGreaterThan(2 * MIB);
    expect(await cluster.run('stopBalance', {})).toEqual({ isRunning: false, canceled: 1 });
    await cluster.done();
    await cluster.time.advance(2_000);
    expect([await cluster.replicas(), await cluster.logsOn('n2')]).toEqual([[['n1'], ['n1']], []]);
    expect(await cluster.missing()).toEqual([]);
  });

  test('has an unknown outcome if it is stopped, but its moves cannot be canceled', async () => {
    const cluster = await Growing.of(1, { partitions: 2 });
    for (let at = 0; at < 16; at += 1) await cluster.append(at % 2, MIB / 2);
    await cluster.add('n2');
    await cluster.run('startBalance', { bytesPerSecond: MIB });
    await cluster.status(({ moves }) => moves.length > 0);
    const { change } = Topics.prototype;
    const failing = vi.spyOn(Topics.prototype, 'change').mockImplementation(function (this: Topics, ...args) {
      return args[0].kind === 'cancel-moves' ? Promise.reject(new LogError('NO_LEADER')) : change.apply(this, args);
    });
    onTestFinished(() => failing.mockRestore());
    await expect(cluster.run('stopBalance', {})).rejects.toMatchObject({ code: 'NO_LEADER', outcome: 'unknown' });
    expect(await cluster.run('describeBalance', {})).toMatchObject({ isRunning: false });
  });
});

describe('zones', () => {
  test('move no replica by themselves, place new topics, and are separated by a run', async () => {
    const zoneOf = (id: string) => ({ zone: `z${(Number(id[1]) - 1) >> 1}` });
    const cluster = await Growing.of(6, { partitions: 6, replicas: 3 });
    const before = await cluster.replicas();
    for (const id of cluster.nodes.keys()) {
      await cluster.stop(id);
      await cluster.start(id, zoneOf(id));
      await cluster.ready();
    }
    await cluster.time.advance(3_000);
    expect(cluster.broker('n1').cluster()).toMatchObject({ nodes: [...cluster.nodes.keys()].map(zoneOf) });
    expect(await cluster.replicas()).toEqual(before);
    const zonesOf = async (topic: string): Promise<number[]> =>
      (await cluster.replicas(topic)).map((replicas) => new Set(replicas.map((id) => zoneOf(id).zone)).size);
    await cluster.createTopic('u', { partitions: 2 });
    await cluster.run('setPartitions', { topic: 'u', partitions: 4 });
    expect(await zonesOf('u')).toEqual([3, 3, 3, 3]);
    await cluster.run('startBalance', {});
    await cluster.done();
    expect(await zonesOf('t')).toEqual([3, 3, 3, 3, 3, 3]);
  });

  test('nodes that share machines all lead, and the cluster survives the loss of a machine', async () => {
    const machineOf = (id: string): string => `m${(Number(id[1]) - 1) >> 1}`;
    const cluster = await Growing.of(6, { replicas: 3 }, (id) => ({ machine: machineOf(id) }));
    const isKnown = (): boolean =>
      cluster
        .broker('n1')
        .cluster()
        .nodes.every(({ machine }) => machine !== undefined);
    await cluster.until(isKnown, 'all machines are in the catalog');
    await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 't' }));
    await cluster.createTopic('t', { partitions: 6, replicas: 3 });
    const replicas = await cluster.replicas();
    expect(replicas.map((ids) => new Set(ids.map(machineOf)).size)).toEqual([3, 3, 3, 3, 3, 3]);
    expect(replicas.map(([leader]) => leader).sort()).toEqual([...cluster.nodes.keys()]);
    await cluster.time.advance(1_000);
    for (const id of ['n5', 'n6']) cluster.kill(id);
    await cluster.time.advance(2_000);
    for (let partition = 0; partition < 6; partition += 1) await cluster.append(partition);
    await cluster.createTopic('u', { replicas: 3 });
    expect(await cluster.missing()).toEqual([]);
  });
});

describe('one replica', () => {
  test('is copied at the rate limit, and replaces the old one only when it has the records', async () => {
    const cluster = await large();
    const beganMs = cluster.time.nowMs;
    await cluster.run('replaceNode', { node: 'n3', by: 'n4' });
    await cluster.status(({ moves }) => moves.length > 0);
    expect((await cluster.run('describeTopic', { topic: 't' })).partitions[0]!.move).toEqual({ from: 'n3', to: 'n4' });
    const { nodes } = await cluster.status(({ moves }) => moves.length === 0);
    expect(nodes.find(({ node }) => node === 'n4')!.bytes).toBeGreaterThan(6 * MIB);
    expect(cluster.time.nowMs - beganMs).toBeGreaterThan(5_000);
  });

  test('arrives although its partition grows faster than the rate limit', async () => {
    const cluster = await Growing.of(4, { replicas: 3 }, () => SLOW);
    for (let left = 4; left > 0; left -= 1) await cluster.append(0, MIB / 2);
    await move(cluster, 'n3', 'n4');
    for (let left = 60; left > 0; left -= 1) {
      await cluster.append(0, MIB / 4);
      await cluster.time.advance(100);
    }
    expect(await cluster.replicas()).toEqual([['n1', 'n2', 'n4']]);
  });

  test('returns to its founder, which does not lead with an empty log while the only copy is away', async () => {
    const cluster = await Growing.of(3, { replicas: 1 });
    await cluster.append();
    await move(cluster, 'n1', 'n2');
    await cluster.done();
    await cluster.crash('n2');
    await cluster.ready().catch(() => undefined);
    await move(cluster, 'n2', 'n1');
    await cluster.time.advance(3_000);
    expect(await cluster.replicas()).toEqual([['n2']]);
    expect(cluster.damageOn('n1')).toBe('no damage known');
    await expect(cluster.missing()).rejects.toMatchObject({ code: 'NO_LEADER' });
    await cluster.start('n2');
    await cluster.done();
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1']], []]);
  });

  test('that returns to a node which crashed just after removing it is not reported as lost', async () => {
    const cluster = await Growing.of(4, { replicas: 3 });
    await cluster.time.advance(1_000);
    cluster.node('n3').directory!.saveWitness = async () => undefined;
    cluster.node('n3').directory!.clearWitness = async () => undefined;
    await move(cluster, 'n3', 'n4');
    await cluster.done();
    await cluster.crash('n3');
    await cluster.start('n3');
    await cluster.ready();
    await move(cluster, 'n4', 'n3');
    await cluster.done();
    expect(lossesOn(cluster, 'n3')).toEqual([]);
  });

  test('that its target loses during a second move is reported, and copied again', async () => {
    const cluster = await Growing.of(3, { replicas: 1 });
    await cluster.append();
    await move(cluster, 'n1', 'n2');
    await cluster.done();
    await cluster.crash('n2');
    await cluster.time.advance(2_000);
    await move(cluster, 'n2', 'n3');
    await cluster.time.advance(2_000);
    await cluster.stop('n3');
    const { disk } = cluster.node('n3');
    await disk.rename('/data/logs/0000000001', '/data/logs/0000000001.new');
    await disk.remove('/data/standing/0000000001');
    for (const id of ['n2', 'n3']) await cluster.start(id);
    await cluster.ready();
    await cluster.done();
    expect(lossesOn(cluster, 'n3')).toMatchObject([{ fields: { group: 1 } }]);
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n3']], []]);
  });

  test('that left while its node was down is removed there', async () => {
    const cluster = await Growing.of(4, { replicas: 3 });
    await cluster.run('startBalance', {});
    await cluster.done();
    await cluster.crash('n3');
    await move(cluster, 'n3', 'n4');
    await cluster.done();
    await cluster.start('n3');
    await cluster.ready();
    await move(cluster, 'n4', 'n3');
    await cluster.done();
    await cluster.append();
    expect([await cluster.replicas(), await cluster.missing('n3')]).toEqual([[['n1', 'n2', 'n3']], []]);
  });

  test('does not return to a node that still has its old log, on request or for a removal', async () => {
    const cluster = await Growing.of(4, { replicas: 3 });
    const directory = cluster.node('n3').directory!;
    const removeLog = directory.removeLog.bind(directory);
    const removals: (() => void)[] = [];
    directory.removeLog = (groupId) => new Promise((resolve) => removals.push(() => resolve(removeLog(groupId))));
    await move(cluster, 'n3', 'n4');
    await cluster.done();
    await expect(move(cluster, 'n4', 'n3')).rejects.toThrow('still removing');
    await cluster.run('removeNode', { node: 'n4' });
    expect((await cluster.status(({ waitsFor }) => waitsFor?.includes('old replica') === true)).moves).toEqual([]);
    for (const remove of removals) remove();
    await cluster.done();
    expect(await cluster.replicas()).toEqual([['n1', 'n2', 'n3']]);
  });

  test('is refused with the reason', async () => {
    const cluster = await large(RESERVE);
    await expect(move(cluster, 'n4', 'n1')).rejects.toThrow('has no replica');
    await expect(move(cluster, 'n1', 'n2')).rejects.toThrow('already');
    await expect(move(cluster, 'n1', 'n9')).rejects.toMatchObject({ code: 'NODE_NOT_FOUND' });
    cluster.setFull('n4', true);
    await cluster.time.advance(1_500);
    await expect(move(cluster, 'n1', 'n4')).rejects.toMatchObject({ code: 'STORAGE_FULL' });
  });

  test('reports how long it has not advanced', async () => {
    const cluster = await large();
    await move(cluster, 'n3', 'n4');
    await cluster.crash('n4');
    await cluster.status(({ moves }) => (moves[0]?.stalledMs ?? 0) > 2_000);
    await expect(move(cluster, 'n2', 'n4')).rejects.toMatchObject({ code: 'CHANGE_IN_FLIGHT' });
  });
});

describe('a removal', () => {
  test('is refused when its replicas could only go to a full disk', async () => {
    const cluster = await Growing.of(4, { replicas: 3 }, () => RESERVE);
    cluster.setFull('n4', true);
    await cluster.time.advance(1_500);
    await expect(cluster.run('removeNode', { node: 'n3' })).rejects.toMatchObject({ code: 'STORAGE_FULL' });
  });

  test('whose target fills up ends on a node that is added meanwhile', async () => {
    const cluster = await large(RESERVE);
    await cluster.run('removeNode', { node: 'n3' });
    cluster.setFull('n4', true);
    await cluster.time.advance(1_500);
    await cluster.add('n5');
    await cluster.until(() => cluster.stateOf('n3') === undefined, 'n3 has left');
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1', 'n2', 'n5']], []]);
  });
});

test('an emptied node stays a member without replicas, until its drain ends and a run fills it', async () => {
  const cluster = await Growing.of(4, { partitions: 4, replicas: 3 });
  for (let partition = 0; partition < 4; partition += 1) await cluster.append(partition);
  await cluster.run('emptyNode', { node: 'n2' });
  await expect(cluster.run('emptyNode', { node: 'n3' })).rejects.toThrow('Add a node first');
  expect((await cluster.done()).nodes.map(({ replicas }) => replicas)).toEqual([4, 0, 4, 4]);
  expect(cluster.broker('n1').cluster().nodes[1]).toMatchObject({ state: 'drained', isEmptied: true });
  await expect(cluster.run('setReplicas', { topic: 't', replicas: 4 })).rejects.toThrow('End the drain of "n2"');
  await cluster.run('drainNode', { node: 'n2', drained: false });
  await cluster.time.advance(2_000);
  expect(await cluster.logsOn('n2')).toEqual([]);
  await cluster.run('startBalance', {});
  expect((await cluster.done()).nodes.map(({ replicas }) => replicas)).toEqual([3, 3, 3, 3]);
  expect(await cluster.missing('n2')).toEqual([]);
});

test('a topic gets fewer replicas, below three only by force, and more again', async () => {
  const cluster = await Growing.of(4, { partitions: 4, replicas: 4 });
  await cluster.append();
  const loads = async (): Promise<number[]> => (await cluster.done()).nodes.map(({ replicas }) => replicas);
  await expect(cluster.run('setReplicas', { topic: 't', replicas: 3 })).rejects.toMatchObject({ code: 'INVALID' });
  await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
  expect(await loads()).toEqual([3, 3, 3, 3]);
  await expect(cluster.run('reduceReplicas', { topic: 't', replicas: 1 })).rejects.toThrow('force');
  await cluster.run('reduceReplicas', { topic: 't', replicas: 1, force: true });
  await loads();
  expect((await cluster.replicas()).flat()).toHaveLength(4);
  await cluster.run('setReplicas', { topic: 't', replicas: 4 });
  expect([await loads(), await cluster.missing()]).toEqual([[4, 4, 4, 4], []]);
});

describe('fewer replicas', () => {
  /** Partition 0 of "t" is on n1, n2 and n3 of five nodes, at the balancing level. */
  async function raised(): Promise<Growing> {
    const cluster = await Growing.of(5, { replicas: 3 });
    await cluster.append();
    await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
    return cluster;
  }

  test('begin with the one on a node that is down', async () => {
    const cluster = await raised();
    await cluster.crash('n3');
    await cluster.time.advance(3_000);
    await cluster.run('reduceReplicas', { topic: 't', replicas: 1, force: true });
    await cluster.done();
    expect([(await cluster.replicas())[0]!.length, await cluster.missing()]).toEqual([1, []]);
  });

  test('do not block the removal of a node that died with a replica that was to stay', async () => {
    const cluster = await raised();
    await cluster.run('reduceReplicas', { topic: 't', replicas: 2, force: true });
    while ((await cluster.run('listTopics', {})).topics[0]!.partitions[0]!.move === undefined)
      await cluster.time.advance(1);
    await cluster.crash('n3');
    await cluster.status(({ moves }) => (moves[0]?.stalledMs ?? 0) > 3_000);
    await cluster.run('removeNode', { node: 'n3' });
    await cluster.until(() => cluster.stateOf('n3') === undefined, 'n3 has left');
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1', 'n2']], []]);
  });

  test('do not block a removal whose node dies after it was requested', async () => {
    const cluster = await raised();
    await cluster.run('reduceReplicas', { topic: 't', replicas: 2, force: true });
    while ((await cluster.run('listTopics', {})).topics[0]!.partitions[0]!.move === undefined)
      await cluster.time.advance(1);
    await cluster.run('removeNode', { node: 'n3' });
    await cluster.crash('n3');
    await cluster.until(() => cluster.stateOf('n3') === undefined, 'n3 has left');
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1', 'n2']], []]);
  });

  test('do not block the removal of a live and a dead node at once', async () => {
    const cluster = await Growing.of(4, { replicas: 3 });
    await cluster.append();
    await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
    // n4 cannot take its replica yet, like a node with many moves queued. So the other replica is dropped first.
    const groups = vi.spyOn(cluster.node('n4').directory!, 'groups').mockResolvedValue([0, 1]);
    await cluster.crash('n2');
    await cluster.time.advance(3_000);
    await cluster.run('removeNode', { node: 'n3' });
    await cluster.run('removeNode', { node: 'n2' });
    await cluster.time.advance(2_000);
    groups.mockRestore();
    await cluster.until(() => cluster.broker('n1').cluster().nodes.length === 2, 'both have left');
    expect([await cluster.replicas(), await cluster.missing()]).toEqual([[['n1', 'n4']], []]);
  });

  /** Five replicas, n4 and n5 dead. After `request`, groups have dropped one of them and not reported it yet. */
  async function droppingDead(request: (cluster: Growing) => Promise<object>): Promise<[Growing, string]> {
    const cluster = await Growing.of(5, { partitions: 3, replicas: 5 });
    await cluster.append();
    await cluster.run('reduceReplicas', { topic: 't', replicas: 5 });
    for (const id of ['n4', 'n5']) await cluster.crash(id);
    await cluster.time.advance(5_000);
    await request(cluster);
    for (; ; await cluster.time.advance(1)) {
      const { move } = (await cluster.run('listTopics', {})).topics[0]!.partitions[0]!;
      if (move === undefined) continue;
      await cluster.time.advance(200);
      return [cluster, move.from === 'n4' ? 'n5' : 'n4'];
    }
  }

  test('do not block the removal of a dead node while another dead replica is dropped', async () => {
    const [cluster, node] = await droppingDead((on) => on.run('reduceReplicas', { topic: 't', replicas: 3 }));
    await cluster.run('removeNode', { node });
    await cluster.until(() => cluster.stateOf(node) === undefined, 'it has left');
    expect(await cluster.missing()).toEqual([]);
  });

  test.each([1, 2])('do not block the removal of a second dead node, requested %i times', async (times) => {
    const [cluster, node] = await droppingDead((on) => on.run('removeNode', { node: 'n4' }));
    for (let left = times; left > 0; left -= 1) await cluster.run('removeNode', { node });
    await cluster.until(() => cluster.broker('n1').cluster().nodes.length === 3, 'both have left');
    expect([(await cluster.replicas())[0], await cluster.missing()]).toEqual([['n1', 'n2', 'n3'], []]);
  });

  test('can be given a higher target while they have not been dropped', async () => {
    const cluster = await Growing.of(5, { replicas: 5 });
    await cluster.run('reduceReplicas', { topic: 't', replicas: 1, force: true });
    await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
    await cluster.done();
    expect((await cluster.replicas())[0]).toHaveLength(3);
  });

  test('give up no intact replica while another one is out of sync', async () => {
    const cluster = await Growing.of(4, { replicas: 4 });
    await cluster.append();
    const peers = cluster.network.node('n1')!;
    const send = peers.send.bind(peers);
    peers.send = (to, lane, groupId, chunks) => (to === 'n4' && groupId === 1) || send(to, lane, groupId, chunks);
    await cluster.append(0, MIB);
    await cluster.append(0, MIB);
    await cluster.time.advance(3_000);
    await cluster.run('reduceReplicas', { topic: 't', replicas: 3 });
    await cluster.time.advance(3_000);
    expect(await cluster.replicas()).toEqual([['n1', 'n2', 'n3', 'n4']]);
    await cluster.status(({ waitsFor }) => waitsFor?.includes('out of sync') === true);
    peers.send = send;
    await cluster.done();
    expect((await cluster.replicas())[0]).toHaveLength(3);
  });
});

test('a transfer changes the preferred leader', async () => {
  const cluster = await Growing.of(3, {}, () => ({ zone: 'z' }));
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: 'n3' });
  expect((await cluster.replicas())[0]![0]).toBe('n3');
});

test('a node without a replica learns that the leader has stepped down', async () => {
  const cluster = await Growing.of(5, { replicas: 3 });
  for (const id of ['n2', 'n3']) await cluster.crash(id);
  await cluster.time.advance(8_000);
  expect((await cluster.run('describeTopic', { topic: 't' }, 'n5')).partitions[0]!.leader).toBeUndefined();
});
