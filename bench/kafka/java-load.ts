/** Runs JavaLoad.java, from the first command until the cleanup. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { repositoryRoot } from '../machine.ts';
import type { PeersDir } from '../peers/peers-dir.ts';
import type { BenchContext } from '../scenario.ts';
import { brokersOf, type Target, type Transfer, transferOf } from './transfer.ts';

export interface JavaLoad {
  readonly label: string;
  run(command: 'produce' | 'follow' | 'transact', target: Target, seconds: number): Promise<Transfer>;
}

export function javaLoad({ cleanup }: BenchContext, tools: PeersDir, eventsPath: string): JavaLoad {
  const start = (): JavaLoad['run'] => {
    const args = ['-cp', join(tools.jarsDir, '*'), join(repositoryRoot(), 'bench/kafka/JavaLoad.java'), eventsPath];
    const child = spawn('java', args, { stdio: ['pipe', 'pipe', 'inherit'] });
    cleanup.defer('the Java client', async () => void child.kill('SIGKILL'));
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return async (command, { ports, topic }, seconds) => {
      child.stdin.write(`${command} ${brokersOf(ports)} ${topic} ${seconds}\n`);
      return transferOf((await lines.next()).value ?? 'the Java client ended');
    };
  };
  let running: JavaLoad['run'] | undefined;
  return {
    label: `Java client ${tools.jarVersion('kafka-clients')}`,
    run(...args) {
      running ??= start();
      return running(...args);
    },
  };
}
