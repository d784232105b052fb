/** Kafka with its Java tools, which do the measurement themselves. Topics are created with kafkajs. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { KafkaSettings } from './kafka.ts';
import { openKafkajs } from './kafkajs.ts';
import type { Driver, Throughput } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';

/**
 * The tool takes a number of records, not a duration. The number is derived from the speed of the previous run, with a
 * minimum, because each run starts a new Java process that is slow at first.
 */
const BYTES_PER_SECOND_LEAST = 30e6;
/** Larger than the default of 16 KiB, as recommended for high throughput. The default linger is 5 ms. */
const PRODUCER_PROPERTIES = ['acks=all', 'batch.size=262144', 'buffer.memory=67108864'];
const READ_MS_MAX = 60_000;

export async function openKafkaJava(settings: KafkaSettings, tools: PeersDir): Promise<Driver> {
  const library = await openKafkajs(settings, tools);
  const servers = settings.brokers.join(',');
  const java = (args: readonly string[]): Promise<string> =>
    outputOf('java', ['-cp', join(settings.jarsDir, '*'), '-Xmx512M', ...args]);
  /** The records per second of the previous run, by record size. */
  const perSecond = new Map<number, number>();
  return {
    createTopic: (topic) => library.createTopic(topic),
    deleteTopic: (topic) => library.deleteTopic!(topic),
    async produce(topic, { values, seconds }) {
      const size = values[0]!.length;
      const count = Math.ceil(Math.max(perSecond.get(size) ?? 0, BYTES_PER_SECOND_LEAST / size) * seconds);
      const load = ['--topic', topic, '--num-records', String(count), '--record-size', String(size)];
      const properties = ['--producer-props', `bootstrap.servers=${servers}`, ...PRODUCER_PROPERTIES];
      const args = ['org.apache.kafka.tools.ProducerPerformance', ...load, '--throughput', '-1', ...properties];
      const result = parseProducerPerformance(await java(args));
      perSecond.set(size, result.records / result.seconds);
      return result;
    },
    async consume(topic, records) {
      const args = ['--bootstrap-server', servers, '--topic', topic, '--messages', String(records)];
      const limit = ['--timeout', String(READ_MS_MAX)];
      return parseConsumerPerformance(
        await java(['org.apache.kafka.tools.ConsumerPerformance', ...args, ...limit, '--hide-header']),
      );
    },
    close: () => library.close(),
  };
}

/** The last line is the summary: '100000 records sent, 52083.3 records/sec (4.97 MB/sec), ...'. */
export function parseProducerPerformance(output: string): Throughput {
  const last = [...output.matchAll(/(\d+) records sent, ([\d.]+) records\/sec/g)].at(-1);
  if (last === undefined) throw new Error(`ProducerPerformance printed no result: ${output.slice(-1_000)}`);
  const records = Number(last[1]);
  return { records, seconds: records / Number(last[2]) };
}

/** A line with ten columns. Column 8 is the fetch time in ms, without joining the group. */
export function parseConsumerPerformance(output: string): Throughput {
  const line = output.split('\n').find((each) => each.split(',').length === 10 && /^\d{4}-/.test(each));
  const columns = line?.split(',').map((each) => each.trim()) ?? [];
  const [records, fetchMs] = [Number(columns[4]), Number(columns[7])];
  if (!(records > 0 && fetchMs > 0)) throw new Error(`ConsumerPerformance printed no result: ${output.slice(-1_000)}`);
  return { records, seconds: fetchMs / 1_000 };
}

async function outputOf(program: string, args: readonly string[]): Promise<string> {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  const [code] = (await once(child, 'close')) as [number | null];
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${output.slice(-1_000)}`);
  return output;
}
