/** Compiles and runs librdkafka-load.c. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { repositoryRoot } from '../machine.ts';
import { ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';

const RUN_MS_MAX = 300_000;

/** What a producer or a consumer did, timed from its first record. */
export interface Transfer {
  readonly records: number;
  readonly seconds: number;
}

export interface LibrdkafkaLoad {
  readonly label: string;
  /** Creates the topic, and produces for at least so many seconds. With 0, it produces one record. */
  produce(ports: readonly number[], topic: string, seconds: number): Promise<Transfer>;
  /** Reads the topic from its start, in a new group. */
  consume(ports: readonly number[], topic: string, records: number): Promise<Transfer>;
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
    async produce(ports, topic, seconds) {
      await run(load, 'create', brokersOf(ports), topic);
      return transferOf(await run(load, 'produce', brokersOf(ports), topic, String(seconds)));
    },
    async consume(ports, topic, records) {
      return transferOf(await run(load, 'consume', brokersOf(ports), topic, String(records)));
    },
    deleteTopic: (ports, topic) => run(load, 'delete', brokersOf(ports), topic),
  };
}

/** Runs a transfer once, and again until the runs add up to `seconds`. @returns their sum. */
export async function repeatFor(seconds: number, transfer: () => Promise<Transfer>): Promise<Transfer> {
  const sum = { records: 0, seconds: 0 };
  do {
    const done = await transfer();
    sum.records += done.records;
    sum.seconds += done.seconds;
  } while (sum.seconds < seconds);
  return sum;
}

function transferOf(output: string): Transfer {
  const [, records, seconds] = /^done (\d+) (\S+)/m.exec(output)!;
  return { records: Number(records), seconds: Number(seconds) };
}

function brokersOf(ports: readonly number[]): string {
  return ports.map((port) => `127.0.0.1:${port}`).join(',');
}
