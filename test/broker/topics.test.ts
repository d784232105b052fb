/** The life cycle of topics, and the visibility of catalog changes on the node that handled them. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import type { LogError } from '../../src/protocol/index.ts';
import { append, failure, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';

const KEEP_ALL = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };

afterEach(crashAll);

describe('topics', () => {
  test('names are unique, and a recreated topic is a new topic', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('t');
    const exists = await cluster.wait(
      failure(
        cluster.broker('n2').run('createTopic', {
          name: 't',
          partitions: 1,
          replicas: undefined,
          retention: KEEP_ALL,
        }),
      ),
    );
    expect(exists.code).toBe('TOPIC_EXISTS');
    await cluster.wait(append(cluster, 't', ['old']));
    const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
    await cluster.wait(cluster.broker('n3').run('deleteTopic', { topic: 't' }));
    await cluster.time.advance(200);
    await cluster.createTopic('t', {}, 'n2');
    await cluster.time.advance(200);
    expect(await valuesOn(cluster, 'n1', 't')).toEqual([]);
    const stale = cluster
      .broker('n1')
      .read({ topic: { id }, partition: 0, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 0, level: 'any' });
    expect((await cluster.wait(failure(stale))).code).toBe('TOPIC_NOT_FOUND');
    for (const node of THREE) expect((await cluster.wait(cluster.node(node).directory!.groups())).length).toBe(2);
  });

  test.each([
    ['no partitions', { name: 'x', partitions: 0, replicas: undefined }],
    ['more replicas than nodes', { name: 'x', partitions: 1, replicas: 4 }],
    ['a leading dot', { name: '.x', partitions: 1, replicas: undefined }],
    ['a slash', { name: 'a/b', partitions: 1, replicas: undefined }],
    ['no name', { name: '', partitions: 1, replicas: undefined }],
  ])('%s is refused', async (_, request) => {
    const cluster = await started(THREE);
    const error = await cluster.wait(
      failure(cluster.broker('n1').run('createTopic', { ...request, retention: KEEP_ALL })),
    );
    expect(error.code).toBe('INVALID');
  });

  test('added partitions accept records immediately, on every node', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('t');
    await cluster.wait(append(cluster, 't', ['a']));
    const grown = cluster.broker('n2').run('setPartitions', { topic: 't', partitions: 3 });
    expect(await cluster.wait(grown)).toEqual({ topic: 't', partitions: 3 });
    const { partitions } = await cluster.wait(cluster.broker('n2').run('describeTopic', { topic: 't' }));
    expect(partitions.map(({ tail, leader }) => [tail, leader !== undefined])).toEqual([
      [1, true],
      [0, true],
      [0, true],
    ]);
    const fewer = cluster.broker('n3').run('setPartitions', { topic: 't', partitions: 2 });
    expect((await cluster.wait(failure(fewer))).message).toMatch(/has 3 partitions, and none can be removed/);
  });

  test('leaders are spread over the nodes and return there after a restart', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('t', { partitions: 6 });
    const spread = async (): Promise<number[]> => {
      const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
      return THREE.map((id) => partitions.filter(({ leader }) => leader === id).length);
    };
    expect(await spread()).toEqual([2, 2, 2]);
    await cluster.crash('n2');
    await cluster.time.advance(2_000);
    expect((await spread())[1]).toBe(0);
    await cluster.start('n2');
    await cluster.ready();
    await cluster.time.advance(10_000);
    expect(await spread()).toEqual([2, 2, 2]);
  });

  test('retention by bytes removes whole segments on every replica, and earliest moves', async () => {
    const cluster = await started(THREE, { segmentBytes: 65_536 });
    await cluster.wait(
      cluster.broker('n1').run('createTopic', {
        name: 't',
        partitions: 1,
        replicas: undefined,
        retention: { maxBytes: 150_000, maxAgeMs: undefined, maxRecords: undefined },
      }),
    );
    for (let i = 0; i < 100; i += 1) await cluster.wait(append(cluster, 't', [`${i}-${'x'.repeat(6_000)}`]));
    await cluster.time.advance(5_000);
    for (const id of THREE) {
      const { partitions } = await cluster.wait(cluster.broker(id).run('describeTopic', { topic: 't' }));
      expect(partitions[0]!.earliest).toBeGreaterThan(50);
      const values = await valuesOn(cluster, id, 't');
      expect(values.at(-1)).toMatch(/^99:99-/);
      expect(values[0]).toMatch(new RegExp(`^${partitions[0]!.earliest}:`));
    }
  });

  test('retention by age removes records by their append time', async () => {
    const cluster = await started(['n1'], { segmentBytes: 65_536 });
    await cluster.wait(
      cluster.broker('n1').run('createTopic', {
        name: 't',
        partitions: 1,
        replicas: undefined,
        retention: { maxBytes: undefined, maxAgeMs: 60_000, maxRecords: undefined },
      }),
    );
    for (let i = 0; i < 30; i += 1) await cluster.wait(append(cluster, 't', [`${i}-${'x'.repeat(6_000)}`]));
    await cluster.time.advance(120_000);
    for (let i = 30; i < 60; i += 1) await cluster.wait(append(cluster, 't', [`${i}-${'x'.repeat(6_000)}`]));
    await cluster.time.advance(5_000);
    const values = await valuesOn(cluster, 'n1', 't');
    expect(Number(values[0]!.split(':')[0])).toBeGreaterThan(20);
    expect(values.at(-1)).toMatch(/^59:59-/);
  });

  test('changed retention applies to existing records, even in idle partitions, and can be extended', async () => {
    const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 50 };
    const cluster = await started(THREE, { segmentBytes: 65_536, timing });
    await cluster.createTopic('t');
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 50; i += 1) await cluster.wait(append(cluster, 't', ['x'.repeat(6_000)]));
      await cluster.time.advance(5_000);
      // The catalog and the topic.
      for (const id of THREE) expect(cluster.node(id).metrics.get('logdrive_partitions_resting')).toBe(2);
    };
    const earliest = async (): Promise<number[]> => {
      const described = THREE.map((id) => cluster.wait(cluster.broker(id).run('describeTopic', { topic: 't' })));
      return (await Promise.all(described)).map(({ partitions }) => partitions[0]!.earliest);
    };
    await fill();
    expect(await earliest()).toEqual([0, 0, 0]);
    await cluster.wait(cluster.broker('n2').run('setRetention', { topic: 't', ...KEEP_ALL, maxBytes: 150_000 }));
    await cluster.time.advance(2_000);
    const [left = 0] = await earliest();
    expect(left).toBeGreaterThan(10);
    await cluster.wait(cluster.broker('n3').run('setRetention', { topic: 't', ...KEEP_ALL, maxAgeMs: 3_600_000 }));
    await fill();
    expect(await earliest()).toEqual([left, left, left]);
    expect((await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).retention).toEqual({
      ...KEEP_ALL,
      maxAgeMs: 3_600_000,
    });
  });

  test('invalid retention, or retention for an unknown topic, changes nothing', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('t');
    const set = (name: string, maxBytes: number): Promise<LogError> =>
      cluster.wait(failure(cluster.broker('n1').run('setRetention', { topic: name, ...KEEP_ALL, maxBytes })));
    for (const bad of [0, -1, 1.5, Number.NaN]) expect((await set('t', bad)).code).toBe('INVALID');
    expect((await set('u', 5)).code).toBe('TOPIC_NOT_FOUND');
    expect((await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).retention).toEqual(KEEP_ALL);
  });
});

describe('a change of the catalog', () => {
  test.each(THREE)('a topic created or deleted through %s is immediately visible as such there', async (id) => {
    const cluster = await started(THREE);
    const broker = cluster.broker(id);
    const names = async (): Promise<readonly string[]> =>
      (await broker.run('listTopics', {})).topics.map(({ name }) => name);
    const made = broker.run('createTopic', { name: 't', partitions: 1, replicas: 3, retention: KEEP_ALL }).then(names);
    expect(await cluster.wait(made)).toEqual(['t']);
    const deleted = broker.run('deleteTopic', { topic: 't' }).then(names);
    expect(await cluster.wait(deleted)).toEqual([]);
  });

  test('a change that this node does not apply in time is reported as a timeout, not as without effect', async () => {
    const cluster = await started(THREE);
    await cluster.createTopic('t');
    const leader = cluster.broker('n2').cluster().catalogLeader!;
    const asked = THREE.find((id) => id !== leader)!;
    // The node's calls succeed, but it receives no entries.
    const { handler } = cluster.network.node(asked)!;
    handler.onMessage = () => undefined;
    const deleting = cluster.wait(cluster.broker(asked).run('deleteTopic', { topic: 't' }));
    await expect(deleting).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
    expect((await cluster.broker(leader).run('listTopics', {})).topics.map(({ name }) => name)).toEqual([]);
  });
});
