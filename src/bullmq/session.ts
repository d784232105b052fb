/** Shares one client, and one store per queue, among the objects of a factory. The last one to close ends them. */
import { setMaxListeners } from 'node:events';
import type { Client } from '../client/index.ts';
import { connectionClosed } from './errors.ts';
import { flushStore, openStore, type Store } from './store.ts';
import type { Report } from './timing.ts';

export interface Connector {
  open(): Promise<Client>;
  close(client: Client): Promise<void>;
}

interface Shared {
  /** Each open object of the queue, as the function that emits its errors. */
  readonly users: Set<Report>;
  readonly closer: AbortController;
  store?: Promise<Store> | undefined;
}

export class Session {
  readonly #connector: Connector;
  readonly #queues = new Map<string, Shared>();
  #client: Promise<Client> | undefined;

  constructor(connector: Connector) {
    this.#connector = connector;
  }

  join(topic: string, user: Report): void {
    const shared = this.#queues.get(topic) ?? { users: new Set(), closer: new AbortController() };
    setMaxListeners(0, shared.closer.signal);
    shared.users.add(user);
    this.#queues.set(topic, shared);
  }

  /** After a failure, the next call tries again. */
  store(topic: string): Promise<Store> {
    const shared = this.#queues.get(topic);
    if (shared === undefined) return Promise.reject(connectionClosed());
    const report: Report = (error) => [...shared.users].at(-1)?.(error);
    shared.store ??= this.#connect()
      .then((client) => openStore(client, topic, shared.closer.signal, report))
      .catch((error) => {
        shared.store = undefined;
        throw error;
      });
    return shared.store;
  }

  async leave(topic: string, user: Report): Promise<void> {
    const shared = this.#queues.get(topic)!;
    await ifOpened(shared.store, flushStore);
    shared.users.delete(user);
    if (shared.users.size > 0) return;
    this.#queues.delete(topic);
    shared.closer.abort();
    if (this.#queues.size > 0) return;
    const client = this.#client;
    this.#client = undefined;
    await ifOpened(client, (opened) => this.#connector.close(opened));
  }

  #connect(): Promise<Client> {
    this.#client ??= this.#connector.open().catch((error) => {
      this.#client = undefined;
      throw error;
    });
    return this.#client;
  }
}

/** A failure to open has already reached the call that caused it. */
async function ifOpened<T>(opening: Promise<T> | undefined, use: (opened: T) => Promise<void>): Promise<void> {
  await opening?.then(use, () => undefined);
}
