/** Locks of real processes, which are killed and paused. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { TestCluster } from './support/test-cluster.ts';

const PROGRAM = fileURLToPath(new URL('./support/lock-holder.mjs', import.meta.url));
/** A session of this length outlasts a stall of three seconds. */
const SESSION_MS = 5_000;

let cluster: TestCluster;
const started: ChildProcess[] = [];

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true });
});
afterAll(async () => {
  for (const process of started) process.kill('SIGKILL');
  await cluster[Symbol.asyncDispose]();
});

interface Holder {
  readonly process: ChildProcess;
  /** What it printed. */
  readonly lines: () => readonly string[];
  /** Waits until it has the lock once more. @returns the token. */
  readonly has: () => Promise<number>;
}

function start(name: string): Holder {
  const words = [PROGRAM, cluster.servers, name, String(SESSION_MS)];
  const child = spawn(process.execPath, words, { stdio: ['pipe', 'pipe', 'inherit'] });
  started.push(child);
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => {
    text += chunk.toString();
  });
  let seen = 0;
  const lines = () => text.split('\n').slice(0, -1);
  const has = async (): Promise<number> => {
    const tokens = () => lines().filter((line) => line.startsWith('has '));
    await eventually(() => tokens().length > seen, { what: 'a process to have the lock' });
    return Number(tokens()[seen++]!.slice('has '.length));
  };
  return { process: child, lines, has };
}

test('the lock of a process that is killed, paused or stopped goes to the next one, with a higher token', async () => {
  const first = start('nightly');
  const tokens = [await first.has()];
  const second = start('nightly');
  await inLine(2);
  const third = start('nightly');
  await inLine(3);

  first.process.kill('SIGKILL');
  tokens.push(await second.has());

  second.process.kill('SIGSTOP');
  tokens.push(await third.has());
  second.process.kill('SIGCONT');
  await eventually(() => second.lines().length === 2, { what: 'the process to notice that it was paused' });
  expect(second.lines()[1]).toBe('lost CONSUMER_FENCED');

  await inLine(2);
  const ended = once(third.process, 'exit');
  third.process.kill('SIGTERM');
  tokens.push(await second.has());
  expect(await ended).toEqual([0, null]);
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
});

/** Waits until so many processes have the lock or wait for it. */
async function inLine(count: number): Promise<void> {
  await eventually(
    async () => {
      const answer = (await cluster.nodes[0]!.get('/v1/groups/nightly')) as { consumers: readonly unknown[] };
      return answer.consumers.length === count;
    },
    { what: `${count} processes in line` },
  );
}
