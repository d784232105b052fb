/**
 * Runs an external program, such as the server of another system, in its own process group. The group is killed at the
 * end. Its last output is kept for error messages. The cleanup is registered before the start, so that an interruption
 * leaves no process behind.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from './cleanup.ts';
import { type ProcessSample, sampleGroup } from './process-use.ts';

const LOG_CHARS_KEPT = 4_000;
const POLL_MS = 20;

export interface ProcessGroupOptions {
  /** Name for messages, such as 'nats 2'. */
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
  readonly cwd: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The id of the user and group that run the program. Only root can set it. */
  readonly user?: number;
  /** Default: SIGKILL. */
  readonly killSignal?: NodeJS.Signals;
}

export class ProcessGroup {
  readonly name: string;
  readonly #options: ProcessGroupOptions;
  #child: ChildProcess | undefined;
  #closed: Promise<void> = Promise.resolve();
  #log = '';
  #exitCode: number | null = null;
  /** Error if the program could not be started. */
  #failure: Error | undefined;
  /** True during the cleanup: the program must not be started again. */
  #isOver = false;

  constructor(cleanup: Cleanup, options: ProcessGroupOptions) {
    this.name = options.name;
    this.#options = options;
    cleanup.defer(options.name, async () => {
      this.#isOver = true;
      await this.kill();
    });
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Samples the resources of all processes in the group. */
  sample(): Promise<ProcessSample> {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error(`${this.name} is not running`);
    return sampleGroup(pid);
  }

  /** Last part of the output. */
  get log(): string {
    return this.#log.trim();
  }

  start(): void {
    if (this.#isOver) throw new Error(`cannot start ${this.name}: the bench is cleaning up`);
    const { program, args, cwd, env, user } = this.#options;
    const child = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'pipe'],
      cwd,
      env: { ...process.env, ...env },
      ...(user !== undefined && { uid: user, gid: user }),
      // The program has its own process group, so that Ctrl-C does not reach it, and its child processes can be killed
      // with it.
      detached: true,
    });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.#log = (this.#log + chunk.toString()).slice(-LOG_CHARS_KEPT);
      });
    }
    this.#closed = new Promise((resolve) => {
      const end = (code: number | null, how: string): void => {
        this.#log += `\n(${this.name} ended: ${how})`;
        this.#child = undefined;
        this.#exitCode = code;
        resolve();
      };
      // 'close' is emitted when all processes of the group have closed their pipes.
      child.on('close', (code, signal) => end(code, signal ?? `code ${code}`));
      child.on('error', (error) => {
        this.#failure = error;
        end(null, error.message);
      });
    });
  }

  /** Waits until `isReady` returns true. @throws with the output if the program ends or takes too long. */
  async ready(isReady: () => Promise<boolean>, timeoutMs = 60_000): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    for (;;) {
      if (this.#child === undefined) throw new Error(`${this.name} ended before it was ready. Output: ${this.log}`);
      if (await isReady().catch(() => false)) return;
      if (performance.now() > deadlineMs) {
        throw new Error(`${this.name} was not ready within ${timeoutMs} ms. Output: ${this.log}`);
      }
      await delay(POLL_MS);
    }
  }

  /** Runs a program until it ends. @returns its output. @throws if it fails or takes too long. */
  async output(timeoutMs = 60_000): Promise<string> {
    this.start();
    const timer = setTimeout(() => void this.kill(), timeoutMs);
    await this.#closed;
    clearTimeout(timer);
    if (this.#exitCode !== 0) throw new Error(`${this.name} failed. Output: ${this.log}`, { cause: this.#failure });
    return this.log;
  }

  /** Kills the process group and waits for its end. */
  async kill(): Promise<void> {
    const pid = this.#child?.pid;
    if (pid === undefined) return;
    try {
      process.kill(-pid, this.#options.killSignal ?? 'SIGKILL');
    } catch (error) {
      // The process has already ended.
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
    await this.#closed;
  }
}

/** True if a process accepts connections on the port. */
export async function listens(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
