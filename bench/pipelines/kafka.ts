/** Fills a backlog in Kafka, and reads it in new groups with the default settings of kafkajs. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { KafkaSettings } from '../peers/kafka.ts';
import { type Batch, type Library, openKafkajs } from '../peers/kafkajs.ts';
import type { PeersDir } from '../peers/peers-dir.ts';
import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import type { Backlog, Meter } from './meter.ts';

const FILL_MS_MAX = 600_000;
const PRODUCER_PROPERTIES = [
  // Each record is a batch.
  ...['batch.size=0', 'linger.ms=0'],
  // These fill the topic sooner, and store the same batches.
  ...['acks=1', 'enable.idempotence=false', 'max.in.flight.requests.per.connection=100'],
  // A larger buffer would take the whole backlog, whose records could expire there.
  'buffer.memory=200000',
];

export interface KafkaSide {
  readonly settings: KafkaSettings;
  readonly tools: PeersDir;
}

/** Fills one partition with Kafka's Java tool, which sends single records much faster than kafkajs. */
export async function fillKafka(
  { cleanup, dir }: BenchContext,
  { settings, tools }: KafkaSide,
  { topic, records }: Backlog,
  size: number,
): Promise<void> {
  const driver = await openKafkajs(settings, tools);
  await driver.createTopic(topic).finally(() => driver.close());
  const args = [
    ...['-cp', join(settings.jarsDir, '*'), 'org.apache.kafka.tools.ProducerPerformance'],
    ...['--topic', topic, '--num-records', String(records), '--record-size', String(size), '--throughput', '-1'],
    ...['--producer-props', `bootstrap.servers=${settings.brokers.join(',')}`, ...PRODUCER_PROPERTIES],
  ];
  const tool = new ProcessGroup(cleanup, { name: 'ProducerPerformance', program: 'java', cwd: dir, args });
  const sent = recordsSent(await tool.output(FILL_MS_MAX));
  if (sent !== records) throw new Error(`Kafka took ${sent} of ${records} records`);
}

/** Reads the tool's last line, which is the summary: '100000 records sent, 52083.3 records/sec, ...'. */
export function recordsSent(output: string): number {
  const last = [...output.matchAll(/(\d+) records sent/g)].at(-1);
  if (last === undefined) throw new Error(`ProducerPerformance printed no result: ${output.slice(-1_000)}`);
  return Number(last[1]);
}

export async function readWithEachBatch(
  { settings, tools }: KafkaSide,
  { topic }: Backlog,
  meter: Meter,
): Promise<void> {
  const { Kafka, logLevel } = (await tools.load<Library>('kafkajs')).default;
  const kafka = new Kafka({ brokers: settings.brokers, logLevel: logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: randomUUID() });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await new Promise<void>((resolve, reject) => {
    const eachBatch = async ({ batch: { partition, messages } }: { batch: Batch }): Promise<void> => {
      try {
        const next = meter.count(partition, Number(messages[0]!.offset), messages.length);
        if (next === 'rewind') consumer.seek({ topic, partition, offset: '0' });
        if (next === 'stop') resolve();
      } catch (error) {
        // kafkajs would repeat the batch forever.
        reject(error);
      }
    };
    consumer.run({ eachBatch }).catch(reject);
  }).finally(() => consumer.disconnect());
}
