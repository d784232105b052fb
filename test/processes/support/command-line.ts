/**
 * Runs the built `logdrive` as a program, and collects its output. For signals, pipes, terminals and kills, and for
 * commands that start others; test/support/command.ts runs the rest.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Finished, RunOptions } from '../../support/command.ts';
import { within } from '../../support/eventually.ts';

/** Tests run in the root directory of the repository. */
export const LOGDRIVE: string = resolve('dist/bin/logdrive.cjs');
if (!existsSync(LOGDRIVE)) throw new Error(`${LOGDRIVE} does not exist: run npm run build`);

/** One running command. */
export class Running {
  readonly process: ChildProcessWithoutNullStreams;
  readonly #stdout: Buffer[] = [];
  readonly #stderr: Buffer[] = [];
  readonly #finished: Promise<Finished>;
  readonly #words: readonly string[];

  constructor(words: readonly string[], options: RunOptions & { readonly program?: string } = {}) {
    this.#words = words;
    this.process = spawn(process.execPath, [options.program ?? LOGDRIVE, ...words], {
      stdio: 'pipe',
      env: { ...process.env, NO_COLOR: '1', ...options.env },
    });
    this.process.stdout.on('data', (chunk: Buffer) => this.#stdout.push(chunk));
    this.process.stderr.on('data', (chunk: Buffer) => this.#stderr.push(chunk));
    // A command may end before it has read everything. Its exit code counts, not this write error.
    this.process.stdin.on('error', () => undefined);
    this.#finished = new Promise((done, fail) => {
      this.process.on('error', fail);
      this.process.on('close', (code) => done({ code, stdout: this.stdout, stderr: this.stderr }));
    });
  }

  get stdout(): Buffer {
    return Buffer.concat(this.#stdout);
  }

  get stderr(): string {
    return Buffer.concat(this.#stderr).toString();
  }

  /** Resolves when the command, or its pipe, has accepted the bytes. */
  async feed(bytes: Uint8Array): Promise<void> {
    await new Promise((taken) => this.process.stdin.write(bytes, taken));
  }

  /** Waits for its end, and kills it after the timeout. */
  async finished(timeoutMs = 60_000): Promise<Finished> {
    try {
      return await within(this.#finished, { what: `the end of logdrive ${this.#words.join(' ')}`, timeoutMs });
    } catch (error) {
      this.process.kill('SIGKILL');
      throw new Error(`${(error as Error).message}; stderr: ${this.stderr}`, { cause: error });
    }
  }
}

export async function runProgram(words: readonly string[], options: RunOptions = {}): Promise<Finished> {
  const running = new Running(words, options);
  running.process.stdin.end(options.stdin ?? '');
  return running.finished(options.timeoutMs);
}
