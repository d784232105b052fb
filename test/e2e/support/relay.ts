/** A TCP relay to one port, which can break its connections or slow them down. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { Transform } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

const SLICE_MS = 20;

/** Passes bytes on in small slices, at a fixed rate. */
function throttle(bytesPerMs: number): Transform {
  return new Transform({
    async transform(chunk: Buffer, _, done) {
      for (let at = 0; at < chunk.length; at += SLICE_MS * bytesPerMs) {
        const slice = chunk.subarray(at, at + SLICE_MS * bytesPerMs);
        await sleep(slice.length / bytesPerMs);
        this.push(slice);
      }
      done();
    },
  });
}

export class Relay {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  /** Number of connections accepted. */
  taken = 0;

  private constructor(targetPort: number, bytesPerMs: number | undefined) {
    this.#server = createServer((near) => {
      this.taken++;
      const far = connect({ host: '127.0.0.1', port: targetPort });
      for (const [socket, other] of [
        [near, far],
        [far, near],
      ] as const) {
        this.#sockets.add(socket);
        socket.on('error', () => other.destroy());
        socket.on('close', () => {
          this.#sockets.delete(socket);
          other.destroy();
        });
      }
      near.pipe(far);
      (bytesPerMs === undefined ? far : far.pipe(throttle(bytesPerMs))).pipe(near);
    });
  }

  /**
   * @param bytesPerMs The rate toward the client. Default: no limit.
   * @param port The relay's own port. Default: a free one.
   */
  static async open(targetPort: number, bytesPerMs?: number, port = 0): Promise<Relay> {
    const relay = new Relay(targetPort, bytesPerMs);
    relay.#server.listen(port, '127.0.0.1');
    await once(relay.#server, 'listening');
    return relay;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Breaks all connections, also in the middle of a message. New ones are accepted. */
  cut(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy();
  }

  async close(): Promise<void> {
    this.cut();
    this.#server.close();
    await once(this.#server, 'close');
  }
}
