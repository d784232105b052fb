/** Of the catalogs of a partition's leader and of the node that asks it, the newer one names and checks a tag. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import type { AppendResult } from '../../src/api/index.ts';
import { Topics } from '../../src/broker/topics/topics.ts';
import { crc32c } from '../../src/partition/index.ts';
import { type Etag, encodeRecordBatch, etagOf, type ProducerTuple } from '../../src/protocol/index.ts';
import { acceptEnd } from '../../storage/index.ts';
import { withoutCatalogReports } from './support/catalog-reports.ts';
import { PRODUCER, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const STREAM = { topic: 't', stream: 'show' };
const CONFLICT = { code: 'VERSION_CONFLICT' };

function append(cluster: SimCluster, on: string, value: string, ifVersion?: Etag, producer?: ProducerTuple) {
  const batch = encodeRecordBatch([{ key: Buffer.from('show'), value: Buffer.from(value) }], { nowMs: 0, crc32c });
  const request = { topic: { name: 't' }, partition: 0, batch, producer, redirect: false, ifVersion };
  return cluster.wait(cluster.broker(on).append(request));
}

const tagOf = ({ topicId, timeline = topicId, baseOffset }: AppendResult): Etag => etagOf(timeline, baseOffset!);

async function timelinesOn(cluster: SimCluster, on: string): Promise<number> {
  return (await cluster.wait(cluster.broker(on).run('describeTopic', { topic: 't' }))).timelines?.length ?? 1;
}

test('a node that has missed an accepted loss returns the new tags, and refuses the lost one', async () => {
  withoutCatalogReports();
  const cluster = await started(THREE);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', streams: true, replicas: 1 }));
  const opened = tagOf(await append(cluster, 'n1', 'opened'));
  const lost = tagOf(await append(cluster, 'n1', 'paid'));
  await cluster.stop('n1');
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000001')).at(-1)!;
  const bytes = Buffer.from(await fileBytes(cluster, 'n1', path));
  await putFile(cluster, 'n1', path, bytes.fill(0, bytes.indexOf('paid')));
  expect(await acceptEnd(cluster.node('n1').disk, '/data', 1)).toBe(true);
  await cluster.time.advance(4_000);
  const leader = cluster.broker('n2').cluster().catalogLeader!;
  const lagging = leader === 'n2' ? 'n3' : 'n2';
  await cluster.start('n1');
  cluster.disconnect(leader, lagging);
  await cluster.time.advance(4_000);

  const held = await append(cluster, lagging, 'held', opened);
  expect([held.baseOffset, tagOf(held) === lost]).toEqual([1, false]);
  for (const on of ['n1', lagging]) {
    const broker = cluster.broker(on);
    expect(await cluster.wait(broker.run('describeStream', STREAM))).toMatchObject({ etag: tagOf(held) });
    await expect(append(cluster, on, 'late', lost)).rejects.toMatchObject(CONFLICT);
    await expect(cluster.wait(broker.run('closeStream', { ...STREAM, ifVersion: lost }))).rejects.toMatchObject(
      CONFLICT,
    );
  }
  const producer = { id: PRODUCER, epoch: 0, sequence: 0 };
  const first = await append(cluster, lagging, 'sold', tagOf(held), producer);
  const retry = await append(cluster, lagging, 'sold', tagOf(held), producer);
  expect([retry.isDuplicate, tagOf(retry)]).toEqual([true, tagOf(first)]);
  expect([await timelinesOn(cluster, 'n1'), await timelinesOn(cluster, lagging)]).toEqual([2, 1]);
});

test('a leader that has missed the end of a promotion accepts no tag of the source', async () => {
  withoutCatalogReports();
  const cluster = await started(THREE);
  const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
  const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
  const copy = { name: 't', streams: true, replicas: 1, mirror, timelines };
  await cluster.wait(cluster.broker('n1').run('createTopic', copy));
  // Another node leads the catalog from here on.
  await cluster.stop('n1');
  await cluster.time.advance(4_000);
  await cluster.start('n1');
  await cluster.time.advance(4_000);
  const leader = cluster.broker('n2').cluster().catalogLeader!;
  const current = leader === 'n2' ? 'n3' : 'n2';
  const { change } = Topics.prototype;
  using _ = vi.spyOn(Topics.prototype, 'change').mockImplementation(function (this: Topics, command, ...rest) {
    if (command.kind === 'start-timeline') cluster.disconnect(leader, 'n1');
    return change.call(this, command, ...rest);
  });
  await cluster.wait(cluster.broker(current).run('promoteTopic', { topic: 't' }));

  const held = await append(cluster, current, 'held');
  expect(tagOf(held)).not.toBe('900-0');
  expect(await cluster.wait(cluster.broker(current).run('describeStream', STREAM))).toMatchObject({
    etag: tagOf(held),
  });
  await expect(append(cluster, current, 'late', '900-0')).rejects.toMatchObject({ outcome: 'none' });
  expect([await timelinesOn(cluster, current), await timelinesOn(cluster, 'n1')]).toEqual([2, 1]);
  cluster.connect(leader, 'n1');
  await append(cluster, current, 'sold', tagOf(held));
});
