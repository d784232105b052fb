/** Runs the examples of the client's guide and reference against a broker. */
// @module-tag slow
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { z } from 'zod';
import { continueTrace, type GroupSubscribeOptions } from '../../src/client/index.ts';
import {
  type Broker,
  type Client,
  type ConnectOptions,
  connect,
  createBroker,
  json,
  type LogRecord,
  type Topic,
  utf8,
} from '../../src/index.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { pagesIn } from '../support/pages.ts';
import { examplesOf, runExample } from './support/document-examples.ts';

/** By heading. */
const PAGES = ['docs/client.md', 'docs/client-reference.md', ...pagesIn('docs/reference/client')];
const EXAMPLES = new Map(PAGES.flatMap(examplesOf).map(({ heading, code }) => [heading, code]));

type Order = { readonly id: number };

let broker: Broker;
let client: Client;
let orders: Topic<Order, string>;
/** Ids of the orders that an example handled. */
let handled: number[];

beforeEach(async () => {
  broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  await broker.ready();
  client = await connect(broker.url!);
  await client.admin.createTopic({ name: 'orders', partitions: 2 });
  orders = client.topic('orders', json<Order>());
  for (let id = 0; id < 6; id++) await orders.append({ value: { id }, partition: id % 2 });
  handled = [];
});

afterEach(async () => {
  await client.close();
  await broker.stop();
});

/** @param isDone When to close the client, for an example that does not end by itself. */
async function example(
  heading: string,
  scope: Readonly<Record<string, unknown>> = {},
  isDone?: () => boolean | Promise<boolean>,
): Promise<void> {
  const code = EXAMPLES.get(heading);
  expect(code, `the example under "${heading}"`).toBeDefined();
  const handle = ({ value }: { readonly value: Order }): void => void handled.push(value.id);
  const all = { client, orders, utf8, json, handle, connect: () => connect(broker.url!), ...scope };
  const running = runExample(code!, all);
  if (isDone !== undefined) {
    await Promise.race([running, eventually(isDone, { what: 'the example to be done' })]);
    await client.close();
  }
  await running;
}

describe('the example under', () => {
  const covered = new Set<string>();
  const under = (heading: string, check: () => Promise<void>): void => {
    covered.add(heading);
    test(heading, check);
  };

  under('A producer and a consumer', async () => {
    const lines: unknown[][] = [];
    await example('A producer and a consumer', { console: { log: (...line: unknown[]) => lines.push(line) } });
    expect(lines).toContainEqual([3, 'customer 7', { id: 1, total: 99 }]);
  });

  under('TLS and tokens', async () => {
    const calls: [string, ConnectOptions][] = [];
    await example('TLS and tokens', {
      readFile: async () => 'PEM',
      fetch: async () => new Response('t1'),
      connect: (...given: [string, ConnectOptions]) => calls.push(given),
    });
    const [server, { ca, auth }] = calls[0]!;
    expect([server, ca, await (auth!.token as () => Promise<string>)()]).toEqual(['log.example:4437', 'PEM', 't1']);
  });

  under('Many records', async () => {
    const values = Array.from({ length: 1_000 }, (_, id) => ({ id }));
    await example('Many records', { values, producer: orders.producer({ maxBufferedBytes: 1_024 }) });
    const tails = await Promise.all([orders.tail(0), orders.tail(1)]);
    expect(tails[0].offset + tails[1].offset).toBe(1_006);
  });

  under('Consumer groups', async () => {
    const stop: (() => Promise<void>)[] = [];
    const process = { once: (_: string, drain: () => Promise<void>) => stop.push(drain) };
    const insert = (records: readonly LogRecord<Order>[]) => handled.push(...records.map(({ value }) => value.id));
    const running = example('Consumer groups', { process, insert });
    await eventually(() => handled.length === 6, { what: 'all orders to be handled' });
    await stop[0]!();
    await running;
    client = await connect(broker.url!);
    const { partitions, consumers } = await client.admin.describeGroup('warehouse');
    expect([partitions.map(({ next }) => next), consumers]).toEqual([[3, 3], []]);
  });

  under('A group in a loop', async () => {
    await example('A group in a loop', {}, () => handled.length === 6);
    expect(handled.sort()).toEqual([0, 1, 2, 3, 4, 5]);
  });

  under('Save positions yourself', async () => {
    const inserted: number[] = [];
    const insert = (records: readonly { readonly value: Order }[]): void => {
      inserted.push(...records.map(({ value }) => value.id));
    };
    const saved = async (): Promise<readonly (number | undefined)[]> =>
      (await client.admin.describeGroup('warehouse')).partitions.map(({ next }) => next);
    await example('Save positions yourself', { insert }, async () => `${await saved()}` === '3,3');
    expect(inserted.sort()).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test('Save positions yourself survives a rebalance that does not wait for the insert', async () => {
    const other = await connect(broker.url!);
    const subscribe = (options: GroupSubscribeOptions) => orders.subscribe({ ...options, revokeMs: 1 });
    const insert = async (records: readonly LogRecord<Order, string>[]): Promise<void> => {
      // The second consumer gets the last partition.
      if (records[0]!.partition === 1) {
        await new Promise((onGained) => other.topic('orders').subscribe({ group: 'warehouse', onGained }));
        await orders.append({ value: { id: 6 }, partition: 0 });
      }
      handled.push(...records.map(({ value }) => value.id));
    };
    await example('Save positions yourself', { insert, orders: { subscribe } }, () => handled.includes(6));
    await other.close();
    expect(handled.sort()).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  under('Store cursors yourself', async () => {
    const stored = new Map([[0, (await orders.read({ partition: 0, maxRecords: 2 })).cursor]]);
    let isLost = true;
    function commit(
      records: readonly LogRecord<Order, string>[],
      partition: number,
      from: string,
      to: string,
    ): boolean {
      if (stored.get(partition) !== from) return false;
      stored.set(partition, to);
      handled.push(...records.map(({ value }) => value.id));
      if (!isLost) return true;
      isLost = false;
      throw new Error('the answer to the commit is lost');
    }
    const loadCursor = (partition: number) => stored.get(partition);
    const saved = async () => (await client.admin.describeGroup('warehouse')).partitions.map(({ next }) => next);
    const isDone = async () => handled.length > 0 && `${await saved()}` === '3,3';
    await example('Store cursors yourself', { loadCursor, commit }, isDone);
    expect(handled.sort()).toEqual([1, 3, 4, 5]);
  });

  under('Pipe a group through streams', async () => {
    let calls = 0;
    const insert = async (records: readonly { readonly value: Order }[]): Promise<void> => {
      // Longer than the default interval between saves.
      await sleep(1_500);
      if (++calls === 2) throw new Error('the database is down');
      handled.push(...records.map(({ value }) => value.id));
    };
    const piped = example('Pipe a group through streams', { insert, pipeline, Writable });
    await expect(piped).rejects.toThrow('the database is down');
    const { partitions } = await client.admin.describeGroup('warehouse');
    expect([handled.length, partitions.reduce((sum, { next = 0 }) => sum + next, 0)]).toEqual([3, 3]);
  });

  under('Locks', async () => {
    const reports: { readonly token: number; readonly signal: AbortSignal }[] = [];
    const report = (job: (typeof reports)[number]) => reports.push(job);
    await example('Locks', { report });
    await example('Locks', { report });
    expect(reports[1]!.token).toBeGreaterThan(reports[0]!.token);
    expect(reports[0]!.signal.aborted).toBe(true);
  });

  under('Continue after a restart', async () => {
    let saved: string | undefined;
    const scope = {
      loadCursor: () => saved,
      saveCursor: (text: string) => {
        saved = text;
      },
    };
    await example('Continue after a restart', scope, () => /^0\.3\..*~1\.3\./.test(`${saved}`));
    client = await connect(broker.url!);
    orders = client.topic('orders', json<Order>());
    await orders.append({ value: { id: 6 }, partition: 1 });
    await example('Continue after a restart', scope, () => /^0\.3\..*~1\.4\./.test(`${saved}`));
    expect(handled.sort()).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  under('Giving up on a record', async () => {
    const handle = ({ value }: { readonly value: Order }): void => {
      if (value.id === 2) throw new Error('no such customer');
      handled.push(value.id);
    };
    await client.admin.createTopic({ name: 'orders.failed' });
    await client.topic('orders', utf8).append({ key: 'a tombstone, which also fails', value: '' });
    const large = { value: Buffer.from(JSON.stringify({ id: 2, rows: 'x'.repeat(1024 * 1024) })) };
    const appender = await orders.batchAppender(0);
    const offset = await appender.append(encodeRecordBatch([large], { nowMs: 0, crc32c: crc32cPortable }), 1);
    const reference = JSON.stringify({ topic: 'orders', partition: 0, offset });
    await example('Giving up on a record', { handle }, async () => {
      const { records } = await client.topic('orders.failed', utf8).read();
      return handled.length === 5 && records.length === 3 && records.some(({ value }) => value === reference);
    });
    expect(handled.sort()).toEqual([0, 1, 3, 4, 5]);
  });

  under('Records that cannot be decoded', async () => {
    await client.admin.createTopic({ name: 'orders.failed' });
    await client.topic('orders', utf8).append({ value: 'no JSON' });
    const isParked = async (): Promise<boolean> => (await client.topic('orders.failed').tail()).offset === 1;
    await example('Records that cannot be decoded', {}, async () => handled.length === 6 && (await isParked()));
  });

  under('Requests and responses', async () => {
    for (const name of ['requests', 'answers']) await client.admin.createTopic({ name });
    const answer = async (): Promise<void> => {
      for await (const { key } of client.topic('requests', utf8).subscribe()) {
        await client.topic('answers', utf8).append({ key: key!, value: 'pong' });
      }
    };
    const answering = answer();
    await example('Requests and responses');
    await client.close();
    await answering;
  });

  under('Shutting down from a loop or handler', async () => {
    const queue = await client.queue('mails');
    const { id } = await queue.enqueue({ value: 'ann' });
    await example('Shutting down from a loop or handler', { queue, sendMail: () => undefined, isBusy: () => true });
    expect(await queue.getJob(id)).toMatchObject({ state: 'completed' });
  });

  under('Traces', async () => {
    const bill = ({ id }: Order): void => void handled.push(id);
    await example('Traces', { bill, continueTrace }, () => handled.length === 6);
    expect(handled.sort()).toEqual([0, 1, 2, 3, 4, 5]);
  });

  under('A broker in your own process', () => example('A broker in your own process', { createBroker }));

  under('Values with a schema', async () => {
    await example('Values with a schema', { z });
    const found = await Promise.all([0, 1].map((partition) => orders.read({ partition })));
    expect(found.flatMap(({ records }) => records.map(({ value }) => value))).toContainEqual({
      id: 1,
      at: '2026-01-02T03:04:05Z',
    });
  });

  under('Read levels and tokens', async () => {
    await client.admin.createTopic({ name: 'single' });
    await example('Read levels and tokens', { value: { id: 7 }, orders: client.topic('single', json<Order>()) });
  });

  test('every heading is run', () => {
    expect([...covered].sort()).toEqual([...EXAMPLES.keys()].sort());
  });
});
