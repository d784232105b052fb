/**
 * Runs `logdrive serve` in a process that can be killed, paused, drained and restarted. It is started with
 * --supervised, so that it exits when this process does.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir, readFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually, within } from './eventually.ts';

const OVERLOAD_RETRIES_MAX = 20;
const OVERLOAD_PAUSE_MS = 500;

export interface NodeProcessOptions {
  /** Path of logdrive.cjs. */
  readonly executable: string;
  readonly id: string;
  readonly dataDir: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** Value of --peers; empty for a cluster of one node. */
  readonly peers: string;
  readonly flags?: readonly string[];
  /** Address to listen on. Default: 127.0.0.1. */
  readonly host?: string;
  /** Command that executes the node in the same process, such as nsenter. */
  readonly launcher?: readonly string[];
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>>;
}

export interface NodeExit {
  readonly code: number | null;
  readonly signal: string | null;
}

export interface StartOptions {
  /** A port to use instead of the configured one. */
  readonly clientPort?: number;
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** logdrive.cjs of another version. */
  readonly executable?: string;
}

export class NodeProcess {
  readonly id: string;
  readonly dataDir: string;
  readonly host: string;
  /** The configured port. */
  readonly clientPort: number;
  readonly peerPort: number;
  readonly #options: NodeProcessOptions;
  #process: ChildProcess | undefined;
  #exit: Promise<NodeExit> = Promise.resolve({ code: 0, signal: null });
  #readyReport: Promise<void> = Promise.resolve();
  #currentPort: number;
  /** All output of the node, including earlier processes. */
  log = '';

  constructor(options: NodeProcessOptions) {
    this.#options = options;
    this.id = options.id;
    this.dataDir = options.dataDir;
    this.host = options.host ?? '127.0.0.1';
    this.clientPort = options.clientPort;
    this.peerPort = options.peerPort;
    this.#currentPort = options.clientPort;
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  get isRunning(): boolean {
    return this.#process !== undefined;
  }

  /** host:port for -s. */
  get address(): string {
    return `${this.host}:${this.#currentPort}`;
  }

  start(options: StartOptions = {}): void {
    if (this.#process !== undefined) throw new Error(`${this.id} is already running`);
    this.#currentPort = options.clientPort ?? this.clientPort;
    const { id, dataDir, peerPort, peers, flags = [], launcher = [] } = this.#options;
    const { executable = this.#options.executable } = options;
    const [command, ...args] = [
      ...[...launcher, process.execPath, executable, 'serve', '--supervised', '--node-id', id, '--data-dir', dataDir],
      ...['--listen', this.address, '--peer-listen', `${this.host}:${peerPort}`],
      ...(peers === '' ? [] : ['--peers', peers]),
      ...['--bootstrap', ...flags, ...(options.flags ?? [])],
    ];
    const child = spawn(command!, args, {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      cwd: '/',
      env: { ...process.env, ...this.#options.env, ...options.env },
    });
    this.#process = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
      });
    }
    this.#readyReport = new Promise((resolve) => {
      child.on('message', (message: { readonly kind: string }) => {
        if (message.kind === 'ready') resolve();
      });
    });
    this.#exit = once(child, 'close').then(([code, signal]) => {
      this.#process = undefined;
      return { code, signal };
    });
  }

  /** Sends SIGKILL and waits for the end of the process. */
  async kill(): Promise<void> {
    this.#process?.kill('SIGKILL');
    await this.#exit;
  }

  /** Sends SIGTERM and waits for the end of the process. */
  async drain(timeoutMs = 30_000): Promise<NodeExit> {
    this.#process?.kill('SIGTERM');
    return this.exited(timeoutMs);
  }

  /** Waits for the end of the process. */
  async exited(timeoutMs = 15_000): Promise<NodeExit> {
    return within(this.#exit, { what: `the end of ${this.id}; its log: ${this.log.slice(-2_000)}`, timeoutMs });
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.kill(signal);
  }

  pause(): void {
    this.#process?.kill('SIGSTOP');
  }

  /** Sends SIGSTOP and waits until no thread of the process is running. */
  async freeze(): Promise<void> {
    const { pid } = this;
    if (pid === undefined) return;
    this.pause();
    const tasks = `/proc/${pid}/task`;
    await eventually(
      async () => {
        const states = await Promise.all(
          (await readdir(tasks)).map(async (task) => readFile(`${tasks}/${task}/stat`, 'utf8')),
        );
        // The state follows the name, which ends with the last parenthesis. A thread in uninterruptible sleep (D) stops
        // after its system call.
        return states.every((stat) => /^\) [TtDZ]/.test(stat.slice(stat.lastIndexOf(')'))));
      },
      { what: `${this.id} to stop`, pollMs: 1 },
    );
  }

  resume(): void {
    this.#process?.kill('SIGCONT');
  }

  /** Waits until /readyz succeeds: the node and a majority of the cluster are running. */
  async ready(timeoutMs = 20_000): Promise<void> {
    const what = `${this.id} to be ready`;
    try {
      await eventually(
        async () => {
          if (!this.isRunning) throw new Error('it has ended');
          return (await fetch(`http://${this.address}/readyz`)).status === 200;
        },
        { what, timeoutMs },
      );
    } catch (error) {
      throw new Error(`${(error as Error).message}; its log: ${this.log.slice(-4_000)}`, { cause: error });
    }
  }

  /** Waits until the node reports that it is ready. Needs no connection, so that it also works if its port has TLS. */
  async reportsReady(timeoutMs = 20_000): Promise<void> {
    const ended = this.#exit.then(() => {
      throw new Error(`${this.id} has ended; its log: ${this.log.slice(-4_000)}`);
    });
    await within(Promise.race([this.#readyReport, ended]), {
      what: `${this.id} to report that it is ready`,
      timeoutMs,
    });
  }

  /** Sends a GET request to this node. */
  async get(path: string): Promise<unknown> {
    let response = await fetch(`http://${this.address}${path}`);
    // On a busy machine a node sheds reads for a few seconds. That must not restart the reading of a whole replica.
    for (let retries = 0; response.status === 429 && retries < OVERLOAD_RETRIES_MAX; retries++) {
      await response.body?.cancel();
      await delay(OVERLOAD_PAUSE_MS);
      response = await fetch(`http://${this.address}${path}`);
    }
    if (!response.ok) throw new Error(`${this.id}: GET ${path} returned ${response.status}: ${await response.text()}`);
    return response.json();
  }

  /** Whether one check of /readyz passes. */
  async passes(check: string): Promise<boolean> {
    const { ok, status } = await fetch(`http://${this.address}/readyz/${check}`, { method: 'HEAD' });
    if (!ok && status !== 503) throw new Error(`${this.id}: /readyz/${check} returned ${status}`);
    return ok;
  }

  /** True if a process accepts connections on the configured client port. */
  async isUsualPortOpen(): Promise<boolean> {
    const socket = createConnection({ host: this.host, port: this.clientPort });
    try {
      await once(socket, 'connect');
      return true;
    } catch {
      return false;
    } finally {
      socket.destroy();
    }
  }

  path(...names: readonly string[]): string {
    return join(this.dataDir, ...names);
  }
}
