/** What the application of the scenario `event-store` needs from an event store: shopping carts that gain items. */
import type { PostgresClient, PostgresPool } from '../../src/client/projection/databases.ts';

export interface ItemAdded {
  readonly type: 'ItemAdded';
  readonly data: { readonly product: string; readonly quantity: number; readonly price: number; readonly note: string };
}

/** Each area is a topic of logdrive, and a database of PostgreSQL. A projection reads all events of one area. */
export const AREAS = ['carts', 'rebuilt', 'live'] as const;
export type Area = (typeof AREAS)[number];

// The types of the package `pg` that are used here.
interface Queries {
  query(sql: string, values?: unknown[]): Promise<{ rows: readonly Record<string, unknown>[]; command: string }>;
}
export type SqlPool = Queries & PostgresPool<Queries & Omit<PostgresClient, 'query'>>;

export interface Projecting {
  /** Runs a command on a new stream, and resolves with true if its row is then known to exist. */
  command(stream: string): Promise<boolean>;
  stop(): Promise<void>;
}

export interface EventStore {
  /** Appends one event for each name, each by itself. */
  fill(area: Area, streams: readonly string[]): Promise<void>;
  /** Folds a cart, and returns its number of items. */
  load(stream: string): Promise<number>;
  /** Folds a cart and appends an event at its version. @returns the number of items before. */
  command(stream: string): Promise<number>;
  /**
   * Starts to count the items of each cart in an existing table.
   * @param isInline The row commits with its event, if the store can do that.
   */
  project(area: Area, table: string, isInline: boolean): Promise<Projecting>;
}

export function itemAdded(number: number): ItemAdded {
  const data = { product: `product-${number % 97}`, quantity: 1, price: 1_250, note: 'x'.repeat(60) };
  return { type: 'ItemAdded', data };
}

export function countItems(count: number, { data }: ItemAdded): number {
  return count + data.quantity;
}

/** @param values The placeholders of the cart and the quantity. */
export function addToRow(table: string, values: string): string {
  const update = 'DO UPDATE SET items = known.items + excluded.items';
  return `INSERT INTO ${table} AS known VALUES (${values}) ON CONFLICT (cart) ${update}`;
}
