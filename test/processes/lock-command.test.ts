/** `logdrive lock` against a real node: one program at a time, and what happens when a part of it is killed. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { RunningTime, TICK_MS } from '../../src/broker/nodes/running-time.ts';
import { nodePlatform } from '../../src/client/index.ts';
import { IS_LONG } from '../support/amount.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { Running, runProgram } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

/** Only tests that wait for the end of a session use the short one, because a stall can end it too. */
const [SHORT_MS, LASTING_MS] = [5_000, HANG_MS];
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true, nodes: 1 });
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

function wordsWith(sessionMs: number, name: string, ...words: readonly string[]): string[] {
  return ['lock', '-s', cluster.servers, '--session', `${sessionMs}ms`, name, ...words];
}

const wordsOf = (name: string, ...words: readonly string[]): string[] => wordsWith(LASTING_MS, name, ...words);

/**
 * Starts a program, and resolves when it has the lock. The command counts as finished when
 * all processes that have its output are gone.
 */
async function started(name: string, script: string, sessionMs = LASTING_MS): Promise<Running> {
  const running = new Running(wordsWith(sessionMs, name, '--', 'sh', '-c', `echo started; ${script}`));
  await eventually(() => running.stdout.length > 0 || running.process.exitCode !== null, { what: 'the program' });
  if (running.stdout.length > 0) return running;
  // A stall can end a short session before the program starts.
  expect([sessionMs, (await running.finished()).stderr]).toEqual([
    SHORT_MS,
    expect.stringContaining('CONSUMER_FENCED'),
  ]);
  return started(name, script, sessionMs);
}

test('the program gets its arguments, the input and a growing token; its exit code is passed on', async () => {
  const script = 'cat; echo "$1 $LOGDRIVE_LOCK_TOKEN"; exit 7';
  const words = wordsOf('tokens', '--', 'sh', '-c', script, 'name', '--output json');
  const runs = [await runProgram(words, { stdin: 'in ' }), await runProgram(words, { stdin: 'in ' })];
  const tokens = runs.map(({ code, stdout }) => {
    expect(code).toBe(7);
    return Number(/^in --output json (\d+)\n$/.exec(stdout.toString())?.[1]);
  });
  expect(tokens[1]).toBeGreaterThan(tokens[0]!);
});

test('a script that cannot run is refused with the reason, not as a file that does not exist', async () => {
  const script = join(cluster.dir, 'report.sh');
  await writeFile(script, '#!/bin/sh\r\nexit 0\r\n', { mode: 0o755 });
  expect((await runProgram(wordsOf('scripts', '--', script))).stderr).toContain('lines end with CR LF');
  await writeFile(script, '#!/no/shell -e\nexit 0\n');
  expect((await runProgram(wordsOf('scripts', '--', script))).stderr).toContain(
    'interpreter /no/shell, which does not',
  );
});

test('a program is not taken for the name of the lock', async () => {
  const { code, stderr } = await runProgram(['lock', '-s', cluster.servers, '--', 'echo', 'no']);
  expect([code, stderr]).toEqual([2, expect.stringContaining('missing argument')]);
});

test('the next command gets the lock when the first one has ended, even when it was killed', async () => {
  const first = await started('line', 'exec sleep 1000');
  const late = await runProgram(wordsOf('line', '--wait', '1s', '--', 'echo', 'no'));
  expect([late.code, late.stdout.toString()]).toEqual([6, '']);
  expect(late.stderr).toContain('Another process has the lock "line".');

  // This program ends with its command, because nothing else could stop it after the kill.
  const second = started('line', 'while kill -0 $PPID; do sleep 0.05; done', SHORT_MS);
  first.process.kill('SIGTERM');
  expect((await first.finished()).code).toBe(128 + 15);
  const running = await second;
  running.process.kill('SIGKILL');
  await running.finished();
  const third = await runProgram(wordsOf('line', '--wait', '15m', '--', 'echo', 'third'));
  expect(third.stdout.toString()).toBe('third\n');
});

test('a signal at the start of the program reaches it, and the lock is released', async () => {
  const env = { NODE_OPTIONS: `--import ${new URL('./support/signal-at-spawn.mjs', import.meta.url)}` };
  // This program ends with its command, because nothing else could stop it if the signal killed that.
  const words = wordsOf('early', '--', 'sh', '-c', 'while kill -0 $PPID; do sleep 0.05; done');
  expect((await runProgram(words, { env })).code).toBe(128 + 15);
  await expect(cluster.nodes[0]!.get('/v1/groups/early')).rejects.toThrow('GROUP_NOT_FOUND');
});

test('signals without a meaning for the command reach the program, which keeps the lock', async () => {
  const script = "trap 'echo got USR2' USR2; echo ready; while :; do sleep 0.05; done";
  const running = await started('signals', script);
  await eventually(() => running.stdout.includes('ready'), { what: 'the program to listen' });
  running.process.kill('SIGUSR2');
  await eventually(() => running.stdout.includes('got USR2'), { what: 'the signal at the program' });
  running.process.kill('SIGQUIT');
  expect((await running.finished()).code).toBe(128 + 3);
});

test('a command that is stopped while it waits leaves the line', async () => {
  const first = await started('queue', 'exec sleep 1000');
  const waiting = new Running(wordsOf('queue', '--', 'echo', 'no'));
  const consumers = async (): Promise<number> => {
    const { consumers: line } = (await cluster.nodes[0]!.get('/v1/groups/queue')) as { consumers: unknown[] };
    return line.length;
  };
  await eventually(async () => (await consumers()) === 2, { what: 'a second process in line' });
  waiting.process.kill('SIGINT');
  expect(await waiting.finished()).toMatchObject({ code: 130, stdout: Buffer.alloc(0) });
  expect(await consumers()).toBe(1);
  first.process.kill('SIGTERM');
  await first.finished();
});

test.each([
  [['a b', '--', 'true'], /A lock name may hold only/],
  [['bad'], /the program to run is missing/],
  [['bad', 'true'], /unexpected argument 'true'; the program follows --/],
  [['bad', '--wait', '0s', '--', 'true'], /--wait must be at least 1s/],
  [['bad', '--', '/does/not/exist'], /cannot run \/does\/not\/exist/],
])('%j is refused', async ([name, ...words], message) => {
  const { code, stderr } = await runProgram(wordsOf(name!, ...words));
  expect([code, stderr]).toEqual([2, expect.stringMatching(message)]);
});

test('a consumer group is no lock', async () => {
  await logdriveOk(['topic', 'create', 'orders', '-s', cluster.servers]);
  const reset = ['group', 'reset', 'billing', '-t', 'orders', '--to', 'earliest', '--create', '-s', cluster.servers];
  await logdriveOk(reset);
  const { code, stderr } = await runProgram(wordsOf('billing', '--', 'true'));
  expect([code, stderr]).toEqual([8, expect.stringContaining('WRONG_KIND')]);
});

test('without contact to the cluster the program is stopped before its session ends', async () => {
  // Neither the script nor the process that it has started ends by SIGTERM.
  const script = 'trap "" TERM; sleep 1000 & wait; sleep 1000';
  const running = await started('lost', script, SHORT_MS);
  // This clock omits stalls.
  const sinceKill = new RunningTime(nodePlatform.clock);
  const ticker = setInterval(() => sinceKill.tick(), TICK_MS);
  onTestFinished(() => clearInterval(ticker));
  await cluster.nodes[0]!.kill();
  const { code, stderr } = await running.finished();
  expect([code, stderr]).toEqual([8, expect.stringContaining('CONSUMER_FENCED')]);
  // The last answer may be a third of a session old, and a busy machine is late.
  // Only the long suite may assume a responsive machine.
  if (IS_LONG) expect(sinceKill.nowMs).toBeLessThan(SHORT_MS + 2_000);
  await cluster.start();
});
