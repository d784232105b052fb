/** Streams of logdrive as an event store, with the default options. */
import { connect, json, postgres, type StreamAck } from '../../src/client/index.ts';
import { type Area, addToRow, countItems, type EventStore, type ItemAdded, itemAdded, type SqlPool } from './store.ts';

const FILLING_CALLERS = 200;

export async function openLogdrive(server: string, pools: Readonly<Record<Area, SqlPool>>): Promise<EventStore> {
  const client = await connect(server, { requestTimeoutMs: 30_000 });
  const codec = json<ItemAdded>();
  const topics = {
    carts: client.topic('carts', codec),
    rebuilt: client.topic('rebuilt', codec),
    live: client.topic('live', codec),
  };
  const command = async (area: Area, name: string): Promise<{ readonly items: number; readonly ack: StreamAck }> => {
    const stream = topics[area].stream(name);
    const { state, etag } = await stream.fold(countItems, 0);
    return { items: state, ack: await stream.append(itemAdded(state), { ifVersion: etag }) };
  };
  return {
    async fill(area, streams) {
      await client.admin.createTopic({ name: area, streams: true });
      const left = streams.values();
      const caller = async (): Promise<void> => {
        for (const name of left) await topics[area].stream(name).append(itemAdded(1));
      };
      await Promise.all(Array.from({ length: FILLING_CALLERS }, caller));
    },
    load: async (name) => (await topics.carts.stream(name).fold(countItems, 0)).state,
    command: async (name) => (await command('carts', name)).items,
    async project(area, table) {
      const sql = addToRow(table, '$1, $2');
      const options = { group: table, database: postgres(pools[area]) };
      const projection = topics[area].project(options, async (records, db) => {
        for (const record of records) {
          if (record.marker !== 'delete') await db.query(sql, [record.key, record.value.data.quantity]);
        }
      });
      return {
        async command(name) {
          await client.admin.whenHandled(table, (await command(area, name)).ack.token!);
          return true;
        },
        stop: () => projection.drain(),
      };
    },
  };
}
