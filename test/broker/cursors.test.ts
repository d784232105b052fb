/** A node that lags, or a damaged record before a cursor, does not change whether the cursor is valid. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import type { ReadResult } from '../../src/api/index.ts';
import { ReadLevels } from '../../src/node/read-levels.ts';
import { clusterHashOf, seenIn } from '../../src/protocol/index.ts';
import { append, failure, leaderOf, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);
afterEach(() => vi.restoreAllMocks());

function read(cluster: SimCluster, on: string, after?: ReadResult): Promise<ReadResult> {
  const start = { kind: 'offset', offset: after?.nextOffset ?? 0 } as const;
  const where = { topic: { name: 't' }, partition: 0, start, seen: after && seenIn(after) };
  return cluster.wait(cluster.broker(on).read({ ...where, bytesMax: 1, waitMs: 0, level: 'any' }));
}

function isolate(cluster: SimCluster, node: string): void {
  for (const id of THREE) cluster.cut.add(`${id}>${node}`).add(`${node}>${id}`);
}

test('a lagging replica does not take the unapplied records of its leader for lost', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('t');
  const on = (await leaderOf(cluster, 't'))!;
  const follower = THREE.find((id) => id !== on)!;
  isolate(cluster, follower);
  await cluster.wait(append(cluster, 't', ['a'], { on }));
  const page = await read(cluster, on);
  const answer = { index: 1_000, term: page.term, level: 'linearizable', earliest: 0, tail: 0 } as const;
  vi.spyOn(ReadLevels.prototype, 'confirmedIndex').mockResolvedValue(answer);
  expect((await failure(read(cluster, follower, page))).code).toBe('NOT_YET');
});

test('a node that has missed the recreation of a topic does not refuse its cursor for good', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('t');
  const on = cluster.broker('n1').cluster().catalogLeader!;
  const follower = THREE.find((id) => id !== on)!;
  isolate(cluster, follower);
  await cluster.wait(cluster.broker(on).run('deleteTopic', { topic: 't' }));
  await cluster.wait(cluster.broker(on).run('createTopic', { name: 't' }));
  await cluster.wait(append(cluster, 't', ['a'], { on }));
  expect((await failure(read(cluster, follower, await read(cluster, on)))).code).toBe('NO_LEADER');
});

test('a cursor continues in a later term although the record before it is damaged', async () => {
  const cluster = await started(['n1'], { segmentBytes: 65_536, cacheBytesMax: 1 });
  await cluster.createTopic('t');
  for (const letter of 'abcd') await cluster.wait(append(cluster, 't', [letter.repeat(70_000)]));
  const page = await read(cluster, 'n1');
  await cluster.stop('n1');
  await cluster.startAll();
  await cluster.ready();
  const [{ disk }, directory] = [cluster.node('n1'), '/data/logs/0000000001'];
  for (const { name } of (await disk.list(directory)).filter((item) => item.name.endsWith('.segment'))) {
    const file = await disk.open(`${directory}/${name}`, 'write');
    const bytes = Buffer.alloc(await file.bytes());
    await file.read(0, bytes);
    if (bytes.includes('aaaaaaaa')) await file.write(0, [bytes.fill(1, 64)]);
    await file.close();
  }
  expect((await failure(read(cluster, 'n1'))).code).toBe('STORAGE_CORRUPT');
  expect((await read(cluster, 'n1', page)).nextOffset).toBe(2);
});

/** A node has just reconnected, after missing a promotion at offset 0 and two records. */
async function missedPromotion(replicas: number) {
  const cluster = await started(THREE);
  const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
  const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', mirror, timelines, replicas }));
  await cluster.time.advance(1_000);
  const on = (await leaderOf(cluster, 't'))!;
  const stale = THREE.find((id) => id !== on && id !== cluster.broker(on).cluster().catalogLeader)!;
  isolate(cluster, stale);
  await cluster.wait(cluster.broker(on).run('promoteTopic', { topic: 't' }));
  await cluster.wait(append(cluster, 't', ['x', 'y'], { on }));
  cluster.cut.clear();
  const seen = { lineage: `${clusterHashOf('eu').toString(16).padStart(8, '0')}-900`, term: 1 };
  return { cluster, on, stale, seen };
}

test.each([
  [3, 'any'],
  [3, 'linearizable'],
  [1, 'any'],
] as const)(
  'a node that learns of a promotion during a read names the fork: %i replicas, %s',
  async (replicas, level) => {
    const { cluster, stale, seen } = await missedPromotion(replicas);
    const where = { topic: { name: 't' }, partition: 0, start: { kind: 'offset', offset: 1 }, seen } as const;
    const reading = cluster.broker(stale).read({ ...where, bytesMax: 1, waitMs: 0, level });
    expect(await cluster.wait(failure(reading))).toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: 0 } });
  },
);

test.each([true, false])('its next cursor has the new timeline; the read began at a cursor: %s', async (hasCursor) => {
  const { cluster, on, stale, seen } = await missedPromotion(3);
  const where = {
    topic: { name: 't' },
    partition: 0,
    start: { kind: 'offset', offset: 0 },
    ...(hasCursor && { seen }),
  } as const;
  const page = await cluster.wait(
    cluster.broker(stale).read({ ...where, bytesMax: 1, waitMs: 0, level: 'linearizable' }),
  );
  expect(page.nextOffset).toBe(2);
  expect(page.lineage).toBe((await read(cluster, on)).lineage);
});
