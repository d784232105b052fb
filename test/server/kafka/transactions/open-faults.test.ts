// Each test asserts the behavior that was found, not the right one.
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { TransactionLeader } from '../../../../src/features/transactions/leader.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { joinAlone } from '../support/connect.ts';
import { commit, commitRequest, committed, joinRequest } from '../support/requests.ts';
import { Transactional } from '../support/transactional.ts';
import type { Wire } from '../support/wire.ts';
import { begin, CONFIG, greet, PORTS, stallCommits } from './scene.ts';

const G = { groupId: 'billing' };
afterEach(() => void vi.restoreAllMocks());
const position = async (wire: Wire, topic = 'input') => (await committed(wire, 'billing', topic)).committedOffset;
function delayNextCall() {
  const real = TransactionLeader.prototype.answer;
  vi.spyOn(TransactionLeader.prototype, 'answer').mockImplementationOnce(async function (
    this: TransactionLeader,
    ...args
  ) {
    await sleep(1_000);
    return real.apply(this, args);
  });
}

describe.each(PORTS)('%s', (port) => {
  test('1a Produce received before the abort, connection closed', async () => {
    const { producer, wire, stored } = await begin(port);
    await producer.open();
    delayNextCall();
    new Transactional(wire, producer.fields).send('orders', ['aborted']).catch(() => {});
    await sleep(100);
    wire.close();
    expect(await producer.end(false)).toBe(0);
    await producer.write('input', ['next']);
    await sleep(1_500);
    expect([await producer.end(true), await stored()]).toEqual([0, ['aborted']]);
  });
  test('1b offsets received before the abort, first call delayed', async () => {
    const { producer, wire } = await begin(port);
    const member = await joinAlone(wire, 'billing', 'input');
    await producer.wire.ask('AddOffsetsToTxn', { ...producer.fields, ...G });
    delayNextCall();
    const late = wire.ask('TxnOffsetCommit', { ...producer.fields, ...commitRequest(member, 'input', 9) });
    await sleep(100);
    expect([await producer.end(false), await producer.sendOffset(member, 'input', 1)]).toEqual([0, 0]);
    await late;
    expect([await producer.end(true), await position(wire)]).toEqual([0, 9]);
  });
  test('2 late requests enter a transaction that has not added them, and beat later offsets', async () => {
    const { producer, wire, stored } = await begin(port);
    await producer.open();
    await producer.end(false);
    await producer.write('input', ['next']);
    await new Transactional(wire, producer.fields).send('orders', ['aborted']);
    await wire.ask('TxnOffsetCommit', { ...producer.fields, ...commitRequest(G, 'input', 9) });
    expect(await producer.sendOffset(G, 'input', 1)).toBe(0);
    expect([await producer.end(true), await stored(), await position(wire)]).toEqual([0, ['aborted'], 9]);
  });
  test('3 a commit that got 51 need not commit', async () => {
    const { producer, wire, stored } = await begin(port);
    const other = await Transactional.start(wire, await sameHome());
    await producer.write('orders', ['first']);
    await other.write('orders', ['second']);
    const resume = stallCommits();
    expect([await producer.end(true), await other.end(true)]).toEqual([51, 51]);
    resume();
    await sleep(3_000);
    await Transactional.start(wire, other.fields.transactionalId);
    expect(await stored()).toEqual(['first']);
  });
});
async function sameHome() {
  const { crc32cPortable } = await import('../../../../src/protocol/index.ts');
  const home = (id: string) => crc32cPortable(Buffer.from(id)) % 8;
  return Array.from({ length: 200 }, (_, at) => `p${at}`).find((id) => home(id) === home('payments'))!;
}

test.each([false, true])('1c no mock: links stall for 800 ms; new epoch: %s', async (isRaised) => {
  const cluster = await SharedCluster.start(3, CONFIG);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  let producer = await Transactional.start(cluster.connect('n2'));
  expect([await producer.sendOffset(G, 'orders', 0), await producer.end(true)]).toEqual([0, 0]);
  await sleep(3_000);
  const [a, b] = [await greet(cluster.connect('n1')), await greet(cluster.connect('n1'))];
  await producer.open();
  for (const to of ['n2', 'n3']) cluster.network.stalledUntilMs.set(`n1>${to}`, Date.now() + 800);
  const late = [
    new Transactional(a, producer.fields).send('orders', ['old']),
    b.ask('TxnOffsetCommit', { ...producer.fields, ...commitRequest(G, 'orders', 9) }),
  ];
  await sleep(100);
  expect(await producer.end(false)).toBe(0);
  if (isRaised) producer = await Transactional.start(producer.wire);
  await producer.open();
  await Promise.all(late);
  await producer.write('orders', ['new']);
  await producer.sendOffset(G, 'orders', 1);
  expect([await producer.end(true), await cluster.stored(), await position(producer.wire, 'orders')]).toEqual(
    isRaised ? [0, ['new'], 1] : [0, ['old'], 9],
  );
});

test('4 ordinary port: an EndTxn whose connection a proxy opens late', async () => {
  const { producer, connect, stored } = await begin();
  await producer.write('orders', ['one']);
  await producer.end(true);
  await producer.write('orders', ['half']);
  await sleep(100);
  expect([await producer.end(true, await connect()), await producer.end(false), await stored()]).toEqual([
    0,
    48,
    ['one', 'half'],
  ]);
});

async function restart(cluster: SharedCluster) {
  await cluster.kill('n1');
  await cluster.startNode('n1');
  await sleep(2_000);
  return await greet(cluster.connect('n1'));
}
test('5a a stable offset changes after a restart', async () => {
  const cluster = await SharedCluster.start(1, CONFIG);
  const producer = await Transactional.start(cluster.connect('n1'));
  await producer.wire.ask('FindCoordinator', { coordinatorKeys: ['billing'], keyType: 0 });
  await sleep(2_000);
  const [{ memberId, generationId }] = await Promise.all(
    [0, 1].map(() => cluster.connect('n1').ask('JoinGroup', joinRequest('billing', ['orders']))),
  );
  const member = { ...G, memberId, generationId };
  expect(await producer.sendOffset(member, 'orders', 5)).toBe(0);
  await producer.wire.ask('LeaveGroup', member, 0);
  const stable = await producer.wire.ask(
    'OffsetFetch',
    { ...G, topics: [{ name: 'orders', partitionIndexes: [0] }], requireStable: true },
    7,
  );
  const wire = await restart(cluster);
  expect([stable.errorCode, await producer.end(true, wire), await position(wire, 'orders')]).toEqual([0, 0, 5]);
});
test('5b offsets sent to an empty group undo a later member', async () => {
  const cluster = await SharedCluster.start(1, CONFIG);
  const producer = await Transactional.start(cluster.connect('n1'));
  expect(await producer.sendOffset(G, 'orders', 2)).toBe(0);
  const member = await joinAlone(producer.wire, 'billing', 'orders');
  await commit(producer.wire, member, 'orders', 7);
  expect(await position(producer.wire, 'orders')).toBe(7);
  await producer.wire.ask('LeaveGroup', member, 0);
  const wire = await restart(cluster);
  expect([await producer.end(true, wire), await position(wire, 'orders')]).toEqual([0, 2]);
});
