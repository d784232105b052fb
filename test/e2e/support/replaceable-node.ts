/** A single node at a stable address, whose data a test can remove or roll back. */
import { cpSync, mkdtempSync, readFileSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { createBroker } from '../../../src/index.ts';
import { listedSegments } from '../../../src/tools/crash-lab/files.ts';
import { logdriveOk } from '../../support/command.ts';
import { withSparseReserve } from './sparse-reserve.ts';

type Broker = Awaited<ReturnType<typeof createBroker>>;

export class ReplaceableNode implements AsyncDisposable {
  readonly #folder = mkdtempSync(join(tmpdir(), 'logdrive-cursors-'));
  readonly #data = join(this.#folder, 'data');
  readonly #image = join(this.#folder, 'image');
  #broker!: Broker;
  #isCompacted = false;
  address = '127.0.0.1:0';
  /** It stays connected to the address. */
  client!: Client;

  /** Starts a node with the topic `orders`, which has streams unless it is compacted. */
  static async start(options: { readonly isCompacted?: boolean } = {}): Promise<ReplaceableNode> {
    const node = new ReplaceableNode();
    node.#isCompacted = options.isCompacted ?? false;
    await node.#start(node.address);
    node.address = new URL(node.#broker.url!).host;
    node.client = await connect(node.address, { discover: false });
    return node;
  }

  /** Appends to the stream `s`. */
  async append(...values: readonly string[]): Promise<void> {
    await using client = this.#broker.client();
    for (const value of values) await client.topic('orders', utf8).append({ key: 's', value });
  }

  /** Copies the data, like a snapshot of the volume. */
  saveImage(): void {
    cpSync(this.#data, this.#image, {
      recursive: true,
      filter: (path) => !/lock|sock|reserve/i.test(path.slice(this.#data.length)),
    });
  }

  /** Restarts the node with its data, the image or nothing. It appends the values before clients can reach it. */
  async restart(data: 'kept' | 'image' | 'empty', ...values: readonly string[]): Promise<void> {
    await this.#broker.stop();
    if (data !== 'kept') rmSync(this.#data, { recursive: true });
    if (data === 'image') cpSync(this.#image, this.#data, { recursive: true });
    await this.#refill(values);
  }

  /** Like restart(), after the log of `orders` has lost its end from this text on, and the loss was accepted. */
  async loseFrom(text: string, ...values: readonly string[]): Promise<void> {
    await this.#broker.stop();
    const { path } = (await listedSegments(this.#data, 1)).at(-1)!;
    truncateSync(path, readFileSync(path).indexOf(text));
    await this.#start('127.0.0.1:0');
    await logdriveOk(['cluster', 'accept-end', '--server', this.#broker.url!, '--log', '1', '--yes']);
    await this.#broker.stop();
    await this.#refill(values);
  }

  async #refill(values: readonly string[]): Promise<void> {
    await this.#start('127.0.0.1:0');
    await this.append(...values);
    await this.#broker.stop();
    await this.#start(this.address);
  }

  fetch(path: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://${this.address}/v1/${path}`, init);
  }

  async #start(listen: string): Promise<void> {
    this.#broker = await createBroker({
      dataDir: withSparseReserve(this.#data),
      listen,
      peerListen: '127.0.0.1:0',
      log: { level: 'silent' },
    });
    await this.#broker.ready();
    await using client = this.#broker.client();
    await client.admin.ensureTopic({ name: 'orders', ...(this.#isCompacted ? { compaction: {} } : { streams: true }) });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.#broker.stop();
    rmSync(this.#folder, { recursive: true });
  }
}
