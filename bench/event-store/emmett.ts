/**
 * Emmett on PostgreSQL. Its consumer takes batches of 1,000 events without pauses. The interval at which an idle
 * consumer polls cannot be changed.
 */
import type { PeersDir } from '../peers/peers-dir.ts';
import { type Area, addToRow, countItems, type EventStore, type ItemAdded, itemAdded, type SqlPool } from './store.ts';

export const EMMETT_PACKAGES = ['@event-driven-io/emmett', '@event-driven-io/emmett-postgresql'] as const;

const FILLED_PER_STATEMENT = 500;
/** Without statistics from this many events, the function that appends keeps the query plans for empty tables. */
const ANALYZED_AFTER = 1_500;
/** Calls the function with which Emmett appends, once for each name. Its client would take minutes for them. */
const APPEND_EACH = `
  SELECT count(*) FROM unnest($1::text[]) AS name, LATERAL emt_append_to_stream(
    ARRAY[gen_random_uuid()::text], ARRAY[$2::jsonb], ARRAY['{}'::jsonb], ARRAY['1'], ARRAY['ItemAdded'], ARRAY['E'],
    name, 'cart', NULL, $3)`;

// The types of the libraries that are used here.
interface Aggregate {
  evolve(count: number, event: ItemAdded): number;
  initialState(): number;
}
interface Store {
  readonly schema: { migrate(): Promise<void> };
  aggregateStream(name: string, aggregate: Aggregate): Promise<{ readonly state: number }>;
  consumer(options: object): { projector(options: object): void; start(): Promise<void>; stop(): Promise<void> };
}
interface Core {
  CommandHandler(
    aggregate: Aggregate,
  ): (store: Store, name: string, decide: (state: number) => ItemAdded) => Promise<{ readonly newState: number }>;
}
interface OnPostgres {
  readonly defaultTag: string;
  getPostgreSQLEventStore(url: string, options?: object): Store;
  postgreSQLRawSQLProjection(options: object): object;
}
interface Dumbo {
  sql(format: string, ...values: unknown[]): unknown;
}

export async function openEmmett(
  tools: PeersDir,
  urlOf: (area: Area) => string,
  pools: Readonly<Record<Area, SqlPool>>,
): Promise<EventStore> {
  const { CommandHandler } = await tools.load<Core>(EMMETT_PACKAGES[0]);
  const library = await tools.load<OnPostgres>(EMMETT_PACKAGES[1]);
  const { sql } = await tools.load<Dumbo>('@event-driven-io/dumbo');
  const aggregate: Aggregate = { evolve: countItems, initialState: () => 0 };
  const handle = CommandHandler(aggregate);
  const carts = library.getPostgreSQLEventStore(urlOf('carts'));
  // Concurrent first calls would all wait for the migration with a connection, and leave it none.
  await carts.schema.migrate();
  return {
    async fill(area, streams) {
      const pool = pools[area];
      if (area !== 'carts') await library.getPostgreSQLEventStore(urlOf(area)).schema.migrate();
      for (let at = 0; at < streams.length; at += FILLED_PER_STATEMENT) {
        if (at === ANALYZED_AFTER) await pool.query('ANALYZE');
        const names = streams.slice(at, at + FILLED_PER_STATEMENT);
        await pool.query(APPEND_EACH, [names, itemAdded(1).data, library.defaultTag]);
      }
      await pool.query('VACUUM ANALYZE');
      await pool.query('CHECKPOINT');
    },
    load: async (name) => (await carts.aggregateStream(name, aggregate)).state,
    command: async (name) => (await handle(carts, name, itemAdded)).newState - 1,
    async project(area, table, isInline) {
      const projection = library.postgreSQLRawSQLProjection({
        name: table,
        canHandle: ['ItemAdded'],
        evolve: ({ data, metadata }: ItemAdded & { readonly metadata: { readonly streamName: string } }) =>
          sql(addToRow(table, '%L, %s'), metadata.streamName, data.quantity),
      });
      const projections = isInline ? [{ type: 'inline', projection }] : [];
      const store = library.getPostgreSQLEventStore(urlOf(area), { projections });
      await store.schema.migrate();
      const command = async (name: string): Promise<boolean> => {
        await handle(store, name, itemAdded);
        return isInline;
      };
      if (isInline) return { command, stop: async () => undefined };
      const consumer = store.consumer({ pulling: { batchSize: 1_000, pullingFrequencyInMs: 0 } });
      consumer.projector({ processorId: table, projection });
      void consumer.start();
      return { command, stop: () => consumer.stop() };
    },
  };
}
