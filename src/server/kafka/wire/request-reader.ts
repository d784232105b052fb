/** Cuts a byte stream into requests, each preceded by its size. It allocates only for the bytes that have arrived. */
import { LogError } from '../../../protocol/index.ts';
import { GatheredBytes } from '../../socket/gathered-bytes.ts';
import { REQUEST_BYTES_MAX } from './buffers.ts';
import { Envelope } from './envelope.ts';

export const SIZE_BYTES = 4;
const TLS_HANDSHAKE = 0x16;
/** The first bytes of versions 1 and 2 of the PROXY protocol. */
const PROXY_HEADERS = ['PROX', '\r\n\r\n'];
/** Enough for a request's header and the name of its first topic. */
const HEAD_BYTES = 2_048;

export class RequestReader {
  readonly #part = new GatheredBytes();
  #size: number | undefined;

  /** The size of the request that is arriving, or undefined until that is known. */
  get size(): number | undefined {
    return this.#size;
  }

  get partialBytes(): number {
    return this.#part.byteLength;
  }

  /** The first topic of the Produce request that is arriving. Undefined for other requests. */
  firstTopic(): string | undefined {
    try {
      return new Envelope(this.#part.peek(HEAD_BYTES)).readFirstTopic();
    } catch (error) {
      // The header may only be long. An invalid request is refused once it is complete.
      if (LogError.is(error)) return undefined;
      throw error;
    }
  }

  /** Yields the requests that the chunk completes. @throws LogError INVALID, TOO_LARGE */
  *read(chunk: Buffer): Generator<Buffer> {
    for (let at = 0; at < chunk.length;) {
      const wanted = this.#size ?? SIZE_BYTES;
      let bytes = chunk.subarray(at, at + wanted - this.partialBytes);
      at += bytes.length;
      if (bytes.length < wanted) {
        this.#part.push(bytes);
        if (this.partialBytes < wanted) return;
        bytes = this.#part.take();
      }
      this.#size = this.#size === undefined ? sizeIn(bytes) : undefined;
      if (this.#size === undefined) yield bytes;
    }
  }
}

function sizeIn(bytes: Buffer): number {
  const size = bytes.readInt32BE();
  if (size > 0 && size <= REQUEST_BYTES_MAX) return size;
  if (bytes[0] === TLS_HANDSHAKE) throw new LogError('INVALID', 'The client uses TLS, but this node has no tls.dir.');
  const text = bytes.toString('latin1');
  if (PROXY_HEADERS.includes(text)) {
    throw new LogError('INVALID', 'The connection begins with a PROXY header: turn that protocol off in the proxy.');
  }
  if (/^[A-Z]{3}[A-Z ]$/.test(text)) {
    throw new LogError('INVALID', "The client uses HTTP, but this port is for Kafka's protocol.");
  }
  throw new LogError('TOO_LARGE', `A request has 1 to ${REQUEST_BYTES_MAX} bytes, not ${size}.`);
}
