/** Every client passes the offsets that have no record for it. It neither stalls, nor repeats or invents a record. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { type Program, WAIT_MS } from '../support/program.ts';
import { CLIENTS, driverOf, HAS_CLIENTS, LASTING_MEMBER, nameOf } from './drivers.ts';

const UPDATES = 50_000;
/** The time that a consumer gets to fetch the gap at the tail. */
const IDLE_MS = 700;

const offsetsOf = (consumer: Program): number[] => consumer.events('record').map((line) => Number(line.split(' ')[1]));
const reaches = (consumer: Program, offset: number): Promise<void> =>
  consumer.until(`offset ${offset}`, () => offsetsOf(consumer).includes(offset));

describe.skipIf(!HAS_CLIENTS)('one node', () => {
  let cluster: ListenerCluster;

  beforeAll(async () => {
    cluster = await ListenerCluster.start({ nodes: 1, flags: ['--compaction-lag-ms-max=1s'] });
    await cluster.client.admin.ensureTopic({ name: 'table', compaction: {} });
    const table = cluster.client.topic('table', utf8);
    await table.appendBatch(['kept', ...Array(UPDATES).fill('busy')].map((key) => ({ key, value: 'v' })));
    // This batch does not fit into a page with the first one.
    await table.appendBatch(['busy', 'last'].map((key) => ({ key, value: 'v'.repeat(600_000) })));
    const isCompacted = async () => (await cluster.read('table')).length === 3;
    await eventually(isCompacted, { what: 'compaction', timeoutMs: WAIT_MS, pollMs: 500 });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  const recordsRead = async (): Promise<number> => {
    const text = await (await fetch(`${cluster.urls[0]}/metrics`)).text();
    return Number(/^logdrive_topic_read_records_total\{topic="table"\} (\d+)/m.exec(text)![1]);
  };

  describe.for(CLIENTS)('%s', (client) => {
    const consume = (topic: string) =>
      driverOf(client, cluster)('consume', topic, { ...LASTING_MEMBER, 'group.id': nameOf(client, topic) });

    test('passes the removed end of a compacted batch in few reads', async () => {
      const before = await recordsRead();
      const consumer = consume('table');
      await reaches(consumer, UPDATES + 2);
      expect(offsetsOf(consumer)).toEqual([0, UPDATES + 1, UPDATES + 2]);
      expect((await recordsRead()) - before).toBeLessThan(100);
    });

    test('passes stream markers at the tail', async () => {
      const name = nameOf(client, 'chats');
      await cluster.client.admin.ensureTopic({ name, streams: true });
      const chats = cluster.client.topic(name, utf8);
      const keys = ['ann', 'bob', 'eve'];
      for (const key of keys) await chats.append({ key, value: 'hi' });
      for (const key of keys) await chats.stream(key).close();
      const consumer = consume(name);
      await reaches(consumer, 2);
      await sleep(IDLE_MS);
      await chats.append({ key: 'joe', value: 'hi' });
      await reaches(consumer, 6);
      expect(offsetsOf(consumer)).toEqual([0, 1, 2, 6]);
    });
  });
});
