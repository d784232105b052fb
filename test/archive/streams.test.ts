/** The streams of an archived topic: their reads, their index, and who leads while a replica builds that index. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { IndexFiles } from '../../src/partition/streams/index-files.ts';
import { Prng } from '../raft/support/prng.ts';
import { NODES } from './support/cluster.ts';
import { SPAN, StreamScene } from './support/stream-scene.ts';

/** `ann` is on both sides of the seam, and `old` and the closed `shut` are only in the archive. */
async function withHistory(): Promise<StreamScene> {
  const scene = await new StreamScene().start();
  await scene.append(['ann', 'old', 'shut', 'ann']);
  await scene.run('closeStream', { stream: 'shut' });
  await scene.fill(8);
  await scene.append(['ann']);
  await scene.evicted(2 * SPAN);
  return scene;
}

const AWAY = { code: 'NOT_YET', message: expect.stringContaining('The archive cannot be read now') };

test('only offsets in the files of the index are uploaded', async () => {
  const scene = await new StreamScene({ streamSpan: 128 }).start();
  await scene.fill(7);
  await scene.cluster.time.advance(1_000);
  expect(scene.requests).toEqual([]);
  await scene.fill(4);
  await scene.evicted(64);
  expect(scene.replica(scene.leader).archive.end).toBeLessThanOrEqual(128);
});

test('a start and appends need no store, and reads of evicted records fail until it is back', async () => {
  const scene = await withHistory();
  await scene.expectModel();
  scene.isStoreAway = true;
  await scene.restart(NODES);
  expect(NODES.map((id) => scene.replica(id).reads.hasStreams)).toEqual([true, true, true]);
  await scene.cluster.ready();
  await scene.append(['old'], 1);
  await expect(scene.append(['old'], 1)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await expect(scene.append(['shut'])).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
  await expect(scene.readStream('ann', scene.leader)).rejects.toMatchObject(AWAY);
  await expect(scene.describe('shut')).rejects.toMatchObject({ code: expect.stringMatching(/NOT_YET|TIMEOUT/) });
  scene.isStoreAway = false;
  await scene.expectModel();
});

test('a replica that waits for the store does not collect new index entries in memory', async () => {
  const scene = await withHistory();
  const lost = scene.followers[0]!;
  scene.before = ({ id }) => (id === lost ? Promise.reject(new StoreError('unavailable', 'away')) : undefined);
  await scene.restart([lost], true);
  await scene.append(['ann']);
  await scene.cluster.time.advance(1_000);
  const { places } = scene.replica(lost).streamsSize!;
  await scene.fill(8);
  await scene.cluster.time.advance(8_000);
  expect(scene.replica(lost).streamsSize!.places).toBeLessThanOrEqual(2 * places);
  scene.isStoreAway = false;
  await scene.cluster.until(() => scene.replica(lost).reads.hasStreams, 'the index is rebuilt');
  await scene.expectModel([lost]);
});

test('without an archive, a replica does not lead while it indexes the log that follows a snapshot', async () => {
  const scene = new StreamScene();
  const { cluster } = scene;
  await cluster.startAll();
  await cluster.ready();
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', streams: true, retention: {} } as never));
  await cluster.until(() => NODES.every((id) => scene.replica(id)?.status.hasCaughtUp), 'a leader');
  const [leader, late] = [scene.leader, scene.followers[0]!];
  await cluster.crash(late);
  await scene.fill(5);
  await scene.run('trim', { partition: 0, before: 3 * SPAN });
  scene.streams.set('bulk', scene.streams.get('bulk')!.slice(3 * SPAN));
  await scene.evicted(SPAN, scene.running);
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  const { open } = IndexFiles;
  const spy = vi.spyOn(IndexFiles, 'open').mockImplementation(async (...request) => {
    if (scene.replica(late).indexedTo !== undefined) await held;
    return await open(...request);
  });
  onTestFinished(() => spy.mockRestore());
  await cluster.start(late);
  await cluster.until(() => scene.replica(late).reads.tail === 5 * SPAN, `${late} catches up`);
  scene.replica(leader).transferTo(late);
  await cluster.time.advance(2_000);
  expect([scene.replica(late).reads.hasStreams, scene.leader]).toEqual([false, leader]);
  release();
  await cluster.until(() => scene.replica(late).reads.hasStreams, 'the index is complete');
  await scene.expectModel();
});

test('a read of a stream waits for the store before it takes memory', async () => {
  const scene = await withHistory();
  scene.isStoreAway = true;
  const memory = { read: () => expect.unreachable('the read has taken memory') } as never;
  const request = { topic: { name: 't' }, partition: 0, stream: 'old', bytesMax: 1 << 20, waitMs: 0, memory };
  const reading = scene.cluster.broker(scene.leader).read({ ...request, start: { kind: 'earliest' }, level: 'any' });
  await expect(scene.cluster.wait(reading)).rejects.toMatchObject(AWAY);
});

test('a replica without its index votes, passes reads on, and leads only once it has rebuilt the index', async () => {
  const scene = await withHistory();
  const { cluster } = scene;
  const [leader, lost, whole] = [scene.leader, ...scene.followers] as [string, string, string];
  scene.before = ({ id }) => (id === lost ? Promise.reject(new StoreError('unavailable', 'away')) : undefined);
  await scene.restart([lost], true);
  await cluster.time.advance(2_000);
  expect(scene.replica(lost).isIndexing).toBe(true);
  expect(
    cluster
      .broker(lost)
      .readiness()
      .every(({ isOk }) => isOk),
  ).toBe(false);
  await scene.expectModel([lost]);
  const check = await cluster.wait(cluster.broker(leader).run('canStop', { nodes: [whole] }));
  expect(check.atRisk).toMatchObject([{ reason: expect.stringContaining('has built its stream index') }]);

  await cluster.crash(leader);
  await cluster.until(() => scene.leader !== undefined, 'a leader', 2_000);
  expect(scene.leader).toBe(whole);
  await scene.append(['old'], 1);

  scene.isStoreAway = false;
  await cluster.until(() => scene.replica(lost).reads.hasStreams, 'the index is rebuilt');
  await scene.transferTo(lost);
  await expect(scene.append(['shut'])).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
  await scene.expectModel();
});

test('replicas that all lack their index elect a leader, which yields to the first that has rebuilt it', async () => {
  const scene = await withHistory();
  const { cluster } = scene;
  scene.isStoreAway = true;
  await scene.restart(NODES, true);
  await cluster.until(() => scene.leader !== undefined, 'a leader', 5_000);
  await expect(scene.readStream('old', scene.leader)).rejects.toMatchObject({ code: 'NOT_YET' });
  const lucky = scene.followers.at(-1)!;
  scene.before = ({ id }) => (id === lucky ? undefined : Promise.reject(new StoreError('unavailable', 'away')));
  await cluster.until(() => scene.leader === lucky && scene.replica(lucky).reads.hasStreams, `${lucky} leads`);
  await scene.append(['old'], 1);
  await scene.expectModel();
});

test('a running node is replaced only once its successor has built the index', async () => {
  const scene = await withHistory();
  const { cluster } = scene;
  scene.before = ({ id }) => (id === 'n4' ? Promise.reject(new StoreError('unavailable', 'away')) : undefined);
  await scene.replace(scene.followers[0]!);
  await cluster.until(() => scene.replica('n4')?.isIndexing, 'n4 has its snapshot');
  await cluster.time.advance(3_000);
  expect(scene.replica(scene.leader).membership.current.learners).toEqual(['n4']);
  scene.isStoreAway = false;
  await cluster.until(() => scene.replica('n4').membership.committed.voters.includes('n4'), 'n4 votes');
  expect(scene.replica('n4').reads.hasStreams).toBe(true);
  await scene.expectModel(['n4']);
});

test('a topic that was switched to streams can be archived, and its index rebuilt', async () => {
  const scene = new StreamScene();
  const { cluster } = scene;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await scene.append(['ann', 'old']);
  await scene.fill(2);
  await scene.run('enableStreams', {});
  await scene.run('configureTopic', { archive: { localMs: 1 } });
  await scene.fill(8);
  await scene.evicted(4 * SPAN);
  await scene.restart(NODES, true);
  await cluster.until(() => NODES.every((id) => scene.replica(id).reads.hasStreams), 'the indexes are rebuilt');
  await scene.remove('old');
  await scene.erased();
  await scene.expectModel();
});

test('trimDeleted frees the objects of deleted streams, up to the first live record', async () => {
  const scene = await new StreamScene().start({ localMs: 1 }, { trimDeleted: true, streamIdleMs: 8_000 });
  const { cluster } = scene;
  await scene.fill(3);
  await scene.append(['ann']);
  await scene.fill(6);
  await scene.evicted(4 * SPAN);
  await scene.remove('bulk');
  const { reads, archive } = scene.replica(scene.leader);
  await cluster.until(() => reads.earliest >= 2 * SPAN, 'the trim');
  await cluster.time.advance(2_000);
  expect([...archive.objects][0]!.nextOffset).toBeGreaterThan(scene.streams.get('ann')![0]!.offset);
  await scene.expectModel();
});

test.each([1, 2])('streams match their model through restarts and a replaced node (seed %i)', async (seed) => {
  const random = new Prng(seed);
  const scene = await new StreamScene().start();
  const { cluster, streams } = scene;
  const names = ['a', 'b', 'c', 'd', 'e'];
  const isLed = (): boolean =>
    scene.running.every((id) => scene.replica(id).leader === scene.leader) &&
    scene.replica(scene.leader)?.reads.hasStreams;
  for (let turn = 1; turn <= 90; turn++) {
    await scene.append(Array.from({ length: 1 + random.below(5) }, () => random.pick(names)));
    const name = random.pick([...streams.keys()]);
    const last = streams.get(name)!.at(-1 - random.below(3));
    if (random.chance(0.15)) await scene.remove(name, last && random.chance(0.6) ? last.offset + 1 : undefined);
    if (turn === 60) {
      const node = random.pick(NODES);
      await cluster.crash(node);
      await cluster.until(isLed, 'a leader');
      await scene.replace(node);
      await cluster.until(() => scene.replica('n4')?.membership.committed.voters.includes('n4'), 'n4 votes');
    } else if (turn % 8 === 0) {
      await cluster.time.advance(random.below(1_000));
      await scene.restart([random.chance(0.6) ? scene.leader : random.pick(scene.running)], random.chance(0.5));
    }
    await cluster.until(isLed, 'a leader');
    if (turn % 30 === 0) await scene.expectModel();
  }
  await scene.erased();
  await scene.expectModel();
  expect([...scene.replica(scene.leader).archive.objects].some(({ generation }) => generation > 0)).toBe(true);
});
