/** The client's end of a connection in Kafka's protocol, over any transport. It neither retries nor interprets. */
import { Input, Output } from '../../../../src/server/kafka/wire/buffers.ts';
import { codecOf, scalarOf } from '../../../../src/server/kafka/wire/codec.ts';
import { APIS, type Requests } from '../../../../src/server/kafka/wire/messages.ts';
import { RequestReader } from '../../../../src/server/kafka/wire/request-reader.ts';

export type ApiName = keyof Requests;
// biome-ignore lint/suspicious/noExplicitAny: tests read any field of any message.
export type Message = any;

export class Disconnected extends Error {}

export function apiOf(name: ApiName): (typeof APIS)[number] {
  return APIS.find((api) => api.name === name)!;
}

export function int(value: number, size = 4): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeIntBE(value, 0, size);
  return bytes;
}

export function sized(bytes: Uint8Array): Buffer {
  return Buffer.concat([int(bytes.length), bytes]);
}

/** A request without its size. Missing fields get their defaults. */
export function encodeRequest(name: ApiName, body: object, version: number, id = 0): Buffer {
  const { key, flexibleFrom, request } = apiOf(name);
  const output = new Output();
  output.copy(Buffer.concat([int(key, 2), int(version, 2), int(id)]));
  scalarOf('string', false).write(output, 'test');
  if (version >= flexibleFrom) output.varint(0);
  codecOf(request, version, version >= flexibleFrom).write(output, body);
  return Buffer.concat(output.end());
}

export class Wire implements Disposable {
  readonly write: (bytes: Uint8Array) => void;
  readonly close: () => void;
  readonly closed: Promise<void>;
  isClosed = false;
  readonly #reader = new RequestReader();
  readonly #waiting: { resolve(bytes: Buffer): void; reject(error: Error): void }[] = [];
  #onClosed = (): void => undefined;
  #id = 0;

  constructor(write: Wire['write'], close: Wire['close']) {
    this.write = write;
    this.close = close;
    this.closed = new Promise((resolve) => (this.#onClosed = resolve));
  }

  onData(chunk: Buffer): void {
    if (!this.isClosed) for (const response of this.#reader.read(chunk)) this.#waiting.shift()!.resolve(response);
  }

  onClose(): void {
    this.isClosed = true;
    this.#onClosed();
    for (const { reject } of this.#waiting.splice(0)) reject(new Disconnected());
  }

  exchange(request: Uint8Array): Promise<Buffer> {
    if (this.isClosed) return Promise.reject(new Disconnected());
    this.write(sized(request));
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** @param version By default the newest one that has the names of topics. */
  async ask(name: ApiName, body: object = {}, version: number = Math.min(apiOf(name).last, 12)): Promise<Message> {
    const { flexibleFrom, response } = apiOf(name);
    const id = ++this.#id;
    const input = new Input(await this.exchange(encodeRequest(name, body, version, id)));
    if (input.int(4) !== id) throw new Error(`The response to request ${id} is out of order.`);
    if (version >= flexibleFrom && name !== 'ApiVersions') input.skipTags();
    return codecOf(response, version, version >= flexibleFrom).read(input);
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
