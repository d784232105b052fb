/** The records of deleted and trimmed streams leave the store, and `erased` waits for that. */
// @module-tag slow
import { expect, test } from 'vitest';
import { nameOf, parseName } from '../../storage/archive/index.ts';
import { DELETE_AFTER_MS, NODES } from './support/cluster.ts';
import { ERASE_MS, SPAN, StreamScene } from './support/stream-scene.ts';

/** `ann` has records in two of the evicted objects. */
async function withAnn(): Promise<StreamScene> {
  const scene = await new StreamScene().start();
  for (let round = 0; round < 2; round++) {
    await scene.fill(2);
    await scene.append(['ann', 'bob', 'ann']);
  }
  await scene.fill(7);
  await scene.evicted(6 * SPAN);
  return scene;
}

const objectsOf = (scene: StreamScene) => [...scene.replica(scene.leader).archive.objects];
const generationsOf = (scene: StreamScene) => objectsOf(scene).flatMap(({ generation }) => generation || []);

test('only the objects with the records are rewritten, and no replica serves them afterward', async () => {
  const scene = await withAnn();
  await scene.expectModel();
  await scene.remove('ann');
  expect(await scene.holdingRemoved()).toHaveLength(2);
  const [first] = objectsOf(scene);
  scene.requests.length = 0;
  await scene.cluster.until(() => generationsOf(scene).length === 2, 'the objects are replaced');
  expect(await scene.describe('ann')).toMatchObject({ erased: false });
  await scene.erased();
  expect(await scene.describe('ann')).toMatchObject({ erased: true });
  expect(generationsOf(scene)).toEqual([1, 1]);
  expect(scene.requests.filter(({ name }) => name.includes(first!.id))).toEqual([]);
  await scene.expectModel();
  for (const id of NODES) expect((await scene.read(id)).filter((value) => scene.removed.has(value))).toEqual([]);
});

test('a trim reads no object that an earlier trim has emptied', async () => {
  const scene = await withAnn();
  await scene.remove('bulk', 3 * SPAN);
  await scene.erased();
  scene.requests.length = 0;
  await scene.remove('bulk', 5 * SPAN);
  await scene.erased();
  // The call itself looks for the stream's first record, at offset 0.
  const offsets = scene.requests.map(({ name }) => parseName(name)!.firstOffset);
  expect(offsets.filter((offset) => 0 < offset && offset < 2 * SPAN)).toEqual([]);
  await scene.expectModel();
});

test('a deletion that is evicted before it is due is erased by the next leader, after a pause', async () => {
  const scene = await new StreamScene({ eraseMs: 8 * ERASE_MS }).start();
  await scene.append(['ann', 'bob']);
  await scene.remove('ann');
  await scene.fill(8);
  await scene.evicted(2 * SPAN);
  await scene.run('configureTopic', { archive: { isPaused: true } });
  await scene.cluster.time.advance(4 * ERASE_MS + 2 * DELETE_AFTER_MS);
  expect([(await scene.describe('ann')).erased, generationsOf(scene)]).toEqual([false, []]);
  await scene.transferTo(scene.followers[0]!);
  await scene.run('configureTopic', { archive: { isPaused: false } });
  await scene.erased();
  await scene.expectModel();
});

test.each(['the next generation', 'the end of the list'])(
  'a late upload for %s is found and deleted',
  async (place) => {
    const scene = await withAnn();
    await scene.remove('ann');
    const [name] = await scene.holdingRemoved();
    const bytes = scene.store.objects.get(name!)!;
    await scene.cluster.until(() => generationsOf(scene).length === 2, 'the objects are replaced');
    await scene.cluster.time.advance(DELETE_AFTER_MS / 2);
    const { owner, end } = scene.replica(scene.leader).archive;
    const key = place === 'the next generation' ? { generation: 2 } : { firstOffset: end, nextOffset: end + 1 };
    const late = nameOf(owner, { ...parseName(name!)!, ...key, id: 'ab'.repeat(8) });
    scene.store.objects.set(late, bytes);
    const { cleaner } = scene.replica(scene.leader);
    await scene.cluster.until(() => cleaner.compactedByAll > 0, 'the deletion is erased', 60_000);
    expect([scene.store.objects.has(late), await scene.holdingRemoved()]).toEqual([false, []]);
    await scene.expectModel();
  },
);

test.each([false, true])(
  'a leader whose index never had the records erases them (evicting: %s)',
  async (isEvicting) => {
    const scene = await new StreamScene().start({ localMs: 1e9 });
    const { cluster, leader } = scene;
    const late = scene.followers[0]!;
    await cluster.crash(late);
    await scene.fill(1);
    await scene.append(['ann', 'bob']);
    await scene.fill(6);
    await scene.uploaded();
    // The leader erases only its log, and sends the thinned entries.
    scene.before = ({ id }) => (id === leader ? new Promise(() => undefined) : undefined);
    await scene.remove('ann');
    const { cleaner, reads } = scene.replica(leader);
    await cluster.until(() => cleaner.cleanOffset === reads.tail, 'the log is erased');
    await cluster.start(late);
    await cluster.until(() => scene.replica(late).reads.tail === reads.tail, `${late} catches up`);
    if (isEvicting) {
      await scene.run('takeSnapshot', { partition: 0 });
      await scene.run('configureTopic', { archive: { localMs: 1 } });
      await cluster.time.advance(2_000);
    }
    expect(await scene.holdingRemoved()).toHaveLength(1);
    await scene.transferTo(late);
    await scene.erased();
    if (isEvicting) await scene.evicted(4 * SPAN, [late]);
    await scene.expectModel([late]);
  },
);

test('an upload that has read the records before their deletion delays the erasure', async () => {
  const scene = await new StreamScene().start();
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  scene.before = ({ kind }) => (kind === 'commit' ? held : undefined);
  await scene.append(['ann', 'bob']);
  await scene.fill(3);
  await scene.cluster.until(() => scene.requests.some(({ kind }) => kind === 'commit'), 'an upload');
  await scene.remove('ann');
  await scene.cluster.time.advance(3 * DELETE_AFTER_MS);
  expect(await scene.describe('ann')).toMatchObject({ erased: false });
  release();
  await scene.erased();
  await scene.expectModel();
});
