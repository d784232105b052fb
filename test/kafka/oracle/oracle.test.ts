/** The same seeded requests go to Apache Kafka and to logdrive, in random versions, and must get the same responses. */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Broker, createBroker } from '../../../src/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { type ApacheKafka, HAS_KAFKA, startKafka } from '../../support/apache-kafka.ts';
import { GroupComparison } from './groups.ts';
import { Pair, SEEN } from './pair.ts';
import { compareRecords } from './records.ts';

const SEEDS = Array.from({ length: amount(8, 60) }, (_, at) => firstSeed() + at);
const EXPECTED = {
  Produce: [0, 2, 3, 10, 21, 45, 47, 87],
  Fetch: [0, 1, 3, 100],
  CreateTopics: [0, 36],
  JoinGroup: [0, 23, 24, 25, 26],
  SyncGroup: [0, 22, 25, 27],
  Heartbeat: [0, 22, 25, 27],
  OffsetCommit: [0, 3, 12, 22, 25, 27],
  DeleteGroups: [0, 68, 69],
};

describe.runIf(HAS_KAFKA)('beside Apache Kafka', () => {
  let kafka: ApacheKafka;
  let broker: Broker;
  const open = (seed: number) => Pair.open([kafka.brokers[0]!, broker.kafkaAddress!], new Prng(seed));

  beforeAll(async () => {
    kafka = await startKafka({ properties: { 'log.retention.ms': '-1', 'offsets.topic.num.partitions': '1' } });
    broker = await createBroker({ nodeId: 'n1', storage: 'memory', listen: false, kafka: { listen: '127.0.0.1:0' } });
    await broker.ready();
  });
  afterAll(async () => {
    await broker?.stop();
    await kafka?.[Symbol.asyncDispose]();
  });

  test.each(SEEDS)('topics and records, seed %i', async (seed) => compareRecords(await open(seed), `t${seed}`, 200));

  test.each(SEEDS)('a group, seed %i', async (seed) => new GroupComparison(await open(-seed), `g${seed}`).run(20));

  test('the seeds have compared the errors on which clients act', () => {
    const wanted = Object.entries(EXPECTED).flatMap(([api, codes]) => codes.map((code) => `${api} ${code}`));
    expect(wanted.filter((each) => !SEEN.has(each))).toEqual([]);
  });
});
