/** Whenever uploads, evictions or deletions have stopped, the overview says why, and what to do. */
// @module-tag slow
import { expect, test } from 'vitest';
import { StoreError, StoreFullError } from '../../src/base/store.ts';
import type { Problem } from '../../src/protocol/index.ts';
import { parseName } from '../../storage/archive/index.ts';
import type { Link, StoreRequest } from '../support/memory-store.ts';
import { ArchivedCluster, DELETE_AFTER_MS, NODES } from './support/cluster.ts';

/** Covers the grace period, a period of the claims, and the age of a cached report. */
const REPORT_MS = DELETE_AFTER_MS + 6_000;
const DIRECT: Link = async (_, effect) => effect();

async function problemsOf({ cluster }: ArchivedCluster): Promise<readonly Problem[]> {
  const { problems } = await cluster.wait(cluster.broker('n1').run('overview', {}));
  return problems.filter(({ kind }) => kind.startsWith('archive-'));
}

function failing(isAffected: (request: StoreRequest) => boolean, error: Error): Link {
  return async (request, effect) => {
    if (isAffected(request)) throw error;
    return effect();
  };
}

async function archived(): Promise<ArchivedCluster> {
  const scene = await new ArchivedCluster().start();
  await scene.fill(2);
  await scene.cluster.time.advance(2_000);
  return scene;
}

const recordsIn = ({ store }: ArchivedCluster): string[] => [...store.objects.keys()].filter((name) => parseName(name));
const trimAll = ({ cluster, values }: ArchivedCluster): Promise<unknown> =>
  cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: values.length }));

test.each<[string, Link, string]>([
  ['refused', failing(() => true, new StoreError('refused', 'secret-host')), "check the node's keys"],
  ['unavailable', failing(() => true, new StoreError('unavailable', 'secret-host')), 'check the store'],
  ['store-full', failing(({ kind }) => kind === 'commit', new StoreFullError('refused', 'secret-host')), 'pause all'],
  ['undeletable', failing(({ kind }) => kind === 'remove', new StoreError('refused', 'secret-host')), 'to delete them'],
])('each node of an idle cluster reports the cause %s until it ends', async (cause, link, remedy) => {
  const scene = await archived();
  const { cluster } = scene;
  const gauges = () => NODES.map((id) => cluster.node(id).metrics.get(cause));
  scene.linkOf = () => link;
  await cluster.time.advance(DELETE_AFTER_MS / 2);
  expect(await problemsOf(scene)).toEqual([]);
  await cluster.time.advance(REPORT_MS);
  const problems = await problemsOf(scene);
  expect(problems).toMatchObject(NODES.map((node) => ({ node, kind: `archive-${cause}` })));
  expect(problems[0]!.text).toContain(remedy);
  expect(problems[0]!.text).not.toContain('secret-host');
  expect(gauges()).toEqual([1, 1, 1]);
  scene.linkOf = () => DIRECT;
  await cluster.time.advance(4_000);
  expect([await problemsOf(scene), gauges()]).toEqual([[], [0, 0, 0]]);
});

test('a store that hangs is reported, although no request fails', async () => {
  const scene = await archived();
  scene.linkOf = (id) => (id === 'n2' ? () => new Promise(() => undefined) : DIRECT);
  await scene.cluster.time.advance(REPORT_MS);
  expect(await problemsOf(scene)).toMatchObject([{ node: 'n2', kind: 'archive-unavailable' }]);
});

test('the report of a store that hangs names the uploads that wait for it', async () => {
  const scene = await archived();
  scene.linkOf = () => () => new Promise(() => undefined);
  await scene.fill(2);
  await scene.cluster.time.advance(REPORT_MS);
  const uploading = (await problemsOf(scene)).filter(({ text }) => text.includes('uploads'));
  expect(uploading).toMatchObject([{ kind: 'archive-unavailable' }]);
});

test('failing uploads are reported while the claims work, and a pause replaces that report', async () => {
  const scene = await archived();
  const { cluster } = scene;
  const isUpload = ({ kind, name }: StoreRequest): boolean => kind === 'commit' && parseName(name) !== undefined;
  scene.linkOf = () => failing(isUpload, new StoreFullError('refused', 'quota'));
  await scene.fill(2);
  await cluster.time.advance(REPORT_MS);
  const text = expect.stringMatching(/^The archive's uploads have stopped on n\d for \d+s, because the store is full/);
  expect(await problemsOf(scene)).toMatchObject([{ text }]);
  await cluster.wait(cluster.broker('n1').run('configureTopic', { topic: 't', archive: { isPaused: true } }));
  await cluster.time.advance(4_000);
  expect(await problemsOf(scene)).toMatchObject([{ kind: 'archive-paused', severity: 'note', topic: 't' }]);
});

test('a replica that misses an object reports its stopped evictions', async () => {
  const scene = await archived();
  const missing = failing(({ kind, name }) => kind === 'read' && !!parseName(name), new StoreError('missing', 'gone'));
  const { partitions } = await scene.cluster.wait(scene.cluster.broker('n1').run('describeTopic', { topic: 't' }));
  const follower = NODES.find((id) => id !== partitions[0]!.leader)!;
  scene.linkOf = (id) => (id === follower ? missing : DIRECT);
  await scene.fill(5);
  await scene.cluster.time.advance(REPORT_MS);
  const text = expect.stringContaining('evictions have stopped');
  expect(await problemsOf(scene)).toMatchObject([{ node: follower, kind: 'archive-lost-object', text }]);
});

test('a full store deletes nothing without claims, and is freed by the remedy of its report', async () => {
  const scene = await archived();
  const { cluster, store } = scene;
  const used = (): number => [...store.objects.values()].reduce((sum, { length }) => sum + length, 0);
  let quota = used();
  scene.linkOf = () => failing(({ kind }) => kind === 'commit' && used() >= quota, new StoreFullError('refused', ''));
  const records = recordsIn(scene);
  await trimAll(scene);
  await cluster.time.advance(2 * REPORT_MS);
  expect(recordsIn(scene)).toEqual(records);
  await cluster.wait(cluster.broker('n1').run('configureTopic', { topic: 't', archive: { isPaused: true } }));
  quota += 200;
  await cluster.until(() => recordsIn(scene).length === 0, 'the trimmed objects are deleted', 2 * REPORT_MS);
});

test('a lock only delays deletions, and is no problem while no object is due', async () => {
  const scene = await archived();
  const { time } = scene.cluster;
  const storedMs = new Map<string, number>();
  scene.linkOf = () => async (request, effect) => {
    if (request.kind === 'commit') storedMs.set(request.name, time.nowMs);
    const isLocked = time.nowMs < (storedMs.get(request.name) ?? Number.NEGATIVE_INFINITY) + 3 * REPORT_MS;
    if (request.kind === 'remove' && isLocked) throw new StoreError('refused', 'locked');
    return effect();
  };
  await scene.fill(2);
  await time.advance(REPORT_MS);
  expect(await problemsOf(scene)).toEqual([]);
  await scene.cluster.wait(scene.cluster.broker('n1').run('deleteTopic', { topic: 't' }));
  await time.advance(DELETE_AFTER_MS + REPORT_MS);
  expect(await problemsOf(scene)).toMatchObject([{ kind: 'archive-undeletable' }]);
  await scene.cluster.until(() => recordsIn(scene).length === 0, 'the objects are deleted', REPORT_MS);
});

test('a removed node that keeps running is named, and deletions resume after it has stopped', async () => {
  const scene = await archived();
  const { cluster } = scene;
  await cluster.wait(cluster.broker('n1').run('reduceReplicas', { topic: 't', replicas: 2, force: true }));
  await cluster.wait(cluster.broker('n1').run('removeNode', { node: 'n3' }));
  await trimAll(scene);
  await cluster.time.advance(2 * REPORT_MS);
  const problem = { kind: 'archive-removed-node', text: expect.stringContaining('stop the process of n3') };
  expect(await problemsOf(scene)).toMatchObject([problem, problem]);
  await cluster.crash('n3');
  await cluster.until(() => recordsIn(scene).length === 0, 'the trimmed objects are deleted', REPORT_MS);
  expect(await problemsOf(scene)).toEqual([]);
});
