/** Locks of real processes, which are killed and paused. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { whilePaused } from './support/paused.ts';
import { TestCluster } from './support/test-cluster.ts';

const PROGRAM = fileURLToPath(new URL('./support/lock-holder.mjs', import.meta.url));
/** A stall may end a short session early, and its process then lines up again. A lasting one outlasts the test. */
const [SHORT_MS, LASTING_MS] = [2_000, HANG_MS];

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

function start(name: string, sessionMs: number): Holder {
  const words = [PROGRAM, cluster.servers, name, String(sessionMs)];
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

test('the lock of a killed process goes to the next one, with a higher token', async () => {
  const first = start('killed', SHORT_MS);
  const token = await first.has();
  const second = start('killed', LASTING_MS);
  await inLine('killed', 2);
  first.process.kill('SIGKILL');
  expect(await second.has()).toBeGreaterThan(token);
});

test('a paused process loses its lock, and gets it again when the next one stops', async () => {
  const first = start('paused', SHORT_MS);
  const token = await first.has();
  const second = start('paused', LASTING_MS);
  await inLine('paused', 2);
  const next = await whilePaused({ signal: (signal) => first.process.kill(signal) }, second.has);
  expect(next).toBeGreaterThan(token);
  await eventually(() => first.lines().at(-1) === 'lost CONSUMER_FENCED', { what: 'the process to notice its loss' });
  await inLine('paused', 2);

  const ended = once(second.process, 'exit');
  second.process.kill('SIGTERM');
  await eventually(async () => (await first.has()) > next, { what: 'a higher token' });
  expect(await ended).toEqual([0, null]);
});

/** Waits until so many processes have the lock or wait for it. */
async function inLine(name: string, count: number): Promise<void> {
  await eventually(
    async () => {
      const answer = (await cluster.nodes[0]!.get(`/v1/groups/${name}`)) as { consumers: readonly unknown[] };
      return answer.consumers.length === count;
    },
    { what: `${count} processes in line` },
  );
}
