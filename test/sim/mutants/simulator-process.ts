/** A process that runs a bundle of worker.ts at low priority. It takes one search at a time, and ends at a failure. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { HANG_SIGNAL } from './watchdog.ts';
import type { Search, WorkerReport } from './worker.ts';

export interface SeedFailure {
  readonly seed: number;
  /** The kind of the failure, the error and its causes. */
  readonly failure: string;
}

export class SimulatorProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #errorOutput = '';

  constructor(bundle: string) {
    this.#child = spawn('nice', ['-n', '10', 'sh', 'test/sim/node.sh', bundle]);
    this.#closed = once(this.#child, 'close');
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
    this.#child.stderr.on('data', (bytes: Buffer) => {
      this.#errorOutput = `${this.#errorOutput}${bytes}`.slice(-8_000);
    });
    // If the process has ended, search() reports why.
    this.#child.stdin.on('error', () => undefined);
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Returns the first seed that fails, or undefined if none fails within the limits. */
  async search(search: Search, onPassed?: () => void): Promise<SeedFailure | undefined> {
    this.#child.stdin.write(`${JSON.stringify(search)}\n`);
    let seed: number | undefined;
    for (let line = await this.#lines.next(); line.done !== true; line = await this.#lines.next()) {
      const report = JSON.parse(line.value) as WorkerReport;
      if (report.kind === 'ended') return undefined;
      if (report.kind === 'began') seed = report.seed;
      if (report.kind === 'passed') onPassed?.();
      if (report.kind !== 'failed') continue;
      await this.#closed;
      return { seed: seed!, failure: report.failure };
    }
    await this.#closed;
    if (seed === undefined) throw new Error(`the simulator did not start: ${errorLineIn(this.#errorOutput)}`);
    const signal = this.#child.signalCode;
    if (signal === HANG_SIGNAL) return { seed, failure: 'liveness: the run does not end' };
    // Node.js aborts when its heap is full. Other signals come from outside, and say nothing about the mutant.
    if (signal !== null && signal !== 'SIGABRT') throw new Error(`${signal} ended the run of seed ${seed}`);
    return { seed, failure: `crash: ${errorLineIn(this.#errorOutput)}` };
  }

  async close(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
  }
}

/** The line of the error output that names the error. */
function errorLineIn(errorOutput: string): string {
  const lines = errorOutput.split('\n').map((line) => line.trim());
  return lines.find((line) => /^\w*(Error|Violation)\b/.test(line)) ?? `the process ended: ${lines.join(' ').trim()}`;
}
