/**
 * Runs commands of `logdrive` within the process of the test, and collects their output. That takes a tenth of the time
 * of a process. test/processes/support/command-line.ts is for commands that need one: those that start programs or
 * nodes, `--help`, and the variables of the client library.
 */
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import type { CommandProcess } from '../../bin/cli/command-process.ts';
import { runCommand } from '../../bin/run-command.ts';
import { hasDeadlines, within } from './eventually.ts';

export interface Finished {
  readonly code: number | null;
  readonly stdout: Buffer;
  readonly stderr: string;
}

export interface RunOptions {
  readonly stdin?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
  /** The command line of a release, in place of today's. */
  readonly run?: typeof runCommand;
}

/** What a command takes for its process. */
class TestProcess extends EventEmitter implements CommandProcess {
  readonly env: CommandProcess['env'];
  readonly stdin: PassThrough = new PassThrough();
  readonly stdout: PassThrough = new PassThrough();
  readonly stderr: PassThrough = new PassThrough();
  readonly exited: Promise<number>;
  readonly exit: (code: number) => never;

  constructor(env: CommandProcess['env']) {
    super();
    this.env = { NO_COLOR: '1', ...env };
    let exit!: (code: number) => void;
    this.exited = new Promise((resolve) => {
      exit = resolve;
    });
    // It returns, but no command does anything after it.
    this.exit = exit as CommandProcess['exit'];
  }

  kill(signal: NodeJS.Signals): void {
    if (!this.emit(signal)) throw new Error(`the command does not handle ${signal}, which would end its process`);
  }
}

/** One running command. */
export class Command {
  readonly process: TestProcess;
  readonly #stdout: Buffer[] = [];
  readonly #stderr: Buffer[] = [];
  readonly #finished: Promise<number>;
  readonly #words: readonly string[];

  constructor(words: readonly string[], { env = {}, run = runCommand }: Pick<RunOptions, 'env' | 'run'> = {}) {
    this.#words = words;
    this.process = new TestProcess(env);
    this.process.stdout.on('data', (chunk: Buffer) => this.#stdout.push(chunk));
    this.process.stderr.on('data', (chunk: Buffer) => this.#stderr.push(chunk));
    this.#finished = Promise.race([run(words, this.process), this.process.exited]);
  }

  get stdout(): Buffer {
    return Buffer.concat(this.#stdout);
  }

  get stderr(): string {
    return Buffer.concat(this.#stderr).toString();
  }

  /** Resolves when the command has accepted the bytes. */
  async feed(bytes: Uint8Array): Promise<void> {
    await new Promise((taken) => this.process.stdin.write(bytes, taken));
  }

  async finished(timeoutMs = 60_000): Promise<Finished> {
    const code = await within(this.#finished, { what: `the end of logdrive ${this.#words.join(' ')}`, timeoutMs });
    // The last chunk is on its way through the streams.
    await new Promise((resolve) => setImmediate(resolve));
    return { code, stdout: this.stdout, stderr: this.stderr };
  }
}

export function logdrive(words: readonly string[], options: RunOptions = {}): Promise<Finished> {
  const command = new Command(words, options);
  command.process.stdin.end(options.stdin ?? '');
  return command.finished(options.timeoutMs);
}

/** For a command that must succeed. */
export async function logdriveOk(words: readonly string[], options: RunOptions = {}): Promise<Finished> {
  // On real time, the default request timeout would race the machine.
  const env = { ...(!hasDeadlines() && words.includes('-s') && { LOGDRIVE_TIMEOUT: '2m' }), ...options.env };
  const finished = await logdrive(words, { ...options, env });
  if (finished.code === 0) return finished;
  throw new Error(`logdrive ${words.join(' ')} ended with code ${finished.code}: ${finished.stderr}`);
}
