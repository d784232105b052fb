/** When the nodes of a cluster use their store, and what they leave in it. */
// @module-tag slow
import { expect, test } from 'vitest';
import { claimsIn } from '../../src/base/archive-claims.ts';
import { parseName } from '../../storage/archive/index.ts';
import { ArchivedCluster, DELETE_AFTER_MS, NODES } from './support/cluster.ts';

const namesIn = (scene: ArchivedCluster): string[] => [...scene.store.objects.keys()];
const recordsIn = (scene: ArchivedCluster): string[] => namesIn(scene).filter((name) => parseName(name));
const claimants = async (scene: ArchivedCluster): Promise<string[]> =>
  (await claimsIn(scene.store.through())).map(({ node }) => node).sort();
const gauge = ({ cluster }: ArchivedCluster, name: string): unknown[] =>
  NODES.map((id) => cluster.node(id).metrics.get(`logdrive_archive_${name}`));

function countRequests(scene: ArchivedCluster): { count: number } {
  const requests = { count: 0 };
  scene.linkOf = () => async (_, effect) => {
    requests.count += 1;
    return effect();
  };
  return requests;
}

async function restartAll({ cluster }: ArchivedCluster): Promise<void> {
  for (const id of NODES) await cluster.crash(id);
  await cluster.startAll();
  await cluster.ready();
}

async function archived(): Promise<ArchivedCluster> {
  const scene = await new ArchivedCluster().start();
  await scene.fill(3);
  await scene.cluster.time.advance(2_000);
  expect(recordsIn(scene).length).toBeGreaterThan(1);
  return scene;
}

test('a cluster makes no request before its first archived topic, and then uploads within seconds', async () => {
  const scene = new ArchivedCluster();
  const { cluster } = scene;
  const requests = countRequests(scene);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await cluster.createTopic('deleted');
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'deleted' }));
  await scene.fill(2);
  await cluster.time.advance(2_000);
  expect(requests.count).toBe(0);
  // The claims of the others arrive after the leader has begun its upload.
  scene.linkOf = () => async (request, effect) => {
    const isClaim = request.kind === 'commit' && request.name.startsWith('claim');
    if (isClaim) await new Promise<void>((resolve) => cluster.time.add(1_500, undefined, resolve));
    return effect();
  };
  await cluster.wait(cluster.broker('n1').run('configureTopic', { topic: 't', archive: { localMs: 1 } }));
  await cluster.until(() => recordsIn(scene).length > 0, 'the first upload', 2_500);
  const lines = NODES.flatMap((id) => cluster.node(id).lines);
  expect(lines.filter(({ message }) => message.endsWith('failed; retrying'))).toEqual([]);
});

test('the last archived topic is swept across restarts, and then the store is empty and unused', async () => {
  const scene = await archived();
  const { cluster } = scene;
  const records = recordsIn(scene);
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 't' }));
  await restartAll(scene);
  await cluster.time.advance(DELETE_AFTER_MS - 1_000);
  expect(recordsIn(scene)).toEqual(records);
  await cluster.crash('n3');
  await cluster.until(() => namesIn(scene).length === 1, 'only the claim of n3 is left');
  await cluster.start('n3');
  await cluster.until(() => namesIn(scene).length === 0, 'n3 has withdrawn its claim');
  const requests = countRequests(scene);
  await restartAll(scene);
  await cluster.time.advance(2_000);
  expect([requests.count, scene.store.partials.size]).toEqual([0, 0]);
});

test('nothing is uploaded to a folder that the other nodes do not share', async () => {
  const scene = new ArchivedCluster();
  // Their claims land elsewhere.
  scene.linkOf = (id) => async (request, effect) => {
    const result = effect();
    if (request.kind === 'commit' && request.name.startsWith('claim') && id !== 'n1') {
      scene.store.objects.delete(request.name);
    }
    return result;
  };
  await scene.start();
  await scene.fill(3);
  await scene.cluster.time.advance(7_000);
  expect(recordsIn(scene)).toEqual([]);
  const fields = NODES.flatMap((id) => scene.cluster.node(id).lines).flatMap((line) => Object.values(line.fields));
  expect(fields.join()).toContain('memory/ has no claim of n2, n3. Give all nodes the same archive.url');
});

test('a contested archive loses no object until it is released, and then not before the delay', async () => {
  const scene = await archived();
  const { cluster, store } = scene;
  const records = recordsIn(scene);
  const claim = namesIn(scene).find((name) => name.endsWith('-n2'))!;
  store.objects.set(claim.replace(/-[0-9a-f]{16}-/, `-${'a'.repeat(16)}-`), Buffer.from('[]'));
  await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: scene.values.length }));
  await cluster.time.advance(DELETE_AFTER_MS + 3_000);
  expect([recordsIn(scene), gauge(scene, 'contested')]).toEqual([records, [1, 1, 1]]);
  for (const name of namesIn(scene)) if (name.startsWith('claim')) store.objects.delete(name);
  await cluster.time.advance(DELETE_AFTER_MS);
  expect([recordsIn(scene), gauge(scene, 'contested')]).toEqual([records, [0, 0, 0]]);
  await cluster.until(() => recordsIn(scene).length === 0, 'the trimmed objects are deleted', 4_000);
  expect(gauge(scene, 'missing_objects')).toEqual([0, 0, 0]);
});

test('claims are renewed while a sweep hangs', async () => {
  const scene = await archived();
  scene.linkOf = () => (request, effect) =>
    request.kind === 'listPartial' ? new Promise(() => undefined) : Promise.resolve().then(effect);
  await scene.cluster.time.advance(1_500);
  const before = namesIn(scene);
  await scene.cluster.time.advance(1_500);
  expect(namesIn(scene).filter((name) => !before.includes(name))).toHaveLength(3);
});

test('the claim of a node that lost its disk is removed after its replacement, without an alarm', async () => {
  const scene = await archived();
  const { cluster } = scene;
  await cluster.crash('n3');
  cluster.addMachine('n4');
  cluster.network.ids.push('n4');
  await cluster.start('n4', { bootstrap: false });
  await cluster.wait(cluster.broker('n1').run('replaceNode', { node: 'n3', by: 'n4', peerAddress: 'n4:1' }));
  await cluster.until(() => !namesIn(scene).some((name) => name.endsWith('-n3')), 'its claim is removed', 30_000);
  expect(await claimants(scene)).toEqual(['n1', 'n2', 'n4']);
  const lines = [...cluster.nodes.values()].flatMap((node) => node.lines);
  expect(lines.filter(({ message }) => /another copy|are missing/.test(message))).toEqual([]);
  expect(await scene.read('n4')).toEqual(scene.values);
});
