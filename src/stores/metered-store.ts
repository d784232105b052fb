/**
 * The store as all parts of a node use it. It counts requests and bytes, and limits the calls that run at once.
 *
 * A call holds its turn only while the store works on it, and never between the calls of a writer or the rows of a
 * list. So no caller waits for a turn while it holds one. Closing fails all calls at once, even those that hang.
 */

import type { Metrics } from '../base/metrics.ts';
import { Semaphore } from '../base/semaphore.ts';
import { type ObjectWriter, type PartialObject, type Store, type StoredObject, StoreError } from '../base/store.ts';

export class MeteredStore implements Store {
  readonly location: string;
  readonly #store: Store;
  readonly #metrics: Pick<Metrics, 'add'>;
  readonly #turns: Semaphore;
  /** The functions that fail the calls in flight. */
  readonly #inFlight = new Set<(error: Error) => void>();
  #isClosed = false;

  constructor(store: Store, metrics: Pick<Metrics, 'add'>, callsMax: number) {
    this.location = store.location;
    this.#store = store;
    this.#metrics = metrics;
    this.#turns = new Semaphore(callsMax);
  }

  async create(name: string): Promise<ObjectWriter> {
    this.#count('write');
    const writer = await this.#call(async () => {
      const created = await this.#store.create(name);
      if (this.#isClosed) await created.abort();
      return created;
    });
    return {
      write: async (bytes) => {
        await this.#call(() => writer.write(bytes));
        this.#metrics.add('logdrive_archive_bytes_total', bytes.length, { direction: 'written' });
      },
      commit: () => this.#call(() => writer.commit()),
      // It also runs after close(), because it releases the writer's file.
      abort: () => this.#untilClosed(this.#turns.run(() => writer.abort())),
    };
  }

  async read(name: string, position: number, bytes: number): Promise<Buffer> {
    this.#count('read');
    const range = await this.#call(() => this.#store.read(name, position, bytes));
    this.#metrics.add('logdrive_archive_bytes_total', range.length, { direction: 'read' });
    return range;
  }

  list(after?: string, prefix?: string): AsyncIterable<StoredObject> {
    return this.#rowsOf(this.#store.list(after, prefix));
  }

  async *listPartial(): AsyncGenerator<PartialObject> {
    for await (const partial of this.#rowsOf(this.#store.listPartial())) {
      yield { name: partial.name, remove: () => this.#remove(() => partial.remove()) };
    }
  }

  remove(name: string): Promise<void> {
    return this.#remove(() => this.#store.remove(name));
  }

  close(): Promise<void> {
    this.#isClosed = true;
    for (const fail of this.#inFlight) fail(this.#closedError());
    return this.#store.close();
  }

  #remove(action: () => Promise<void>): Promise<void> {
    this.#count('remove');
    return this.#call(action);
  }

  /** No store holds anything between two rows, so a list that its reader leaves needs no cleanup. */
  async *#rowsOf<T>(list: AsyncIterable<T>): AsyncGenerator<T> {
    this.#count('list');
    const rows = list[Symbol.asyncIterator]();
    for (;;) {
      const row = await this.#call(() => rows.next());
      if (row.done === true) return;
      yield row.value;
    }
  }

  #call<T>(action: () => Promise<T>): Promise<T> {
    return this.#untilClosed(this.#turns.run(() => (this.#isClosed ? Promise.reject(this.#closedError()) : action())));
  }

  #untilClosed<T>(call: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#inFlight.add(reject);
      void call.then(resolve, reject).finally(() => this.#inFlight.delete(reject));
      if (this.#isClosed) reject(this.#closedError());
    });
  }

  #count(kind: 'write' | 'read' | 'list' | 'remove'): void {
    this.#metrics.add('logdrive_archive_requests_total', 1, { kind });
  }

  #closedError(): StoreError {
    return new StoreError('unavailable', `${this.location} was closed, because the node stops`);
  }
}
