/** What a recipe of the manual promises, and what the process that follows it can use. */
import type { Client, Topic, TopicSpec } from '../../../src/client/index.ts';

/** The ids rise in the order of the input. */
export interface Order {
  readonly id: number;
  readonly total: number;
}

export interface NewOrder {
  readonly key?: string;
  readonly value: Order;
}

export interface Variant {
  readonly keys: 'with keys' | 'without keys';
  /** When partitions are added: before the recipe starts, while it runs, or during its interruption. */
  readonly growth: 'never' | 'before' | 'running' | 'interrupted';
}

/** One process of an application. */
export interface App {
  readonly client: Client;
  readonly orders: Topic<Order, string>;
  /** The HTTP addresses of all nodes. */
  readonly nodes: readonly string[];
  /** Aborts when the process crashes, or the test ends. */
  readonly signal: AbortSignal;
  /** Survives crashes, and is shared by all processes. */
  readonly disk: Map<string, unknown>;
  /** The orders that a writer appends, from the first one. They come in bursts. */
  input(): AsyncIterable<readonly NewOrder[]>;
  /** Takes the time that work on these orders needs. Older orders take longer. Never ends in a crashed process. */
  work(orders: readonly Order[]): Promise<void>;
  /** Records the effect of a reader. */
  store(orders: readonly Order[]): void;
  /** Works and stores. A crash can come before or after the effect. */
  handle(orders: readonly Order[]): Promise<void>;
  /** Tells the test that a reader which skips the older orders has started. */
  onStarted(): void;
}

export interface Recipe {
  /** The page of the manual, and the recipe on it. */
  readonly name: string;
  /**
   * A reader's result is what it stores. A writer's result is the topic `orders`, and a copier's result is the topic
   * `invoices`. Readers and copiers are started again when they end.
   */
  readonly role: 'reader' | 'writer' | 'copier';
  readonly delivery: 'once' | 'at least once';
  /** The orders of each key, or of each partition, arrive in the order of the input. */
  readonly order: readonly ('key' | 'partition')[];
  /** The worst interruption: a crash of the process comes with a failover, and an outage stops two nodes. */
  readonly survives: 'nothing' | 'failover' | 'crash' | 'outage';
  /** Default: 1. */
  readonly processes?: number;
  /** The recipe reads only the orders that follow `onStarted()`. */
  readonly skipsOlder?: boolean;
  /** The error with which the recipe must end if it starts again after a growth. */
  readonly refusal?: string;
  readonly topics?: Partial<Record<'orders' | 'invoices', Omit<TopicSpec, 'name'>>>;
  /** Default: all variants. */
  appliesTo?(variant: Variant): boolean;
  /** Finds the order of a record in the resulting topic. Default: its value is the order. */
  idOf?(value: never): number;
  run(app: App): Promise<unknown>;
}
