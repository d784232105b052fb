/**
 * A TCP relay to another port of this machine, which can discard or delay data. Each node connects to each other node
 * through a separate relay, so that every direction between two nodes can be interrupted.
 *
 * Discarded bytes are counted as evidence that the fault had an effect. A connection that has lost bytes cannot
 * continue, so heal() closes it, and the nodes connect again.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

/** 'there': from the node that opened the connection to the other one; 'back': the opposite direction. */
export type Direction = 'there' | 'back';

interface Pair {
  readonly near: Socket;
  readonly far: Socket;
}

export class Relay {
  readonly port: number;
  readonly #server: Server;
  readonly #pairs = new Set<Pair>();
  readonly #cut = new Set<Direction>();
  #delayMs = 0;
  #lostBytes = 0;
  #resets = 0;

  private constructor(server: Server, targetPort: number) {
    this.#server = server;
    this.port = (server.address() as AddressInfo).port;
    server.on('connection', (near: Socket) => this.#forward(near, targetPort));
  }

  static async open(targetPort: number): Promise<Relay> {
    const server = createServer({ noDelay: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    return new Relay(server, targetPort);
  }

  /** Number of discarded bytes. */
  get lostBytes(): number {
    return this.#lostBytes;
  }

  /** Number of connections that were reset. */
  get resets(): number {
    return this.#resets;
  }

  /** Discards all data in this direction. The connections stay open, as in a network failure. */
  cut(direction: Direction): void {
    this.#cut.add(direction);
  }

  /** Delays all data by `ms`. 0: no delay. */
  delay(ms: number): void {
    this.#delayMs = ms;
  }

  /** Resets all connections, possibly in the middle of a frame. */
  reset(): void {
    for (const { near, far } of this.#pairs) {
      this.#resets++;
      near.resetAndDestroy();
      far.resetAndDestroy();
    }
  }

  heal(): void {
    this.#delayMs = 0;
    if (this.#cut.size === 0) return;
    this.#cut.clear();
    this.reset();
  }

  async close(): Promise<void> {
    for (const { near, far } of this.#pairs) {
      near.destroy();
      far.destroy();
    }
    this.#server.close();
    await once(this.#server, 'close');
  }

  #forward(near: Socket, targetPort: number): void {
    const far = connect({ host: '127.0.0.1', port: targetPort, noDelay: true });
    const pair: Pair = { near, far };
    this.#pairs.add(pair);
    const end = (): void => {
      this.#pairs.delete(pair);
      near.destroy();
      far.destroy();
    };
    for (const socket of [near, far]) socket.on('error', end).on('close', end);
    near.on('data', (chunk: Buffer) => this.#pass('there', chunk, near, far));
    far.on('data', (chunk: Buffer) => this.#pass('back', chunk, far, near));
  }

  #pass(direction: Direction, chunk: Buffer, from: Socket, to: Socket): void {
    if (this.#cut.has(direction)) {
      this.#lostBytes += chunk.length;
      return;
    }
    const write = (): void => {
      if (to.destroyed || to.write(chunk) || from.isPaused()) return;
      from.pause();
      to.once('drain', () => from.resume());
    };
    if (this.#delayMs === 0) write();
    else setTimeout(write, this.#delayMs);
  }
}
