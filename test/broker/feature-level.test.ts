/**
 * The feature level of new clusters, and the rules for a rise. test/releases/floor.test.ts has the rise of old data.
 */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { availableUpgrade, mustRaise } from '../../src/broker/nodes/feature-level.ts';
import { Catalog } from '../../src/machines/index.ts';
import { LEVEL_MIN, PREVIOUS_RELEASE } from '../../src/protocol/feature-level.ts';
import { FEATURE_LEVEL } from '../../src/protocol/index.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

function expectLevel(cluster: SimCluster, level: number): void {
  expect(new Set(cluster.running().map((broker) => broker.cluster().featureLevel))).toEqual(new Set([level]));
}

describe('a new cluster', { tags: 'slow' }, () => {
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
    const positions = [{ topic: 't', partition: 0, next: 0 }];
    expect(await cluster.wait(cluster.broker('n2').run('savePositions', { group: 'mail', positions }))).toEqual({});
  });

  test('starts at the lowest level that serves if featureLevelMax is below it, and restarts there', async () => {
    const cluster = await started(THREE, { featureLevelMax: 0 });
    expectLevel(cluster, LEVEL_MIN);
    for (const id of THREE) await cluster.crash(id);
    await cluster.startAll();
    await cluster.ready();
    expectLevel(cluster, LEVEL_MIN);
  });

  test('refuses to add a node of a release before the previous one', async () => {
    const cluster = await started(THREE);
    cluster.addMachine('n4');
    await cluster.start('n4', { bootstrap: false });
    const { handler } = cluster.network.node('n4')!;
    const { identity } = handler;
    vi.spyOn(handler, 'identity').mockImplementation(() => ({ ...identity(), featureLevel: LEVEL_MIN - 1 }));
    const adding = cluster.broker('n1').run('addNode', { id: 'n4', peerAddress: 'n4:1' });
    expect((await cluster.wait(failure(adding))).message).toContain(`n4 runs a release before ${PREVIOUS_RELEASE}`);
    expect(cluster.broker('n1').cluster().nodes).toHaveLength(3);
  });
});

describe('a level above the lowest', () => {
  const NEXT = LEVEL_MIN + 1;

  function clusterWith(n2: object, n3: object, level = LEVEL_MIN) {
    const catalog = new Catalog();
    const nodes = THREE.map((id) => ({ id, diskUuid: `${id}-disk` }));
    catalog.apply({ kind: 'birth', clusterId: 'c', nodes }, { index: 1, appendTimeMs: 1 });
    catalog.apply({ kind: 'raise-level', level }, { index: 2, appendTimeMs: 2 });
    const peer = { peerAddress: '', diskUuid: '', clusterId: '', clientUrl: '', isUp: true, version: '1.2.3' };
    const list = [
      { ...peer, id: 'n2', featureLevel: NEXT, ...n2 },
      { ...peer, id: 'n3', featureLevel: NEXT, ...n3 },
    ];
    return { nodeId: 'n1', options: {}, directory: { initialLevel: 0 }, peers: { list }, host: { catalog } };
  }

  test('is not reached while a member lacks it, holds it or is unreachable, and the refusal names the member', () => {
    expect(() => mustRaise(clusterWith({ featureLevel: LEVEL_MIN }, { isUp: false }), NEXT)).toThrow(
      /missing on n2 \(version 1\.2\.3\): upgrade first\. n3 cannot be reached/,
    );
    expect(() => mustRaise(clusterWith({}, { featureLevelMax: 0 }), NEXT)).toThrow('holds the level on n3');
  });

  test('is reached once, when every member supports it', () => {
    expect(mustRaise(clusterWith({}, {}), NEXT)).toBe(true);
    const upgraded = clusterWith({ isUp: false }, {}, FEATURE_LEVEL);
    expect([mustRaise(upgraded, FEATURE_LEVEL), availableUpgrade(upgraded)]).toEqual([false, undefined]);
  });
});
