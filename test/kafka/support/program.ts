/** An external program that reports events as lines of words. It is killed with its children when the test ends. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect, onTestFailed, onTestFinished } from 'vitest';
import { eventually, within } from '../../support/eventually.ts';

/** The deadline of every wait, in the runs that have deadlines. */
export const WAIT_MS = 300_000;
const LOG_CHARS_SHOWN = 6_000;

export class Program {
  readonly lines: string[] = [];
  stderr = '';
  readonly #name: string;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;
  #hasEnded = false;

  constructor(name: string, [program, ...args]: readonly string[], env: NodeJS.ProcessEnv = {}) {
    this.#name = name;
    this.#child = spawn(program!, args, { env: { ...process.env, ...env }, detached: true });
    this.#closed = once(this.#child, 'close').finally(() => (this.#hasEnded = true));
    createInterface(this.#child.stdout).on('line', (line) => this.lines.push(line));
    this.#child.stderr.on('data', (text) => (this.stderr += text));
    this.#child.stdin.on('error', (error) => (this.stderr += `(its input: ${error.message})\n`));
    onTestFailed(() => console.error(this.#report()));
    onTestFinished(() => this.kill());
  }

  /** The rest of each line that begins with this word. */
  events(word: string): string[] {
    return this.lines.filter((line) => line.startsWith(`${word} `)).map((line) => line.slice(word.length + 1));
  }

  write(lines: readonly string[]): this {
    this.#child.stdin.write(lines.map((line) => `${line}\n`).join(''));
    return this;
  }

  /** Waits for a condition that this program brings about. @throws if the program ends first. */
  async until(what: string, check: () => Promise<boolean> | boolean): Promise<void> {
    const options = { what: `${what} (${this.#name})`, timeoutMs: WAIT_MS, pollMs: 100 };
    await eventually(() => this.#hasEnded || check(), options);
    if (this.#hasEnded) throw new Error(`${this.#name} ended while the test waited for ${what}`);
  }

  /** Ends the input, and expects success. @returns the output. */
  async finish(): Promise<readonly string[]> {
    this.#child.stdin.end();
    expect(await this.#exitCode(), `the exit code of ${this.#name}`).toBe(0);
    return this.lines;
  }

  /** Expects the program to fail while its input is still open. @returns its error output. */
  async failure(): Promise<string> {
    expect(await this.#exitCode(), `the exit code of ${this.#name}`).toBeGreaterThan(0);
    return this.stderr;
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.signal(signal);
    await this.#closed;
  }

  signal(signal: NodeJS.Signals): void {
    const { pid, exitCode, signalCode } = this.#child;
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, signal);
  }

  async #exitCode(): Promise<number | null> {
    await within(this.#closed, { what: `the end of ${this.#name}`, timeoutMs: WAIT_MS });
    return this.#child.exitCode;
  }

  #report(): string {
    const withoutTraces = [...new Set(this.stderr.split('\n'))].filter((line) => !/^\s+at /.test(line)).join('\n');
    return [`--- ${this.#name}`, ...this.lines.slice(-5), withoutTraces.slice(-LOG_CHARS_SHOWN)].join('\n');
  }
}
