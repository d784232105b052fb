/** Relays that can slow down the entries for one real node. Small messages, such as heartbeats, pass at once. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import type { TestClusterOptions } from './test-cluster.ts';

const SMALL_BYTES = 4_096;

export class SlowLinks implements Disposable {
  /** Undefined: the links are fast. */
  bytesPerSecond: number | undefined;
  readonly #node: string;
  readonly #servers: Server[] = [];

  constructor(node: string) {
    this.#node = node;
  }

  readonly route: NonNullable<TestClusterOptions['route']> = async (ends, port) => {
    if (!ends.includes(this.#node)) return port;
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: '127.0.0.1', port, noDelay: true });
      this.#forward(near, far);
      this.#forward(far, near);
    });
    this.#servers.push(server.listen(0, '127.0.0.1'));
    await once(server, 'listening');
    return (server.address() as AddressInfo).port;
  };

  #forward(from: Socket, to: Socket): void {
    from.on('error', () => to.destroy()).on('close', () => to.destroy());
    from.on('data', (bytes) => {
      to.write(bytes);
      if (bytes.length < SMALL_BYTES || this.bytesPerSecond === undefined) return;
      from.pause();
      setTimeout(() => from.resume(), (1_000 * bytes.length) / this.bytesPerSecond);
    });
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close();
  }
}
