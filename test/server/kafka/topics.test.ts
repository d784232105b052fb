/** Which topics Metadata lists and creates, and how long a client waits for new partitions. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Partition } from '../../../src/partition/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { SharedCluster, sleep } from './shared-port/cluster.ts';
import { startNode } from './support/connect.ts';
import type { Message } from './support/wire.ts';

test.each([
  [0, [], ['orders']],
  [1, [], []],
  [1, null, ['orders']],
  [1, [{ name: 'orders' }, { name: 'orders' }], ['orders']],
])('Metadata %i of %j has %j', async (version, topics, names) => {
  const wire = await (await startNode()).connect();
  expect((await wire.ask('Metadata', { topics }, version)).topics.map(({ name }: Message) => name)).toEqual(names);
});

test.each([
  [true, true, 0],
  [true, false, 3],
  [false, true, 3],
])(
  'a topic is created if the node (%s) and the client (%s) allow it',
  async (createTopics, allowAutoTopicCreation, errorCode) => {
    const wire = await (await startNode({ kafka: { createTopics } })).connect();
    const { topics } = await wire.ask('Metadata', { topics: [{ name: 'new' }], allowAutoTopicCreation });
    expect(topics).toMatchObject([{ errorCode }]);
  },
);

test.each([
  ['CreateTopics', 30_000, CODES.NONE],
  ['CreateTopics', 12_000, CODES.REQUEST_TIMED_OUT],
  ['CreatePartitions', 30_000, CODES.NONE],
] as const)(
  '%s with a timeout of %i ms gets %i if new partitions take 15 s to open',
  async (api, timeoutMs, errorCode) => {
    const cluster = await SharedCluster.start(3);
    const { open } = Partition;
    const slow = vi.spyOn(Partition, 'open').mockImplementation((...all) => sleep(15_000).then(() => open(...all)));
    onTestFinished(() => slow.mockRestore());
    const created = { name: 'new', numPartitions: 1, replicationFactor: 3 };
    const topics = [api === 'CreateTopics' ? created : { name: 'orders', count: 4, assignments: null }];
    const startMs = Date.now();
    const response = await cluster.connect('n1').ask(api, { topics, timeoutMs });
    expect(response.topics ?? response.results).toMatchObject([{ errorCode }]);
    expect(Date.now() - startMs).toBeGreaterThan(10_000);
    expect(Date.now() - startMs).toBeLessThan(timeoutMs);
  },
);
