/**
 * A connection within the process, for requests that came over another protocol. One end is for a client of HTTP/1.1.
 * The other is served like a socket, and shows the addresses of the connection that the request came over.
 */
import type { ServerHttp2Stream } from 'node:http2';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';

export class LocalSocket extends Duplex {
  /** The connection on which the requests arrive. */
  readonly carrier: TLSSocket;
  /** The request within that connection. */
  readonly stream: ServerHttp2Stream;
  readonly encrypted: boolean = true;
  bytesRead = 0;
  /** Ends the sending side, and closes the socket when everything has left. */
  destroySoon: () => void = Socket.prototype.destroySoon;
  #other!: LocalSocket;
  /** The write callback of the other end, called when this end has buffer space again. */
  #onRoom: (() => void) | undefined;

  /** @returns both ends. */
  static pair(carrier: TLSSocket, stream: ServerHttp2Stream): readonly [LocalSocket, LocalSocket] {
    const [one, other] = [new LocalSocket(carrier, stream), new LocalSocket(carrier, stream)];
    one.#other = other;
    other.#other = one;
    return [one, other];
  }

  private constructor(carrier: TLSSocket, stream: ServerHttp2Stream) {
    super();
    this.carrier = carrier;
    this.stream = stream;
  }

  get remoteAddress(): string | undefined {
    return this.carrier.remoteAddress;
  }

  get remotePort(): number | undefined {
    return this.carrier.remotePort;
  }

  get localAddress(): string | undefined {
    return this.carrier.localAddress;
  }

  /** Does nothing: the time limit is enforced on the connection that the request came from. */
  setTimeout(): this {
    return this;
  }

  override _read(): void {
    const onRoom = this.#onRoom;
    this.#onRoom = undefined;
    onRoom?.();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error) => void): void {
    const other = this.#other;
    if (other.destroyed) {
      done(Object.assign(new Error('the other side has closed the connection'), { code: 'EPIPE' }));
      return;
    }
    other.bytesRead += chunk.byteLength;
    if (other.push(chunk)) done();
    else other.#onRoom = done;
  }

  override _final(done: () => void): void {
    this.#other.push(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    // What was sent before an orderly end can still be read.
    if (!this.writableFinished) this.#other.destroy();
    this._read();
    done(error);
  }
}
