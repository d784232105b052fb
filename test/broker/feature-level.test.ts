/** The feature level of new and upgraded clusters, on simulated nodes. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { FEATURE_LEVEL } from '../../src/protocol/index.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

function expectLevel(cluster: SimCluster, level: number): void {
  expect(new Set(cluster.running().map((broker) => broker.cluster().featureLevel))).toEqual(new Set([level]));
}

function savePosition(cluster: SimCluster, on = 'n1'): Promise<object> {
  const positions = [{ topic: 't', partition: 0, next: 0 }];
  return cluster.wait(cluster.broker(on).run('savePositions', { group: 'mail', positions }));
}

function upgrade(cluster: SimCluster, on = 'n1'): Promise<object> {
  return cluster.wait(cluster.broker(on).run('upgradeCluster', {}));
}

async function restart(cluster: SimCluster, id: string, options = {}): Promise<void> {
  await cluster.stop(id);
  await cluster.start(id, options);
  await cluster.time.advance(1_000);
}

/** From its next handshake on, the node claims to be of 0.4.0. */
function poseAsOld(cluster: SimCluster, id: string): void {
  const { handler } = cluster.network.node(id)!;
  const { identity } = handler;
  vi.spyOn(handler, 'identity').mockImplementation(() => ({ ...identity(), featureLevel: 10, version: '0.4.0' }));
}

describe('a new cluster', () => {
  test('has the newest level as soon as it is ready, even on full disks', async () => {
    const space = {
      warnBelowBytes: 2 ** 53,
      warnBelowPercent: 101,
      rejectBelowBytes: 2 ** 53,
      rejectBelowPercent: 101,
    };
    const cluster = new SimCluster(THREE, { space });
    endLater(cluster);
    await cluster.startAll();
    const failing = (): string[] =>
      cluster.running().flatMap((broker) => broker.readiness().flatMap(({ name, isOk }) => (isOk ? [] : name)));
    await cluster.until(() => failing().join() === 'disk,disk,disk', 'only the disks are reported');
    expectLevel(cluster, FEATURE_LEVEL);
    expect(cluster.broker('n1').cluster().upgrade).toBeUndefined();
  });

  test('starts its first group if its first node died before any election, and the others restarted', async () => {
    const cluster = new SimCluster(THREE, {}, { latencyMs: () => 20 });
    endLater(cluster);
    await cluster.startAll();
    await cluster.until(() => cluster.node('n2').directory?.clusterId !== undefined, 'n2 has the first entry');
    expectLevel(cluster, 0);
    for (const id of THREE) await cluster.crash(id);
    for (const id of ['n2', 'n3']) await cluster.start(id);
    await cluster.ready();
    expectLevel(cluster, FEATURE_LEVEL);
    await cluster.createTopic('t', {}, 'n2');
    expect(await savePosition(cluster, 'n2')).toEqual({});
  });

  test('starts at the level of its oldest founder, and stays there when that one is upgraded', async () => {
    const cluster = new SimCluster(THREE);
    endLater(cluster);
    await cluster.start('n3');
    poseAsOld(cluster, 'n3');
    for (const id of ['n1', 'n2']) await cluster.start(id);
    await cluster.time.advance(1_000);
    expect(cluster.broker('n1').cluster().upgrade).toBeUndefined();
    expect((await failure(upgrade(cluster))).message).toContain('missing on n3 (version 0.4.0)');
    await restart(cluster, 'n3');
    expectLevel(cluster, 10);
  });

  test('refuses to add a node that is too old', async () => {
    const cluster = await started(THREE);
    cluster.addMachine('n4');
    await cluster.start('n4', { bootstrap: false });
    poseAsOld(cluster, 'n4');
    const adding = cluster.broker('n1').run('addNode', { id: 'n4', peerAddress: 'n4:1' });
    expect((await cluster.wait(failure(adding))).message).toContain('n4 supports feature level 10');
    expect(cluster.broker('n1').cluster().nodes).toHaveLength(3);
  });
});

describe('an upgraded cluster', () => {
  test('keeps its level, even while it is empty, until an operator upgrades it with every node up', async () => {
    const cluster = await started(THREE, { initialLevel: 0 });
    for (const id of THREE) await restart(cluster, id, { initialLevel: FEATURE_LEVEL });
    expect(cluster.broker('n2').cluster().upgrade).toEqual({ level: FEATURE_LEVEL, heldBy: [] });
    await cluster.stop('n3');
    await cluster.time.advance(1_000);
    expect((await failure(upgrade(cluster))).message).toContain('n3 cannot be reached');
    expectLevel(cluster, 0);
    await cluster.start('n3');
    await cluster.ready();
    for (const id of THREE) expect(await upgrade(cluster, id)).toEqual({ featureLevel: FEATURE_LEVEL });
    expectLevel(cluster, FEATURE_LEVEL);
  });

  test('rises only as far as the featureLevelMax of any member allows', async () => {
    const cluster = await started(THREE, { initialLevel: 1 });
    await cluster.createTopic('t');
    await restart(cluster, 'n3', { featureLevelMax: 0 });
    const refusal = { code: 'UNSUPPORTED', message: expect.stringContaining('featureLevelMax holds the level on n3') };
    for (const id of THREE) {
      expect(await failure(savePosition(cluster, id))).toMatchObject(refusal);
      expect(await failure(upgrade(cluster, id))).toMatchObject(refusal);
      expect(cluster.broker(id).cluster()).toMatchObject({ featureLevel: 1, upgrade: { heldBy: ['n3'] } });
    }
    // Without the limit, a zone would raise the level to 10, and the first queue to 7.
    await restart(cluster, 'n3', { featureLevelMax: 5, zone: 'z' });
    await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 't', queue: 'q' }));
    expectLevel(cluster, 3);
  });
});
