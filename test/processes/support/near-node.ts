/**
 * A node within the process of the test, which starts in a tenth of the time. For tests that stop nodes, but need no
 * kill and no process: what it wrote reaches the disk, and its log is not kept. A start with the executable of a
 * released version does run a process.
 */
import { type Config, loadConfig } from '../../../src/config/config.ts';
import { createLogger, type NodeServer, startServer } from '../../../src/server/index.ts';
import type { NodeExit, StartOptions } from '../../../src/tools/crash-lab/node-process.ts';
import { TestNode } from './test-node.ts';

const DRAINED = { code: 0, signal: null };

/** @param words Flags, each followed by its value. */
function configOf(words: readonly string[]): Config {
  const pairs = Array.from({ length: words.length / 2 }, (_, at) => [words[2 * at]!.slice(2), words[2 * at + 1]]);
  const given = Object.fromEntries(pairs.filter(([, value]) => value !== ''));
  return loadConfig({ flags: { ...given, bootstrap: true } }).config;
}

export class NearNode extends TestNode {
  readonly #words: readonly string[];
  #server: Promise<NodeServer> | undefined;

  constructor(options: ConstructorParameters<typeof TestNode>[0]) {
    super(options);
    const { id, dataDir, host = '127.0.0.1', clientPort, peerPort, peers, flags = [] } = options;
    this.#words = [
      ...['--node-id', id, '--data-dir', dataDir],
      ...['--listen', `${host}:${clientPort}`, '--peer-listen', `${host}:${peerPort}`, '--peers', peers],
      ...flags,
    ];
  }

  override get pid(): number | undefined {
    return this.#server === undefined ? super.pid : process.pid;
  }

  override get isRunning(): boolean {
    return this.#server !== undefined || super.isRunning;
  }

  override start(options: StartOptions = {}): void {
    if (this.isRunning) throw new Error(`${this.id} is already running`);
    if (options.executable !== undefined) {
      super.start(options);
      return;
    }
    const config = configOf([...this.#words, ...(options.flags ?? [])]);
    this.#server = startServer(config, { logger: createLogger({ level: 'silent', isPretty: false }) });
    this.#server.catch((error: Error) => {
      this.log += error.message;
      this.#server = undefined;
    });
  }

  override async kill(): Promise<void> {
    const server = await this.#server;
    this.#server = undefined;
    await (server === undefined ? super.kill() : server.stop());
  }

  override async drain(timeoutMs?: number): Promise<NodeExit> {
    if (this.#server === undefined) return super.drain(timeoutMs);
    await (await this.#server).drain();
    await this.kill();
    return DRAINED;
  }
}
