/** A node takes over a partition while its catalog lacks recent changes of the partition's queues. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { withoutCatalogReports } from '../../broker/support/catalog-reports.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { appendTo, PLACE, recordsOf, textOf, valuesFrom } from './dead-letters/support/queue-cluster.ts';
import { A, acked, take } from './workers.ts';

afterEach(crashAll);

/** Three jobs in a topic. After cutOff(), the node `lagging` still follows that topic, but no longer the catalog. */
async function scenario() {
  withoutCatalogReports();
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [current, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const run = (name: string, fields: object = {}): Promise<object> =>
    cluster.wait(cluster.broker(current).run(name, { ...PLACE, ...fields }));
  const lead = async (to: string): Promise<void> => {
    await cluster.wait(cluster.broker(current).run('transferLeader', { topic: 'mails', partition: 0, to }));
    await cluster.time.advance(1_000);
  };
  await cluster.createTopic('mails');
  await appendTo(cluster, 'mails', valuesFrom(0, 3));
  // The first queue raises the feature level, which needs every node.
  await run('createQueue', { queue: 'other', deadLetters: false });
  await run('listJobs', { queue: 'other', state: 'dead' });
  await lead(current);
  const settleFirst = async (how: 'ack' | 'reject'): Promise<void> => {
    const { taken } = await cluster.wait(take(cluster, A, { on: current, max: 1 }));
    await cluster.wait(take(cluster, A, { on: current, max: 0, settle: acked(taken).map((job) => ({ ...job, how })) }));
  };
  return {
    cluster,
    current,
    lagging,
    run,
    settleFirst,
    cutOff: () => cluster.disconnect(lagging, catalogLeader),
    takeOver: () => lead(lagging),
    heal: async () => {
      cluster.connect(lagging, catalogLeader);
      await cluster.time.advance(3_000);
    },
    jobs: async () => (await cluster.wait(take(cluster, A, { on: lagging }))).values,
  };
}

test('it keeps a queue that it does not know yet', async () => {
  const { run, settleFirst, cutOff, takeOver, heal, jobs } = await scenario();
  cutOff();
  await run('createQueue', { deadLetters: false });
  await settleFirst('ack');
  await takeOver();
  await heal();
  expect(await jobs()).toEqual(['m1', 'm2']);
});

test('it does not start a deleted queue again', async () => {
  const { cluster, run, settleFirst, cutOff, takeOver, jobs } = await scenario();
  await run('createQueue', { deadLetters: false });
  await settleFirst('ack');
  cutOff();
  await run('deleteQueue');
  await cluster.time.advance(1_000);
  await takeOver();
  await expect(jobs()).rejects.toMatchObject({ retriable: true });
});

test('it keeps the rejected jobs of a queue that it does not know yet', async () => {
  const { cluster, current, run, settleFirst, cutOff, takeOver, heal } = await scenario();
  cutOff();
  await run('createQueue');
  await cluster.wait(cluster.broker(current).run('deleteTopic', { topic: 'mails.dead' }));
  await settleFirst('reject');
  await takeOver();
  await heal();
  await cluster.createTopic('mails.dead');
  await cluster.time.advance(2_000);
  expect((await recordsOf(cluster, 'mails.dead')).map(textOf)).toEqual(['m0']);
});

test('it keeps a redriven job whose record is only in a topic that it does not know yet', async () => {
  const { cluster, current, lagging, run, settleFirst, cutOff, takeOver, heal, jobs } = await scenario();
  await run('createQueue', { deadLetters: false });
  await cluster.time.advance(500);
  cutOff();
  await run('setQueue', { deadLetters: 'letters' });
  await cluster.time.advance(1_000);
  await settleFirst('reject');
  await cluster.time.advance(2_000);
  await cluster.wait(cluster.broker(current).run('trim', { topic: 'mails', before: 1 }));
  expect(await run('redriveQueue')).toMatchObject({ records: 1 });
  await takeOver();
  const { values, taken } = await cluster.wait(take(cluster, A, { on: lagging }));
  expect(values).toEqual(['m1', 'm2']);
  await cluster.wait(take(cluster, A, { on: lagging, max: 0, settle: acked(taken) }));
  await heal();
  expect(await jobs()).toEqual(['m0']);
});

test('it keeps a rejected job of a queue that has got a dead-letter topic', async () => {
  const { cluster, run, settleFirst, cutOff, takeOver, heal } = await scenario();
  await run('createQueue', { deadLetters: false });
  await cluster.createTopic('letters');
  await cluster.time.advance(500);
  cutOff();
  await run('setQueue', { deadLetters: 'letters' });
  await takeOver();
  await settleFirst('reject');
  await cluster.time.advance(1_000);
  await heal();
  expect((await recordsOf(cluster, 'letters')).map(textOf)).toEqual(['m0']);
});

test('it finds the dead letters of a restored queue that it does not know yet', async () => {
  const { cluster, current, lagging, run, settleFirst, cutOff, heal } = await scenario();
  const change = (name: string, fields: Record<string, unknown>) =>
    cluster.wait(cluster.broker(current).run(name, fields));
  await run('createQueue');
  await settleFirst('reject');
  await cluster.time.advance(1_000);
  await change('deleteTopic', { topic: 'mails' });
  await change('transferLeader', { topic: 'mails.dead', partition: 0, to: lagging });
  await cluster.time.advance(500);
  cutOff();
  await change('createTopic', { name: 'mails', firstOffsets: [1] });
  await change('transferLeader', { topic: 'mails', partition: 0, to: current });
  await run('createQueue', { firstOffsets: [1] });
  await heal();
  expect(await run('listJobs', { state: 'dead' })).toMatchObject({ jobs: [{ offset: 0 }] });
});

test('setQueue() reports a partition as missing if only a deposed leader has the change', async () => {
  const { cluster, current, lagging, run, jobs } = await scenario();
  await run('createQueue', { deadLetters: false });
  await cluster.time.advance(500);
  // The old leader follows the catalog but hears nothing of its successor, which in turn misses the catalog.
  const isLost = (to: string, group: number): boolean => to === (group === CATALOG_GROUP ? lagging : current);
  for (const id of THREE) {
    const peers = cluster.network.node(id)!;
    const send = peers.send.bind(peers);
    vi.spyOn(peers, 'send').mockImplementation((to, lane, group, chunks) => {
      return isLost(to, group) || send(to, lane, group, chunks);
    });
  }
  cluster.cut.add(`${lagging}>${current}`);
  const transfer = cluster.broker(current).run('transferLeader', { topic: 'mails', partition: 0, to: lagging });
  await cluster.time.advance(50);
  const result = await run('setQueue', { paused: true });
  expect(await jobs()).toEqual(['m0', 'm1', 'm2']);
  expect(result).toMatchObject({ missing: [{ partition: 0 }] });
  vi.restoreAllMocks();
  cluster.cut.clear();
  await cluster.wait(transfer);
});
