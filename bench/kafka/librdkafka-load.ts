/** Compiles and runs librdkafka-load.c. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { repositoryRoot } from '../machine.ts';
import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import type { Properties } from './apache-kafka.ts';
import { brokersOf, type Target, type Transfer, transferOf } from './transfer.ts';

const RUN_MS_MAX = 300_000;

export interface LibrdkafkaLoad {
  readonly label: string;
  createTopic(target: Target, partitions: number): Promise<unknown>;
  /** Produces values of 100 bytes, or keyed events, for at least so many seconds. With 0, it produces one record. */
  produce(target: Target, seconds: number, values: 'bytes' | 'events', settings?: Properties): Promise<Transfer>;
  /** Reads the topic from its start, in a new group. */
  consume(target: Target, records: number): Promise<Transfer>;
  deleteTopic(target: Target): Promise<unknown>;
}

export function missingLibrdkafka(): string[] {
  const { status } = spawnSync('cc', ['-fsyntax-only', '-x', 'c', '-'], { input: '#include <librdkafka/rdkafka.h>' });
  return status === 0 ? [] : ['a C compiler with the headers of librdkafka (apt-get install gcc librdkafka-dev)'];
}

export async function compileLoad({ cleanup, dir }: BenchContext, eventsPath: string): Promise<LibrdkafkaLoad> {
  const run = (program: string, ...args: readonly string[]): Promise<string> =>
    new ProcessGroup(cleanup, { name: `${program} ${args[0]}`, program, args, cwd: dir }).output(RUN_MS_MAX);
  const load = join(dir, 'librdkafka-load');
  await run('cc', '-O2', '-o', load, join(repositoryRoot(), 'bench/kafka/librdkafka-load.c'), '-lrdkafka');
  const command = (name: string, { ports, topic }: Target, ...args: readonly unknown[]): Promise<string> =>
    run(load, name, brokersOf(ports), topic, ...args.map(String));
  return {
    label: `librdkafka ${(await run(load, 'version')).split('\n')[0]}`,
    createTopic: (target, partitions) => command('create', target, partitions),
    async produce(target, seconds, values, settings = {}) {
      const source = values === 'events' ? eventsPath : '-';
      return transferOf(await command('produce', target, seconds, source, ...Object.entries(settings).flat()));
    },
    consume: async (target, records) => transferOf(await command('consume', target, records)),
    deleteTopic: (target) => command('delete', target),
  };
}
