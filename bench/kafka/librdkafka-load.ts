/** Compiles and runs librdkafka-load.c. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { repositoryRoot } from '../machine.ts';
import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';

const RUN_MS_MAX = 300_000;

/** In records per second. */
export interface Rates {
  readonly produce: number;
  readonly consume: number;
}

export interface LibrdkafkaLoad {
  readonly label: string;
  /** Creates the topic, produces the records, and then consumes them. */
  round(ports: readonly number[], topic: string, records: number): Promise<Rates>;
  deleteTopic(ports: readonly number[], topic: string): Promise<unknown>;
}

export function missingLibrdkafka(): string[] {
  const { status } = spawnSync('cc', ['-fsyntax-only', '-x', 'c', '-'], { input: '#include <librdkafka/rdkafka.h>' });
  return status === 0 ? [] : ['a C compiler with the headers of librdkafka (apt-get install gcc librdkafka-dev)'];
}

export async function compileLoad({ cleanup, dir }: BenchContext): Promise<LibrdkafkaLoad> {
  const run = (program: string, ...args: readonly string[]): Promise<string> =>
    new ProcessGroup(cleanup, { name: `${program} ${args[0]}`, program, args, cwd: dir }).output(RUN_MS_MAX);
  const load = join(dir, 'librdkafka-load');
  await run('cc', '-O2', '-o', load, join(repositoryRoot(), 'bench/kafka/librdkafka-load.c'), '-lrdkafka');
  return {
    label: `librdkafka ${(await run(load, 'version')).split('\n')[0]}`,
    async round(ports, topic, records) {
      const brokers = brokersOf(ports);
      const rateOf = async (command: keyof Rates): Promise<number> =>
        Number(/^rate (\S+)/m.exec(await run(load, command, brokers, topic, String(records)))![1]);
      await run(load, 'create', brokers, topic);
      return { produce: await rateOf('produce'), consume: await rateOf('consume') };
    },
    deleteTopic: (ports, topic) => run(load, 'delete', brokersOf(ports), topic),
  };
}

function brokersOf(ports: readonly number[]): string {
  return ports.map((port) => `127.0.0.1:${port}`).join(',');
}
