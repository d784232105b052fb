/**
 * The setup file of the project `virtual`. Each test file starts at the same time, and each test with random numbers
 * that depend only on TEST_SEED.
 *
 * TEST_STALL_MS blocks the process once in every test in which time passes. TEST_TRACE names a file that gets a line
 * for each such test, with a hash of the timers that fired and of their times.
 */
import { createHash } from 'node:crypto';
import { appendFileSync } from 'node:fs';
import { afterAll, afterEach, beforeEach } from 'vitest';
import { loop, network, refusals, reseed } from './virtual/install.ts';
import { prngOf } from './virtual/randomness.ts';

const { TEST_SEED = '1', TEST_STALL_MS, TEST_TRACE } = process.env;
/** The variables that decide what a test tries. Setting TEST_SEED to its default would change some first seeds. */
const VARIABLES = ['TEST_SEED', 'TEST_SCALE'].flatMap((name) =>
  name in process.env ? `${name}=${process.env[name]}` : [],
);
/** The stall comes before one of this many first timers, more often an early one. A shorter test stalls at its end. */
const STALL_TIMERS = 256;

function stall(): void {
  if (TEST_STALL_MS === undefined) return;
  if (!/^\d+$/.test(TEST_STALL_MS)) throw new Error(`TEST_STALL_MS must be a whole number, not '${TEST_STALL_MS}'`);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(TEST_STALL_MS));
}

loop.reset();
reseed(TEST_SEED);

beforeEach(({ task, onTestFailed, onTestFinished }) => {
  const seed = `${TEST_SEED} ${task.id}`;
  reseed(seed);
  onTestFailed(() => console.error(['To repeat:', ...VARIABLES, 'npx vitest run', task.file.name].join(' ')));
  if (TEST_STALL_MS === undefined && TEST_TRACE === undefined) return;

  const stallAt = Math.floor(STALL_TIMERS ** prngOf(seed).next());
  const trace = createHash('sha256');
  let fired = 0;
  loop.onTimer = (order) => {
    trace.update(`${order}@${loop.nowMs} `);
    if (++fired === stallAt) stall();
  };
  onTestFinished(() => {
    loop.onTimer = undefined;
    if (fired === 0) return;
    if (fired < stallAt) stall();
    if (TEST_TRACE !== undefined)
      appendFileSync(TEST_TRACE, `${task.fullName}: ${fired} timers, ${trace.digest('hex')}\n`);
  });
});

afterEach(() => {
  const [refusal] = refusals.splice(0);
  if (refusal !== undefined) throw refusal;
});

afterAll(async () => {
  network.reset();
  // All files of a process share the timer of fetch(). It stops within a second of the last connection.
  await new Promise((resolve) => setTimeout(resolve, 1_100));
  loop.reset();
});
