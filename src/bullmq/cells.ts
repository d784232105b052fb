/** The small values that the processes of a queue share. A cell is the last record of a stream in TOPIC.state. */

import type { Client, Folded, ListedStream, Stream } from '../client/index.ts';
import { plainJson } from './codec.ts';
import { unless } from './errors.ts';
import { Turns } from './turns.ts';

export interface Cell<T> {
  readonly name: string;
  readonly value: T | undefined;
  readonly etag: string;
  readonly records: number;
}

const LOCKS = 'lock/';
const LOCK_MS = 15_000;
const RECORDS_MAX = 16;
/** Cells have no delayed records. Unlike stream.delete(), this marker needs no search for them in `.later`. */
const DELETE_MARKER = { 'logdrive.stream': 'delete', 'nothing-waits': '' };

export class Cells {
  readonly #client: Client;
  readonly #topic: string;
  readonly #turns = new Turns();

  constructor(client: Client, topic: string) {
    this.#client = client;
    this.#topic = topic;
  }

  async read<T>(name: string): Promise<Cell<T>> {
    for (;;) {
      // The value stays outside the state, which a fold would copy.
      let value: T | undefined;
      const count = (records: number, next: T): number => {
        value = next;
        return records + 1;
      };
      const fold = (): Promise<Folded<number>> => this.#stream<T>(name).fold(count, 0, { complete: false });
      const read = await unless(this.#turns.bounded(fold), 'TRIMMED');
      if (read !== undefined) return { name, value, etag: read.etag, records: read.state };
    }
  }

  async get<T>(name: string): Promise<T | undefined> {
    return (await this.read<T>(name)).value;
  }

  /** Replaces the value, or with undefined deletes it. @returns false if the cell has changed since it was read. */
  async swap<T>({ name, etag: ifVersion, records }: Cell<T>, value: T | undefined): Promise<boolean> {
    const raw = this.#client.topic(this.#topic).stream(name);
    const appending =
      value === undefined
        ? raw.append(new Uint8Array(0), { ifVersion, headers: DELETE_MARKER })
        : this.#stream(name).append(value, { ifVersion });
    const ack = await unless(appending, 'VERSION_CONFLICT');
    if (value !== undefined && ack?.offset !== undefined && records >= RECORDS_MAX) {
      await unless(raw.trim(ack.offset), 'NOT_FOUND');
    }
    return ack !== undefined;
  }

  /** Applies `change` atomically, calling it again after a conflict. @returns the new value. */
  update<T>(name: string, change: (value: T | undefined) => T | undefined): Promise<T | undefined> {
    return this.#turns.run(name, async () => {
      for (;;) {
        const cell = await this.read<T>(name);
        const value = change(cell.value);
        if (JSON.stringify(value) === JSON.stringify(cell.value) || (await this.swap(cell, value))) return value;
      }
    });
  }

  /** Runs `work` unless another process does so under this name. The lock of a dead process expires. */
  async tryLocked(name: string, work: () => Promise<void>): Promise<boolean> {
    const cell = await this.read<number>(LOCKS + name);
    const sinceMs = Date.now();
    const isTaken = cell.value !== undefined && Math.abs(sinceMs - cell.value) < LOCK_MS;
    if (isTaken || !(await this.swap(cell, sinceMs))) return false;
    try {
      await work();
      return true;
    } finally {
      await this.update(cell.name, (value) => (value === sinceMs ? undefined : value));
    }
  }

  /** Moves a value to the end of the log, because retention frees only what precedes the oldest live record. */
  async rewrite(cell: Cell<unknown>): Promise<void> {
    await this.swap({ ...cell, records: RECORDS_MAX }, cell.value);
  }

  async *list(prefix = ''): AsyncGenerator<ListedStream> {
    const streams = this.#client.admin.listStreams(this.#topic, { partial: false });
    for await (const one of streams) if (one.stream.startsWith(prefix)) yield one;
  }

  #stream<T>(name: string): Stream<T> {
    return this.#client.topic(this.#topic, plainJson<T>()).stream(name);
  }
}
