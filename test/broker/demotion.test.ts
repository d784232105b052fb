/** A demoted topic no longer changes, and each of its delayed records is either delivered or pending. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { PROBE_SEQUENCE } from '../../src/broker/appends/delivery.ts';
import { Produce } from '../../src/broker/appends/produce.ts';
import { LaterLeader } from '../../src/features/later/leader.ts';
import { OutboxLeader } from '../../src/features/later/outbox/leader.ts';
import { type LaterList, LogError } from '../../src/protocol/index.ts';
import { cancel, later, valuesIn } from '../features/later/support/later.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf, type SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);
afterEach(() => vi.restoreAllMocks());

const TOPIC = { topic: 'orders' };
const DEMOTED = { code: 'FORBIDDEN', message: expect.stringContaining('was demoted by a switch') };

let cluster: SimCluster;
let topicId: number;

async function start(nodes: readonly string[] = THREE): Promise<void> {
  cluster = await started(nodes);
  topicId = (await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'orders' }))).id;
}

const run = (name: string, fields: object = {}) => cluster.broker('n1').run(name, { ...TOPIC, ...fields });
const demote = (epoch: number) => run('setDemotion', { topicId, epoch, reason: 'switch', clusterId: 'us' });
const reinstate = (epoch: number) => run('setDemotion', { topicId, epoch });
const prepare = () => cluster.broker('n1').run('prepare', { outbox: 'shop', records: [{ ...TOPIC, value: 'x' }] });

function append(on = 'n1'): Promise<unknown> {
  const request = { topic: { name: 'orders' }, partition: 0, producer: undefined, redirect: false };
  return cluster.broker(on).append({ ...request, batch: batchOf(['x']) });
}

test('every node refuses writes until the topic is reinstated', async () => {
  await start();
  await cluster.wait(demote(1));
  const writes = [() => later(cluster, ['x'], { delayMs: 1 }), prepare, () => run('trim', { before: 0 })];
  for (const write of [...writes, ...THREE.map((node) => () => append(node))]) {
    await expect(cluster.wait<unknown>(write())).rejects.toMatchObject(DEMOTED);
  }
  await cluster.wait(reinstate(2));
  await cluster.wait(append());
  expect(await valuesIn(cluster)).toEqual(['x']);
});

test('a late request undoes no newer decision, and a repeated one succeeds', async () => {
  await start(['n1']);
  await cluster.wait(reinstate(2));
  await expect(cluster.wait(demote(1))).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await cluster.wait(Promise.all([demote(3), demote(3)]));
  await expect(cluster.wait(reinstate(3))).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await expect(cluster.wait(append())).rejects.toMatchObject(DEMOTED);
});

test.each([
  ['setDemotion', { topicId: 9_999, epoch: 1 }, 'TOPIC_NOT_FOUND'],
  ['setDemotion', { topicId: 1, epoch: 1, reason: 'other', clusterId: 'us' }, 'INVALID'],
  ['setDemotion', { topicId: 1, epoch: 1, clusterId: 'us' }, 'INVALID'],
  ['discardLater', { later: [] }, 'INVALID'],
])('%s with %j fails for a writable topic with %s', async (name, fields, code) => {
  await start(['n1']);
  await expect(cluster.wait(run(name, fields))).rejects.toMatchObject({ code });
});

test('due records wait, can be canceled, and arrive in order after the reinstatement', async () => {
  await start();
  const set = (value: string, delayMs: number) => cluster.wait(later(cluster, [value], { delayMs }));
  const delivered = await set('delivered', 1);
  await set('a', 4_000);
  const canceled = await set('canceled', 4_000);
  await set('b', 4_000);
  await cluster.time.advance(1_000);
  await cluster.wait(demote(1));
  await cluster.time.advance(5_000);
  const answers = [delivered, canceled, canceled].map((record) => cancel(cluster, record));
  expect([await cluster.wait(Promise.all(answers)), await valuesIn(cluster)]).toEqual([
    [false, true, true],
    ['delivered'],
  ]);
  await cluster.wait(reinstate(2));
  await cluster.time.advance(2_000);
  expect(await valuesIn(cluster)).toEqual(['delivered', 'a', 'b']);
});

test.each([
  [0, 'delayed'],
  [1, 'x'],
])('of a committed and a delayed batch, discarding row %i leaves only "%s"', async (row, left) => {
  await start(['n1']);
  const { id: transaction } = await cluster.wait(prepare());
  await cluster.wait(later(cluster, ['delayed'], { delayMs: 4_000 }));
  await cluster.wait(demote(1));
  await cluster.wait(cluster.broker('n1').run('decide', { outbox: 'shop', id: transaction, verdict: 'commit' }));
  const { id, partition, dueMs } = ((await cluster.wait(run('listLater'))) as LaterList).later[row]!;
  await cluster.wait(run('discardLater', { later: [{ id, partition, dueMs }] }));
  await cluster.wait(reinstate(2));
  await cluster.time.advance(6_000);
  expect(await valuesIn(cluster)).toEqual([left]);
});

test.each([true, false])('a batch in flight is settled without an operator if its arrival is %s', async (arrives) => {
  await start();
  const send = Produce.prototype.append;
  const spy = vi.spyOn(Produce.prototype, 'append').mockImplementation(async function (this: Produce, ...parameters) {
    if (arrives || parameters[0].producer?.sequence === PROBE_SEQUENCE) await send.apply(this, parameters);
    throw new LogError('TIMEOUT');
  });
  await cluster.wait(later(cluster, ['a'], { delayMs: 1 }));
  await cluster.time.advance(1_500);
  await expect(cluster.wait(demote(1))).rejects.toMatchObject({ code: 'NOT_YET' });
  spy.mockRestore();
  await cluster.wait(demote(1));
  expect(await cluster.wait(run('listLater'))).toMatchObject({ later: { length: arrives ? 0 : 1 } });
  await cluster.wait(reinstate(2));
  await cluster.time.advance(2_000);
  expect(await valuesIn(cluster)).toEqual(['a']);
});

test('a delayed record that reaches its leader after the demotion is refused', async () => {
  await start(['n1']);
  const { accept } = LaterLeader.prototype;
  vi.spyOn(LaterLeader.prototype, 'accept').mockImplementationOnce(function (this: LaterLeader, ...parameters) {
    return demote(1).then(() => accept.apply(this, parameters));
  });
  await expect(cluster.wait(later(cluster, ['a'], { delayMs: 1 }))).rejects.toMatchObject(DEMOTED);
});

test('a prepared record that reaches its leader after the demotion is refused', async () => {
  await start(['n1']);
  const store = OutboxLeader.prototype.prepare;
  vi.spyOn(OutboxLeader.prototype, 'prepare').mockImplementationOnce(function (this: OutboxLeader, ...parameters) {
    return demote(1).then(() => store.apply(this, parameters));
  });
  await expect(cluster.wait(prepare())).rejects.toMatchObject(DEMOTED);
});

test('retention is suspended until the topic is reinstated', async () => {
  await start(['n1']);
  await cluster.wait(append());
  await cluster.wait(demote(1));
  await cluster.wait(run('setRetention', { maxAgeMs: 1_000 }));
  await cluster.time.advance(120_000);
  expect(await cluster.wait(run('describeTopic'))).toMatchObject({ partitions: [{ earliest: 0 }] });
  await cluster.wait(reinstate(2));
  await cluster.time.advance(120_000);
  expect(await cluster.wait(run('describeTopic'))).toMatchObject({ partitions: [{ earliest: 1 }] });
});
