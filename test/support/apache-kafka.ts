/** A real Kafka in a temporary folder, from the jars of .ci/tools. Disposing it removes everything. */
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Cleanup, removeDir } from '../../bench/cleanup.ts';
import { formatKafkaNodes, type Properties } from '../../bench/kafka/apache-kafka.ts';
import { listens } from '../../bench/process-group.ts';
import { HANG_MS } from './real-time.ts';
import { hasTools, toolPath } from './tools.ts';

export const HAS_KAFKA: boolean = hasTools('kafka-jars', 'slf4j.jar');
export const KAFKA_CLASS_PATH: string = [join(toolPath('kafka-jars'), '*'), toolPath('slf4j.jar')].join(delimiter);
/** Options that save CPU time in a JVM that runs for seconds. It logs only warnings and errors. */
export const SMALL_JVM: readonly string[] = [
  ...['-Xmx512m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-XX:-UsePerfData'],
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn',
];

export interface ApacheKafka extends AsyncDisposable {
  /** host:port of each broker. */
  readonly brokers: readonly string[];
}

export interface ApacheKafkaOptions {
  readonly nodes?: number;
  readonly properties?: Properties;
}

/** Resolves when every broker accepts connections. */
export async function startKafka({ nodes = 1, properties = {} }: ApacheKafkaOptions = {}): Promise<ApacheKafka> {
  const cleanup = new Cleanup();
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-kafka-'));
  cleanup.defer(dir, () => removeDir(dir));
  try {
    const options = { dir, nodes, properties, classPath: KAFKA_CLASS_PATH, jvm: SMALL_JVM };
    const { processes, ports } = await formatKafkaNodes(cleanup, options);
    for (const node of processes) node.start();
    await Promise.all(processes.map((node, at) => node.ready(() => listens(ports[at]!), HANG_MS / 2)));
    return { brokers: ports.map((port) => `127.0.0.1:${port}`), [Symbol.asyncDispose]: () => cleanup.run() };
  } catch (error) {
    await cleanup.run();
    throw error;
  }
}
