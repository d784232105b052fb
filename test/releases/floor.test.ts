/** Data of earlier releases raises itself to the lowest level that serves. matrix.test.ts checks each kind of data. */
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type BrokerApi, type BrokerOptions, isPassed } from '../../src/api/index.ts';
import { ConfigError, connect, createBroker, utf8 } from '../../src/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import type { Disk } from '../../storage/index.ts';
import { failure, THREE, valuesOn } from '../broker/support/clients.ts';
import { crashAll, endLater } from '../broker/support/endings.ts';
import { SimCluster, type SimClusterOptions } from '../broker/support/sim-cluster.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import type { TestNode } from '../processes/support/test-node.ts';
import { eventually } from '../support/eventually.ts';
import { BEFORE_PREVIOUS, hasReleased, PREVIOUS, Released, type Version } from '../support/released.ts';

const VALUES = ['a', 'b', 'c'];

afterEach(crashAll);

/** Starts a cluster of a release, and stores VALUES in the topic `t`. */
async function storedBy(version: Version, count: number): Promise<TestCluster> {
  const release = await Released.build(version);
  const cluster = await TestCluster.create({ nodes: count, start: false });
  for (const node of cluster.nodes) node.start({ executable: release.executable });
  await cluster.start();
  await using client = await (await release.client()).connect(cluster.servers.split(','));
  await client.admin.createTopic({ name: 't' });
  for (const value of VALUES) await client.topic('t', utf8).append({ value });
  return cluster;
}

async function valuesAt(node: TestNode, open = connect): Promise<string[]> {
  await using client = await open(node.address);
  const { records } = await client.topic('t', utf8).read({ from: 'earliest', level: 'linearizable' });
  return records.map(({ value }) => value);
}

async function levelAt(node: TestNode): Promise<number | undefined> {
  return ((await node.get('/v1/cluster')) as { featureLevel?: number }).featureLevel;
}

const killAll = (cluster: TestCluster) => Promise.all(cluster.nodes.map((node) => node.kill()));

describe.runIf(hasReleased)('with real nodes', () => {
  test('two of three nodes rise, and refuse the third until it is upgraded', async () => {
    await using cluster = await storedBy('0.4.0', 3);
    const [n1, n2, n3] = cluster.nodes as [TestNode, TestNode, TestNode];
    await killAll(cluster);
    for (const node of [n1, n2]) node.start();
    for (const node of [n1, n2]) await node.ready();
    expect([await levelAt(n1), await valuesAt(n2)]).toEqual([LEVEL_MIN, VALUES]);

    n3.start({ executable: (await Released.build('0.4.0')).executable });
    const step = 'stop all nodes and start them with this release';
    await eventually(() => n1.log.includes(step) && n3.log.includes(step), { what: 'both sides to name the step' });
    await n3.kill();
    await cluster.start();
    expect([await levelAt(n3), await valuesAt(n3)]).toEqual([LEVEL_MIN, VALUES]);
  });

  test.each(['0.1.0', BEFORE_PREVIOUS] as const)(
    'a node among peers of %s serves nothing, and can go back',
    async (version) => {
      await using cluster = await storedBy(version, 3);
      const release = await Released.build(version);
      const n3 = cluster.node('n3');
      await n3.kill();
      n3.start();
      await eventually(() => n3.log.includes(`runs a release before ${PREVIOUS}`), { what: 'the refusal' });
      const response = await fetch(`http://${n3.address}/v1/topics/t/records`, { method: 'POST', body: 'd' });
      expect([response.status, await n3.passes('catalog')]).toEqual([503, false]);

      await n3.kill();
      n3.start({ executable: release.executable });
      await n3.ready();
      await cluster.node('n1').kill();
      expect(await valuesAt(n3, (await release.client()).connect)).toEqual(VALUES);
    },
  );

  test('a node raises a cluster of the previous release that was never upgraded', async () => {
    await using cluster = await storedBy('0.5.0', 3);
    await killAll(cluster);
    const { executable } = await Released.build(PREVIOUS);
    for (const node of cluster.nodes) node.start({ executable });
    await cluster.start();
    const n3 = cluster.node('n3');
    expect(await levelAt(n3)).toBe(LEVEL_MIN - 1);
    await n3.drain();
    await cluster.start();
    expect([await levelAt(n3), await valuesAt(n3)]).toEqual([LEVEL_MIN, VALUES]);
  });

  test('a node that holds the level exits with the remedy, and the earlier release opens its directory', async () => {
    await using cluster = await storedBy('0.3.0', 1);
    const release = await Released.build('0.3.0');
    const n1 = cluster.node('n1');
    await n1.kill();
    n1.start({ flags: ['--feature-level-max', '9'] });
    expect(await n1.exited()).toEqual({ code: 1, signal: null });
    expect(n1.log).toContain('featureLevelMax on n1 holds the cluster at feature level 0');
    n1.start({ executable: release.executable });
    await n1.ready();
    expect([await levelAt(n1), await valuesAt(n1, (await release.client()).connect)]).toEqual([0, VALUES]);
  });
});

test.runIf(hasReleased)('an embedded broker rises, unless it holds the level', async () => {
  const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-floor-'));
  onTestFinished(() => rm(dataDir, { recursive: true, force: true }));
  const config = { dataDir, listen: false, log: { level: 'silent' } } as const;
  {
    await using old = await (await (await Released.build('0.1.0')).module('logdrive')).createBroker(config);
    await old.ready();
    await old.client().admin.createTopic({ name: 't' });
    await old.client().topic('t', utf8).append({ value: 'a' });
  }
  const held = await createBroker({ ...config, featureLevelMax: 0 });
  await expect(held.ready()).rejects.toThrow(ConfigError);
  expect(held.status).toBe('stopped');

  await using broker = await createBroker(config);
  await broker.ready();
  const client = broker.client();
  expect(await client.admin.cluster()).toMatchObject({ featureLevel: LEVEL_MIN });
  expect((await client.topic('t', utf8).read({ from: 'earliest' })).records).toMatchObject([{ value: 'a' }]);
});

describe.runIf(hasReleased)('with the directories of 0.1.0 on simulated nodes', () => {
  let stored: TestCluster;

  beforeAll(async () => {
    stored = await storedBy('0.1.0', 3);
    await killAll(stored);
  });

  afterAll(() => stored?.[Symbol.asyncDispose]());

  async function copy(from: string, disk: Disk, to: string): Promise<void> {
    await disk.makeDirectory(to);
    await disk.syncDirectory(posix.dirname(to));
    for (const entry of await readdir(from, { withFileTypes: true })) {
      const [source, target] = [join(from, entry.name), posix.join(to, entry.name)];
      if (entry.isDirectory()) await copy(source, disk, target);
      else if (entry.name !== 'lock') {
        const file = await disk.open(target, 'create');
        await file.write(0, [await readFile(source)]);
        await file.flush();
        await file.close();
      }
    }
    await disk.syncDirectory(to);
  }

  async function simulated(overrides: Partial<BrokerOptions> = {}, options: SimClusterOptions = {}) {
    const cluster = new SimCluster(THREE, overrides, options);
    endLater(cluster);
    for (const id of THREE) await copy(stored.node(id).dataDir, cluster.node(id).disk, '/data');
    return cluster;
  }

  const levelsOf = (cluster: SimCluster) => cluster.running().map((broker) => broker.cluster().featureLevel);

  async function expectRisen(cluster: SimCluster): Promise<void> {
    const isServing = (broker: BrokerApi) => broker.readiness().every(isPassed);
    await cluster.until(() => cluster.running().every(isServing), 'every node serves');
    expect(new Set(levelsOf(cluster))).toEqual(new Set([LEVEL_MIN]));
    const on = cluster.running()[0]!.cluster().nodeId;
    await cluster.wait(cluster.broker(on).tail({ name: 't' }, 0, { level: 'linearizable' }));
    expect(await valuesOn(cluster, on, 't')).toEqual(['0:a', '1:b', '2:c']);
  }

  test.each(['all nodes', 'the leader'])('the rise survives a power cut of %s at every moment', async (whom) => {
    for (let ms = 0, hasRisen = false; !hasRisen; ms += 1) {
      const cluster = await simulated();
      await cluster.startAll();
      const leader = () => THREE.find((id) => cluster.broker(id).cluster().catalogLeader === id);
      for (let waited = 0; leader() === undefined && waited < 10_000; waited += 1) await cluster.time.advance(1);
      const victims = whom === 'the leader' ? [leader()!] : THREE;
      await cluster.time.advance(ms);
      hasRisen = levelsOf(cluster).every((level) => level === LEVEL_MIN);
      expect(ms > 0 || !hasRisen).toBe(true);
      for (const id of victims) await cluster.crash(id);
      if (whom === 'all nodes') await cluster.startAll();
      await expectRisen(cluster);
    }
  });

  test('full disks accept the rise', async () => {
    const bytes = 2 ** 53;
    const space = { warnBelowBytes: bytes, warnBelowPercent: 101, rejectBelowBytes: bytes, rejectBelowPercent: 101 };
    const cluster = await simulated({ space });
    await cluster.startAll();
    await expectRisen(cluster);
    expect(cluster.broker('n1').readiness()).toContainEqual(expect.objectContaining({ name: 'disk', isOk: false }));
  });

  test('one node holds the level for all, and nothing is served or changed meanwhile', async () => {
    const reasons = new Map<string, string>();
    const cluster = await simulated({}, { onLevelHeld: (id, reason) => reasons.set(id, reason) });
    for (const id of THREE) await cluster.start(id, id === 'n2' ? { featureLevelMax: LEVEL_MIN - 1 } : {});
    await cluster.time.advance(3_000);
    expect(levelsOf(cluster)).toEqual([0, 0, 0]);
    expect(THREE.map((id) => reasons.get(id))).toEqual(
      THREE.map(() => expect.stringContaining('featureLevelMax on n2')),
    );
    const creating = cluster.broker('n1').run('createTopic', { name: 'u' });
    expect(await cluster.wait(failure(creating))).toMatchObject({ code: 'NO_LEADER', outcome: 'none' });
    await cluster.stop('n2');
    await cluster.start('n2');
    await expectRisen(cluster);
  });
});
