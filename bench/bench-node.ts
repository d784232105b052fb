/**
 * A node under test: the built `logdrive serve` in a separate process. With --supervised it exits when the bench does.
 * Node.js and the allocator keep their defaults, so that the figures are those of a deployed node.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { repositoryRoot } from './machine.ts';
import { type ProcessSample, peakBytesOf, sampleProcess } from './process-use.ts';
import { type Scrape, scrape } from './scrape.ts';

const LOG_CHARS_KEPT = 4_000;
const DRAIN_MS_MAX = 20_000;

export interface BenchNodeOptions {
  readonly id: string;
  readonly dataDir: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** Value of --peers; empty for a cluster of one node. */
  readonly peers: string;
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>> | undefined;
  readonly profileDir?: string | undefined;
}

/** Path of the built command line. @throws if it does not exist. */
export function builtEntry(): string {
  const entry = join(repositoryRoot(), 'dist/bin/logdrive.cjs');
  if (!existsSync(entry)) throw new Error(`${entry} does not exist: run npm run build`);
  return entry;
}

export class BenchNode {
  readonly id: string;
  /** host:port for clients. */
  readonly address: string;
  readonly #options: BenchNodeOptions;
  #child: ChildProcess | undefined;
  #ended: Promise<void> = Promise.resolve();
  /** Resolves when the node has reported over its IPC channel that it is ready. */
  #saidReady: Promise<void> = Promise.resolve();
  #lives = 0;
  #peakBytes: number | undefined;
  /** True during the cleanup: the node must not be started again. */
  #isOver = false;
  /** Last part of the output, for error messages. */
  #log = '';

  constructor(options: BenchNodeOptions) {
    this.#options = options;
    this.id = options.id;
    this.address = `127.0.0.1:${options.clientPort}`;
  }

  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error(`${this.id} is not running`);
    return pid;
  }

  start(): void {
    if (this.#isOver) throw new Error(`cannot start ${this.id}: the bench is cleaning up`);
    const { id, dataDir, peerPort, peers, flags = [], profileDir } = this.#options;
    this.#lives++;
    const profileFlags =
      profileDir === undefined
        ? []
        : ['--cpu-prof', `--cpu-prof-dir=${profileDir}`, `--cpu-prof-name=${id}-${this.#lives}.cpuprofile`];
    const args = [
      ...[...profileFlags, builtEntry(), 'serve', '--supervised', '--node-id', id, '--data-dir', dataDir],
      ...['--listen', this.address, '--peer-listen', `127.0.0.1:${peerPort}`],
      ...(peers === '' ? [] : ['--peers', peers]),
      // The first scrub would begin after a minute, and slow whichever measurement runs then.
      ...['--scrub-period-ms', '0'],
      ...['--bootstrap', '--log-level', 'warn', '--log-pretty', 'no', ...flags],
    ];
    const child = spawn(process.execPath, args, {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      // The node has its own process group, so that Ctrl-C only reaches the bench, which then stops the node.
      detached: true,
      env: { ...process.env, ...this.#options.env },
    });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.#log = (this.#log + chunk.toString()).slice(-LOG_CHARS_KEPT);
      });
    }
    // Readiness is not checked over HTTP, because another process could use the port.
    this.#saidReady = new Promise((resolve) => {
      child.on('message', (message: { readonly kind: string }) => {
        if (message.kind === 'ready') resolve();
      });
    });
    this.#ended = new Promise((resolve) => {
      child.on('close', (code, signal) => {
        this.#child = undefined;
        this.#log += `\n(${id} ended with ${signal ?? `code ${code}`})`;
        resolve();
      });
      child.on('error', (error) => {
        this.#log += `\n${error.message}`;
      });
    });
  }

  /** Waits until the node is ready. @throws with its output if it ends or takes too long. */
  async ready(timeoutMs = 20_000): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<string>((resolve) => {
      timer = setTimeout(() => resolve(`it was not ready within ${timeoutMs} ms`), timeoutMs);
    });
    const ended = this.#ended.then(() => 'it ended');
    const trouble = await Promise.race([this.#saidReady, late, ended]);
    clearTimeout(timer);
    if (trouble === undefined) return;
    throw new Error(`${this.id} could not be started on ${this.address}: ${trouble}. It wrote: ${this.#log.trim()}`);
  }

  /** The peak resident memory over all starts of this node. Undefined on a system that does not report it. */
  peakBytes(): number | undefined {
    this.#notePeak();
    return this.#peakBytes;
  }

  #notePeak(): void {
    const bytes = this.#child?.pid === undefined ? undefined : peakBytesOf(this.#child.pid);
    if (bytes !== undefined) this.#peakBytes = Math.max(bytes, this.#peakBytes ?? 0);
  }

  async kill(): Promise<void> {
    this.#notePeak();
    this.#child?.kill('SIGKILL');
    await this.#ended;
  }

  /** Stops the node permanently, also if a scenario wants to restart it at this moment. */
  async end(): Promise<void> {
    this.#isOver = true;
    // Only a process that exits normally writes its profile.
    await (this.#options.profileDir === undefined ? this.kill() : this.#stop());
  }

  /** Sends SIGTERM, and SIGKILL if the drain takes too long. */
  async #stop(): Promise<void> {
    this.#notePeak();
    this.#child?.kill('SIGTERM');
    const timer = setTimeout(() => this.#child?.kill('SIGKILL'), DRAIN_MS_MAX);
    await this.#ended;
    clearTimeout(timer);
  }

  sample(): Promise<ProcessSample> {
    return sampleProcess(this.pid);
  }

  scrape(): Promise<Scrape> {
    return scrape(this.address);
  }

  /** Sends a GET request to this node. */
  async get(path: string): Promise<unknown> {
    const answer = await fetch(`http://${this.address}${path}`);
    if (!answer.ok) throw new Error(`${this.id} answered ${path} with ${answer.status}: ${await answer.text()}`);
    return answer.json();
  }
}
