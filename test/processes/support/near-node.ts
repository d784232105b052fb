/**
 * A node within the process of the test, which starts in a tenth of the time. For tests that stop nodes, but need no
 * kill and no process: what it wrote reaches the disk, and its log is not kept.
 */
import { type Config, loadConfig } from '../../../src/config/config.ts';
import { createLogger, type NodeServer, startServer } from '../../../src/server/index.ts';
import { TestNode } from './test-node.ts';

const DRAINED = { code: 0, signal: null };

export class NearNode extends TestNode {
  readonly #config: Config;
  #server: Promise<NodeServer> | undefined;

  constructor(options: ConstructorParameters<typeof TestNode>[0]) {
    super(options);
    const { id, dataDir, host = '127.0.0.1', clientPort, peerPort, peers, flags = [] } = options;
    const words = [
      ...['--node-id', id, '--data-dir', dataDir],
      ...['--listen', `${host}:${clientPort}`, '--peer-listen', `${host}:${peerPort}`, '--peers', peers],
      ...flags,
    ];
    const pairs = Array.from({ length: words.length / 2 }, (_, at) => [words[2 * at]!.slice(2), words[2 * at + 1]]);
    const given = Object.fromEntries(pairs.filter(([, value]) => value !== ''));
    this.#config = loadConfig({ flags: { ...given, bootstrap: true } }).config;
  }

  override get pid(): number | undefined {
    return this.isRunning ? process.pid : undefined;
  }

  override get isRunning(): boolean {
    return this.#server !== undefined;
  }

  override start(): void {
    if (this.isRunning) throw new Error(`${this.id} is already running`);
    this.#server = startServer(this.#config, { logger: createLogger({ level: 'silent', isPretty: false }) });
    this.#server.catch((error: Error) => {
      this.log += error.message;
      this.#server = undefined;
    });
  }

  override async kill(): Promise<void> {
    const server = await this.#server;
    this.#server = undefined;
    await server?.stop();
  }

  override async drain(): Promise<typeof DRAINED> {
    await (await this.#server)?.drain();
    await this.kill();
    return DRAINED;
  }
}
