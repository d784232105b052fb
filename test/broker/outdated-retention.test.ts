/** A leader removes nothing by a retention that has been extended or is held. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Streams } from '../../src/features/streams/streams.ts';
import { stepsTopicOf } from '../../src/protocol/index.ts';
import { appendTo, recordsOf, textOf } from '../features/queues/dead-letters/support/queue-cluster.ts';
import { withoutCatalogReports } from './support/catalog-reports.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';

afterEach(crashAll);
afterEach(() => vi.restoreAllMocks());

const DAY_MS = 86_400_000;

test.each([
  ['maxAgeMs', 10_000, 15_000],
  ['streamIdleMs', 60_000, 125_000],
])('a leader removes nothing by an outdated %s', async (limit, shortMs, cutOffMs) => {
  withoutCatalogReports();
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [current, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const run = (name: string, fields: Record<string, unknown>): Promise<object> =>
    cluster.wait(cluster.broker(current).run(name, fields));
  await run('createTopic', { name: 'chats', streams: limit === 'streamIdleMs', retention: { [limit]: shortMs } });
  await appendTo(cluster, 'chats', [{ key: Buffer.from('ann'), value: Buffer.from('hello') }]);
  await run('transferLeader', { topic: 'chats', partition: 0, to: lagging });
  cluster.disconnect(lagging, catalogLeader);
  await run('setRetention', { topic: 'chats', [limit]: DAY_MS });
  await cluster.time.advance(cutOffMs);
  cluster.connect(lagging, catalogLeader);
  await cluster.time.advance(3_000);
  expect((await recordsOf(cluster, 'chats')).map(textOf)).toEqual(['hello']);
});

describe.each(['chats', stepsTopicOf('jobs')])('a running pass over the idle streams of %s', (topic) => {
  test.each([
    ['holdRetention', { holder: 1, leaseMs: 70_000 }],
    ['setRetention', { streamIdleMs: 170_000 }],
  ])('obeys %s, and a later pass deletes the rest', async (change, fields) => {
    const cluster = await started(['n1']);
    const api = cluster.broker('n1');
    const left = async () => (await cluster.wait(api.run('listStreams', { topic }))).streams.length;
    await cluster.wait(api.run('createTopic', { name: topic, streams: true, retention: { streamIdleMs: 60_000 } }));
    await cluster.wait(api.run('createTopic', { name: 'jobs' }));
    await cluster.wait(api.run('createQueue', { topic: 'jobs', queue: 'mails' }));
    const records = Array.from({ length: 130 }, (_, at) => ({ key: Buffer.from(`${at}`), value: Buffer.from('x') }));
    await appendTo(cluster, topic, records);
    vi.spyOn(Streams.prototype, 'deleteIdle').mockImplementationOnce(function (this: Streams, ...call) {
      return api.run(change, { topic, ...fields }).then(() => this.deleteIdle(...call));
    });
    await cluster.time.advance(125_000);
    // The first page of 100 streams was in flight.
    expect(await left()).toBe(30);
    await cluster.time.advance(125_000);
    expect(await left()).toBe(0);
  });
});
