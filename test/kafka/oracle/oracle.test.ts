/** The same seeded requests go to Apache Kafka and to logdrive, in random versions, and must get the same responses. */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Broker, createBroker } from '../../../src/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { type ApacheKafka, HAS_KAFKA, startKafka } from '../../support/apache-kafka.ts';
import { freePorts } from '../../support/free-ports.ts';
import { ConsumerGroupComparison } from './consumer-groups.ts';
import { GroupComparison } from './groups.ts';
import { Pair, SEEN } from './pair.ts';
import { compareRanges } from './ranges.ts';
import { compareRecords } from './records.ts';
import { compareSessions } from './sessions.ts';
import { compareSettings } from './settings.ts';
import { compareBacklogs, compareGaps, compareLargeRequest, compareSearches } from './sizes.ts';

const SEEDS = Array.from({ length: amount(8, 60) }, (_, at) => firstSeed() + at);
const GROUP_NAMES = [
  'g',
  'shop::billing',
  ' a b ',
  'a/../b?c=%2F#',
  'Größe-注文-🛒',
  '"{a,b}"\\*',
  '$Default',
  'n'.repeat(240),
];
const NODE = {
  nodeId: 'n1',
  storage: 'memory',
  listen: false,
  kafka: { listen: '127.0.0.1:0', sharedListen: '127.0.0.1:0' },
} as const;
const EXPECTED = {
  Produce: [0, 2, 3, 10, 21, 45, 47, 87],
  Fetch: [0, 1, 3, 70, 71, 100, 106],
  CreateTopics: [0, 36],
  JoinGroup: [0, 23, 24, 25, 26],
  SyncGroup: [0, 22, 25, 27],
  Heartbeat: [0, 22, 25, 27],
  OffsetCommit: [0, 3, 12, 22, 25, 27, 113],
  ConsumerGroupHeartbeat: [0, 25, 42, 110, 111],
  ConsumerGroupDescribe: [0, 69],
  OffsetDelete: [0, 3, 69, 86],
  DeleteGroups: [0, 68, 69],
};

describe.runIf(HAS_KAFKA)('beside Apache Kafka', () => {
  let kafka: ApacheKafka;
  let broker: Broker;
  /** Even seeds use the shared port. */
  const open = async (seed: number, node = broker) => {
    const isShared = seed % 2 === 0;
    const address = isShared ? node.kafkaSharedAddress : node.kafkaAddress;
    return Object.assign(await Pair.open([kafka.brokers[0]!, address!], new Prng(seed)), { isShared });
  };

  beforeAll(async () => {
    kafka = await startKafka({
      properties: {
        'log.retention.ms': '-1',
        'message.max.bytes': '1048576',
        'log.segment.delete.delay.ms': '60000',
        'offsets.topic.num.partitions': '1',
        'log.cleaner.backoff.ms': '500',
      },
    });
    broker = await createBroker(NODE);
    await broker.ready();
  });
  afterAll(async () => {
    await broker?.stop();
    await kafka?.[Symbol.asyncDispose]();
  });

  test.each(SEEDS)('topics and records, seed %i', async (seed) => compareRecords(await open(seed), `t${seed}`, 200));

  test.each(SEEDS)('settings, seed %i', async (seed) => compareSettings(await open(seed), `s${seed}`, 10));

  test.each(SEEDS)('fetch sessions, seed %i', async (seed) => compareSessions(await open(seed), `f${seed}`, 200));

  test.each(SEEDS)('a group, seed %i', async (seed) => {
    const name = `${GROUP_NAMES[seed % GROUP_NAMES.length]}${seed}`;
    await new GroupComparison(await open(-seed), name, `g${seed}`).run(20);
  });

  test.each(SEEDS)('a group of the consumer protocol, seed %i', async (seed) => {
    await new ConsumerGroupComparison(await open(-seed), `modern${seed}`, `c${seed}`).run(20);
  });

  test.each(SEEDS)('the assignor range, seed %i', async (seed) => compareRanges(await open(-seed), `range${seed}`));

  test('groups on a node that relays their requests', async () => {
    const peers = Object.fromEntries((await freePorts(3)).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));
    const start = ([nodeId, peerListen]: [string, string]) =>
      createBroker({ ...NODE, nodeId, peerListen, peers, bootstrap: true });
    const nodes = await Promise.all(Object.entries(peers).map(start));
    for (const node of nodes) onTestFinished(() => node.stop());
    await Promise.all(nodes.map((node) => node.ready()));
    // A drained node coordinates no group.
    await nodes[0]!.client().admin.run('drainNode', { node: 'n1' });
    for (const seed of SEEDS.slice(0, 2)) {
      await new GroupComparison(await open(2 * seed, nodes[0]), `relayed${seed}`, `r${seed}`).run(20);
      await new ConsumerGroupComparison(await open(2 * seed, nodes[0]), `relayed-c${seed}`, `rc${seed}`).run(10);
    }
  });

  test.each([
    ['searches by time in a partition of 80 MB', compareSearches],
    ['compacted gaps', compareGaps],
    ['uneven backlogs', compareBacklogs],
    ['a request of 50 MB', compareLargeRequest],
  ])('at real sizes: %s', async (_, compare) => {
    await using node = await createBroker({ ...NODE, compaction: { lagMsMax: 1_000 } });
    await node.ready();
    await compare(await open(firstSeed(), node), compare.name);
  });

  test('the seeds have compared the errors on which clients act', () => {
    const wanted = Object.entries(EXPECTED).flatMap(([api, codes]) => codes.map((code) => `${api} ${code}`));
    expect(wanted.filter((each) => !SEEN.has(each))).toEqual([]);
  });
});
