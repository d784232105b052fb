/** The recipes that append to a topic. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { LogError } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { partitionsOf, request, start, succeeded, toLines, toText } from './interfaces.ts';
import type { App, NewOrder, Recipe } from './recipe.ts';

const WRITER = { role: 'writer', delivery: 'once', order: ['key', 'partition'], survives: 'failover' } as const;

export const WRITERS: readonly Recipe[] = [
  {
    ...WRITER,
    name: 'client.md: await each append()',
    async run(app) {
      for await (const order of ordersOf(app)) await app.orders.append(order);
    },
  },
  {
    ...WRITER,
    name: 'records.md: concurrent calls of append()',
    order: [],
    async run({ input, orders }) {
      const calls: Promise<unknown>[] = [];
      for await (const burst of input()) calls.push(...burst.map((order) => orders.append(order)));
      await Promise.all(calls);
    },
  },
  {
    ...WRITER,
    name: 'client.md: appendBatch()',
    async run({ input, orders }) {
      for await (const burst of input()) {
        for (const batch of burst[0]!.key === undefined ? [burst] : burst.map((order) => [order])) {
          await orders.appendBatch(batch);
        }
      }
    },
  },
  {
    ...WRITER,
    name: 'client.md: a producer',
    async run(app) {
      const producer = app.orders.producer();
      for await (const order of ordersOf(app)) if (!producer.enqueue(order)) await producer.drained();
      await producer.flush();
    },
  },
  {
    ...WRITER,
    name: 'producers.md: producer.writable',
    async run(app) {
      const writer = app.orders.producer().writable.getWriter();
      for await (const order of ordersOf(app)) await writer.write(order);
      await writer.close();
    },
  },
  {
    ...WRITER,
    name: 'producers.md: a producer with an id replays its input',
    survives: 'crash',
    refusal: 'PRODUCER_FENCED',
    async run(app) {
      const producer = app.orders.producer({ id: 'import', epoch: 1, replay: true });
      for await (const order of ordersOf(app)) if (!producer.enqueue(order)) await producer.drained();
      await producer.flush();
    },
  },
  {
    ...WRITER,
    name: 'producers.md: a higher epoch for new input',
    survives: 'crash',
    async run(app) {
      const epoch = ((app.disk.get('epoch') as number) ?? 0) + 1_000;
      app.disk.set('epoch', epoch);
      await sendMissing(app, app.orders.producer({ id: 'import', epoch }), await storedIds(app));
    },
  },
  {
    ...WRITER,
    name: 'client.md: read after an unknown outcome, and resume the producer',
    survives: 'outage',
    async run(app) {
      const producer = app.orders.producer();
      for (let stored = new Set<number>(); ; producer.resume()) {
        if (await sendMissing(app, producer, stored).then(() => true, isFinal)) return;
        stored = await storedIds(app);
      }
    },
  },
  {
    ...WRITER,
    name: 'producers.md: autoResume',
    survives: 'outage',
    order: [],
    async run(app) {
      const producer = app.orders.producer({ autoResume: true });
      const sends: Promise<unknown>[] = [];
      const send = (order: NewOrder): Promise<unknown> =>
        producer.send(order).catch(async (error: LogError) => {
          if (error.outcome === 'none' || !(await storedIds(app)).has(order.value.id)) await send(order);
        });
      for await (const order of ordersOf(app)) sends.push(send(order));
      await Promise.all(sends);
    },
  },
  {
    ...WRITER,
    name: 'outbox.md: repeat a transaction with its ref',
    survives: 'crash',
    order: [],
    async run(app) {
      const outbox = app.client.outbox('checkout', { check: (ref) => (app.disk.has(ref!) ? 'commit' : 'rollback') });
      for await (const order of ordersOf(app)) {
        const ref = `order ${order.value.id}`;
        const prepared = await outbox.prepare({ topic: app.orders, ...order }, { ref });
        await app.work([order.value]);
        app.disk.set(ref, true);
        await app.work([order.value]);
        await prepared.commit();
      }
    },
  },
  {
    ...WRITER,
    name: 'outbox.md: check decides after a crash',
    survives: 'crash',
    order: [],
    async run(app) {
      const check = (ref?: string) => (app.disk.has(ref!) ? 'commit' : 'rollback');
      const outbox = app.client.outbox('checkout', { check, checkAfterMs: 5_000 });
      for await (const order of ordersOf(app)) {
        const ref = `order ${order.value.id}`;
        if (app.disk.has(ref)) continue;
        const prepared = await outbox.prepare({ topic: app.orders, ...order }, { ref });
        app.disk.set(ref, true);
        await sleep(100);
        await prepared.commit();
      }
    },
  },
  {
    ...WRITER,
    name: 'outbox.md: a delivered record precedes the next append',
    async run(app) {
      const outbox = app.client.outbox('checkout', { check: () => 'rollback' });
      for await (const [first, ...others] of app.input()) {
        const prepared = await outbox.prepare({ topic: app.orders, ...first! });
        await sleep(100);
        if ((await prepared.commit()) === 'pending') await sleep(15_000);
        for (const order of others) await app.orders.append(order);
      }
    },
  },
  {
    ...WRITER,
    name: 'later.md: delayed records',
    async run(app) {
      const startMs = Date.now();
      for await (const order of ordersOf(app)) await app.orders.appendLater(order, { at: dueOf(startMs, order) });
    },
  },
  {
    ...WRITER,
    name: 'named-jobs.md: a name with keepNameMs',
    survives: 'crash',
    // A topic cannot grow while a name is taken.
    appliesTo: ({ growth }) => growth === 'never' || growth === 'before',
    async run(app) {
      const queue = await app.client.queue('orders');
      queue.work(() => {});
      for await (const order of ordersOf(app)) {
        await queue.enqueue({ ...order, name: `receipt ${order.value.id}`, keepNameMs: 86_400_000 });
      }
    },
  },
  {
    ...WRITER,
    name: 'schedules.md: a record of client.schedule()',
    survives: 'crash',
    order: [],
    processes: 2,
    async run(app) {
      if (!app.disk.has('start')) app.disk.set('start', Date.now());
      for await (const order of ordersOf(app)) {
        const due = dueOf(app.disk.get('start') as number, order);
        const cron = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
        await app.client.schedule(`order-${order.value.id}`, { cron }, { topic: app.orders, ...order });
      }
    },
  },
  {
    ...WRITER,
    name: 'schedules.md: store a schedule again',
    survives: 'crash',
    order: [],
    async run(app) {
      for await (const order of ordersOf(app)) {
        const times = { everyMs: 1_000, maxRuns: 1 };
        await app.client.admin.storeSchedule(`order-${order.value.id}`, times, { topic: app.orders, ...order });
      }
    },
  },
  {
    ...WRITER,
    name: 'http.md: Producer-Id',
    survives: 'crash',
    // All records go to one partition, whatever their keys.
    order: ['partition'],
    async run(app) {
      let sequence = 0;
      for await (const burst of app.input()) {
        await request(
          app,
          'POST topics/orders/records?partition=0',
          { records: burst.map(toText) },
          producerAt(sequence),
        );
        sequence += burst.length;
      }
    },
  },
  {
    ...WRITER,
    name: 'http.md: Producer-Id with Logdrive-Placed-By and checkReplay',
    survives: 'crash',
    refusal: 'PRODUCER_FENCED',
    appliesTo: ({ keys }) => keys === 'with keys',
    async run(app) {
      let sequences: number[] = [];
      async function learnCount(): Promise<void> {
        sequences = Array.from({ length: await partitionsOf(app) }, (_, partition) => sequences[partition] ?? 0);
        const next = { producerId: PRODUCER_ID, epochs: sequences.map(() => 0), sequences };
        await request(app, 'POST topics/orders/replay-check', next);
      }
      async function send(order: NewOrder): Promise<void> {
        const partition = partitionOfKey(Buffer.from(order.key!), sequences.length);
        const headers = { ...producerAt(sequences[partition]!), 'Logdrive-Placed-By': sequences.length };
        try {
          await request(
            app,
            `POST topics/orders/records?partition=${partition}`,
            { records: [toText(order)] },
            headers,
          );
          sequences[partition]!++;
        } catch (error) {
          if ((error as LogError).code !== 'INVALID') throw error;
          await learnCount();
          await send(order);
        }
      }
      await learnCount();
      for await (const order of ordersOf(app)) await send(order);
    },
  },
  {
    ...WRITER,
    name: 'http.md: JSON',
    survives: 'nothing',
    async run(app) {
      for await (const burst of app.input())
        await request(app, 'POST topics/orders/records', { records: burst.map(toText) });
    },
  },
  {
    ...WRITER,
    name: 'http.md: one long NDJSON request',
    survives: 'nothing',
    async run(app) {
      async function* lines(): AsyncIterable<Uint8Array> {
        for await (const burst of app.input()) yield Buffer.from(toLines(burst));
      }
      const init = {
        method: 'POST',
        headers: { 'content-type': 'application/x-ndjson' },
        body: lines(),
        duplex: 'half',
      };
      const response = await fetch(`${app.nodes[0]}/v1/topics/orders/records?partition=any`, init as never);
      if (!response.ok) throw new Error(await response.text());
    },
  },
  {
    ...WRITER,
    name: 'command-line.md: produce',
    async run(app) {
      const produce = start(app, 'produce orders --json');
      for await (const burst of app.input()) await produce.feed(Buffer.from(toLines(burst)));
      produce.process.stdin.end();
      await succeeded(produce);
    },
  },
];

const PRODUCER_ID = '0123456789abcdef'.repeat(2);

function producerAt(sequence: number): object {
  return { 'Producer-Id': PRODUCER_ID, 'Producer-Epoch': 0, 'Producer-Seq': sequence };
}

async function* ordersOf({ input }: App): AsyncIterable<NewOrder> {
  for await (const burst of input()) yield* burst;
}

/** The first order is due after the last one was accepted. */
function dueOf(startMs: number, { value }: NewOrder): Date {
  return new Date(startMs + value.id * 150);
}

async function storedIds({ orders }: App): Promise<Set<number>> {
  const ids = new Set<number>();
  for await (const { value } of orders.subscribe({ to: 'tail' })) ids.add(value.id);
  return ids;
}

async function sendMissing(
  app: App,
  producer: ReturnType<App['orders']['producer']>,
  stored: Set<number>,
): Promise<void> {
  for await (const order of ordersOf(app)) if (!stored.has(order.value.id)) producer.enqueue(order);
  await producer.flush();
}

/** Rethrows an error that waiting does not cure. */
function isFinal(error: LogError): false {
  if (!error.retriable && error.outcome !== 'unknown') throw error;
  return false;
}
