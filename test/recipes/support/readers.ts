/** The recipes that read a topic, or copy it to another one. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { json, LogError, type Position } from '../../../src/client/index.ts';
import { ModelDatabase, type ModelTransaction } from '../../support/model-database.ts';
import {
  consumeNext,
  eventSourceOf,
  fromText,
  ordersIn,
  partitionsOf,
  request,
  start,
  succeeded,
  type TextRecord,
} from './interfaces.ts';
import { blockOf, follow, programOf, valuesOf } from './manual.ts';
import type { App, Order, Recipe } from './recipe.ts';

const GUIDE = 'docs/client.md';
const GROUPS = 'docs/reference/client/groups.md';

const READER = { role: 'reader', delivery: 'at least once', order: ['key', 'partition'], survives: 'crash' } as const;
const GROUP = { ...READER, processes: 2 } as const;
const STEADY_READER = { ...READER, delivery: 'once', survives: 'failover' } as const;
const COPIER = { role: 'copier', delivery: 'once', order: ['key'], survives: 'crash' } as const;

export const READERS: readonly Recipe[] = [
  {
    ...STEADY_READER,
    name: 'client.md: a subscription',
    async run({ orders, handle }) {
      for await (const { value } of orders.subscribe({ from: 'earliest' })) await handle([value]);
    },
  },
  {
    ...READER,
    name: 'client.md: continue after a restart',
    run: (app) =>
      follow(app, blockOf(GUIDE, 'Continue after a restart'), {
        loadCursor: () => app.disk.get('cursor'),
        saveCursor: (cursor: string) => app.disk.set('cursor', cursor),
      }),
  },
  {
    ...READER,
    name: 'client.md: continue at subscription.position',
    async run({ orders, disk, handle }) {
      const subscription = orders.subscribe({ from: (disk.get('position') as Position) ?? 'earliest' });
      for await (const { value } of subscription) {
        await handle([value]);
        disk.set('position', subscription.position);
      }
    },
  },
  {
    ...READER,
    name: 'cursors.md: the cursor in the transaction of the results',
    delivery: 'once',
    run: (app) =>
      follow(app, blockOf('docs/cursors.md', 'After a fork'), {
        LogError,
        loadCursor: () => app.disk.get('cursor'),
        async handleAndSave({ value }: { value: Order }, cursor: string) {
          await app.work([value]);
          app.store([value]);
          app.disk.set('cursor', cursor);
        },
      }),
  },
  {
    ...READER,
    name: 'consumer.mjs: batches, and the cursor in a file',
    run: (app) =>
      follow(
        app,
        programOf('consumer.mjs').replace('console.log(partition, offset, value)', 'await handle({ value })'),
        {
          existsSync: (file: string) => app.disk.has(file),
          readFileSync: (file: string) => app.disk.get(file),
          writeFileSync: (file: string, text: string) => app.disk.set(file, text),
          renameSync: (from: string, to: string) => app.disk.set(to, app.disk.get(from)),
        },
      ),
  },
  {
    ...STEADY_READER,
    name: 'report.mjs: positions without joining a group',
    processes: 2,
    run(app) {
      // The program prints only sums, so the codec notes which orders it has added up.
      const added: Order[] = [];
      const codec = json<Order>();
      function decodeValue(...given: Parameters<typeof codec.decodeValue>): object {
        const order = codec.decodeValue(...given);
        return Object.defineProperty({}, 'total', { get: () => added.push(order) });
      }
      const scope = { json: () => ({ ...codec, decodeValue }), console: { log: () => app.store(added) } };
      return follow(app, programOf('report.mjs'), { ...scope, randomUUID }).catch(unless('POSITION_MOVED'));
    },
  },
  {
    ...STEADY_READER,
    name: 'reading.md: responses from the latest record',
    skipsOlder: true,
    async run({ orders, handle, onStarted }) {
      const answers = orders.subscribe({ from: 'latest' });
      await answers.started();
      onStarted();
      for await (const { value } of answers) await handle([value]);
    },
  },
  {
    ...READER,
    name: 'cursors.md: a cursor of a reader that began at the latest record',
    skipsOlder: true,
    async run({ orders, disk, handle, onStarted }) {
      const subscription = orders.subscribe({ from: (disk.get('cursor') as string) ?? 'latest' });
      await subscription.started();
      disk.set('cursor', subscription.cursor);
      onStarted();
      for await (const { value } of subscription) {
        await handle([value]);
        disk.set('cursor', subscription.cursor);
      }
    },
  },
  {
    ...READER,
    name: 'reading.md: pages of read()',
    order: ['partition'],
    async run({ client, orders, disk, handle }) {
      for (const { partition } of (await client.admin.describeTopic('orders')).partitions) {
        const from = (disk.get(`cursor ${partition}`) as string) ?? 'earliest';
        const { records, cursor } = await orders.read({ partition, from, maxRecords: 5 });
        await handle(valuesOf(records));
        disk.set(`cursor ${partition}`, cursor);
      }
    },
  },
  {
    ...READER,
    name: 'streams.md: a stream from a cursor',
    topics: { orders: { streams: true } },
    order: ['key'],
    appliesTo: ({ keys, growth }) => keys === 'with keys' && growth === 'never',
    async run({ orders, disk, handle }) {
      async function read(name: string): Promise<void> {
        const messages = orders.stream(name).read({ from: disk.get(name) as string });
        for await (const { value } of messages) await handle([value]).then(() => disk.set(name, messages.cursor));
      }
      await Promise.all(Array.from({ length: 8 }, (_, at) => read(`customer ${at}`)));
    },
  },
  { ...GROUP, name: 'client.md: run()', run: (app) => follow(app, blockOf(GUIDE, 'Consumer groups')) },
  {
    ...READER,
    name: 'client.md: a group with an instance',
    run: ({ orders, handle }) =>
      orders.subscribe({ group: 'billing', instance: 'pod-0' }).run(({ records }) => handle(valuesOf(records))),
  },
  {
    ...GROUP,
    name: 'groups.md: a group from the latest record',
    skipsOlder: true,
    async run({ orders, handle, onStarted }) {
      const subscription = orders.subscribe({ group: 'billing', from: 'latest' });
      // The promise begins with the first save.
      void sleep(5_000).then(onStarted);
      await subscription.run(({ records }) => handle(valuesOf(records)));
    },
  },
  {
    ...GROUP,
    name: 'groups.md: a group in a loop',
    run: (app) => follow(app, blockOf(GROUPS, 'A group in a loop')),
  },
  {
    ...GROUP,
    name: 'groups.md: save positions yourself',
    run: (app) => follow(app, blockOf(GROUPS, 'Save positions yourself')),
  },
  {
    ...GROUP,
    name: 'groups.md: store cursors yourself',
    delivery: 'once',
    run: (app) =>
      follow(app, blockOf(GROUPS, 'Store cursors yourself'), {
        async loadCursor(partition: number) {
          const cursor = app.disk.get(`cursor ${partition}`);
          await app.work([]);
          return cursor;
        },
        async commit(records: { value: Order }[], partition: number, expected: string | undefined, cursor: string) {
          await app.work(valuesOf(records));
          if (app.disk.get(`cursor ${partition}`) !== expected) return false;
          app.store(valuesOf(records));
          app.disk.set(`cursor ${partition}`, cursor);
          await app.work([]);
          return true;
        },
      }),
  },
  {
    ...GROUP,
    name: 'groups.md: pipe a group through streams',
    run: (app) => follow(app, blockOf(GROUPS, 'Pipe a group through streams'), { Writable, pipeline }),
  },
  {
    ...GROUP,
    name: 'client-reference.md: retry a failed record',
    run: (app) =>
      follow(app, blockOf('docs/client-reference.md', 'Giving up on a record'), {
        async handle({ value }: { value: Order }) {
          const isFirst = value.id % 10 === 0 && !app.disk.has(`failed ${value.id}`);
          app.disk.set(`failed ${value.id}`, true);
          if (isFirst) throw new Error('the database is down');
          await app.handle([value]);
        },
      }),
  },
  {
    ...GROUP,
    name: 'sink-postgres.mjs: project()',
    delivery: 'once',
    run: (app) => follow(app, programOf('sink-postgres.mjs'), postgresOf(app)),
  },
  {
    ...GROUP,
    name: 'command-line.md: a group after group reset',
    async run(app) {
      if (!app.disk.has('reset')) app.disk.set('reset', resetGroup(app));
      await app.disk.get('reset');
      await follow(app, blockOf(GUIDE, 'Consumer groups'));
    },
  },
  {
    ...GROUP,
    name: "work-queues.md: a queue with order: 'key'",
    order: ['key'],
    async run({ client, handle }) {
      const queue = await client.queue<Order>('orders', { order: 'key' });
      await queue.work(({ value }) => handle([value])).closed;
    },
  },
  {
    ...GROUP,
    name: 'work-queues.md: handle a record once',
    delivery: 'once',
    order: [],
    async run(app) {
      const database = {
        transaction: (body: () => void) => body(),
        insertIfAbsent: (_: string, id: string) => !app.disk.has(id) && app.disk.set(id, true),
        insert: (_: string, order: Order) => app.store([order]),
      };
      const queue = await app.client.queue<Order>('orders');
      const work = (handler: (job: object) => void) =>
        queue.work(async (job) => {
          await app.work([job.value]);
          handler(job);
          await app.work([job.value]);
        });
      await follow(app, blockOf('docs/work-queues.md', 'Handle a record once'), { queue: { work }, database });
      await once(app.signal, 'abort');
    },
  },
  {
    ...COPIER,
    name: 'exactly-once.md: exactlyOnce',
    processes: 2,
    run: (app) =>
      app.orders.subscribe({ group: 'billing' }).run(
        async ({ records, append }) => {
          await app.work(valuesOf(records));
          for (const { key, value } of records) append({ topic: app.client.topic('invoices', json()), key, value });
        },
        { exactlyOnce: true, maxRecords: 4 },
      ),
  },
  {
    ...COPIER,
    name: 'exactly-once.mjs: output in streams with ifVersion',
    processes: 2,
    order: [],
    topics: { invoices: { streams: true } },
    idOf: ({ result }: { result: { order: number } }) => result.order,
    run: (app) => follow(app, programOf('exactly-once.mjs')),
  },
  {
    ...READER,
    name: 'http.md: pages from a cursor',
    order: ['partition'],
    async run(app) {
      for (let partition = 0; partition < (await partitionsOf(app)); partition++) {
        const from = app.disk.get(`cursor ${partition}`) ?? 'earliest';
        const { records, cursor } = await readPage(app, `partition=${partition}&from=${from}`);
        await app.handle(records.map(fromText));
        app.disk.set(`cursor ${partition}`, cursor);
      }
    },
  },
  { ...STEADY_READER, name: 'http.md: events from the earliest record', run: (app) => followEvents(app, 'earliest') },
  {
    ...STEADY_READER,
    name: 'http.md: events from the latest record',
    skipsOlder: true,
    run: (app) => followEvents(app, 'latest'),
  },
  {
    ...GROUP,
    name: 'http.md: a consumer group',
    order: ['partition'],
    run: (app) =>
      consumeOverHttp(app, async (consumer, { partition, grant }, { records, nextOffset: next }) => {
        await app.handle(records.map(fromText));
        const positions = [{ topic: 'orders', partition, grant, next }];
        await request(app, 'PUT groups/billing/positions', { consumer, positions });
      }),
  },
  {
    ...COPIER,
    name: 'exactly-once.md: commitBatch over HTTP',
    processes: 2,
    order: [],
    run: (app) =>
      consumeOverHttp(app, async (consumer, { partition, grant, position }, { records, nextOffset: next }) => {
        await app.work(records.map(fromText));
        const output = records.map(({ key, value }) => ({ topic: 'invoices', key, value }));
        const commit = {
          consumer,
          topic: 'orders',
          partition,
          grant,
          from: position?.next ?? 0,
          next,
          records: output,
        };
        await request(app, 'POST groups/billing/commits', commit).catch(unless('POSITION_MOVED'));
      }),
  },
  {
    ...STEADY_READER,
    name: 'command-line.md: consume --from',
    run: async (app) => app.store(ordersIn(await consumeNext(app))),
  },
  {
    ...STEADY_READER,
    name: 'command-line.md: consume --group, in several runs',
    async run(app) {
      const { stdout } = await succeeded(start(app, 'consume orders --group billing --json -n 12'));
      app.store(ordersIn(stdout.toString()));
    },
  },
  {
    ...COPIER,
    name: 'command-line.md: a copy with consume and produce',
    survives: 'failover',
    async run(app) {
      const produce = start(app, 'produce invoices --json');
      produce.process.stdin.end(await consumeNext(app));
      await succeeded(produce);
    },
  },
  {
    ...COPIER,
    name: 'http.md: a copy with consume and NDJSON',
    survives: 'nothing',
    async run(app) {
      const body = await consumeNext(app);
      if (body === '') return;
      const headers = { 'content-type': 'application/x-ndjson' };
      const response = await fetch(`${app.nodes[0]}/v1/topics/invoices/records`, { method: 'POST', headers, body });
      if (!response.ok) throw new Error(await response.text());
    },
  },
];

/** A handler for catch() that ignores one error code. */
function unless(code: string): (error: LogError) => void {
  return (error) => {
    if (error.code !== code) throw error;
  };
}

function resetGroup(app: App): Promise<unknown> {
  return succeeded(start(app, 'group reset warehouse -t orders --to earliest --create'));
}

/** Replaces the database of sink-postgres.mjs. A test in test/processes runs the example against PostgreSQL. */
function postgresOf(app: App): object {
  const model = app.disk.getOrInsertComputed('database', () => new ModelDatabase()) as ModelDatabase<Order>;
  const database = model.connect({ step: () => app.work([]), onCommit: (rows) => app.store(rows) });
  async function query(this: ModelTransaction<Order>, _sql: string, columns: number[][] = []): Promise<void> {
    const [ids = [], totals = []] = columns;
    this.rows.push(...ids.map((id, at) => ({ id, total: totals[at]! })));
    await app.work(this.rows);
  }
  const transaction: typeof database.transaction = (work) =>
    database.transaction((each) => work(Object.assign(each, { query })));
  class Pool {
    on(): void {}
    end(): void {}
  }
  return { pg: { Pool }, postgres: () => ({ ...database, transaction }) };
}

async function followEvents(app: App, from: string): Promise<void> {
  const code = blockOf('docs/http.md', 'Following a topic live');
  await follow(app, code.replace('http://127.0.0.1:4437', app.nodes[0]!).replace("'latest'", `'${from}'`), {
    EventSource: eventSourceOf(app),
    console: { log: (record: TextRecord) => app.store([fromText(record)]), error: () => {} },
  });
  await sleep(500);
  app.onStarted();
  await once(app.signal, 'abort');
}

interface Page {
  readonly records: readonly TextRecord[];
  readonly nextOffset: number;
  readonly cursor: string;
}

interface Assigned {
  readonly partition: number;
  readonly grant: number;
  readonly isLeaving: boolean;
  readonly position: { readonly next: number } | null;
}

function readPage(app: App, query: string): Promise<Page> {
  return request(app, `GET topics/orders/records?limit=5&${query}`);
}

/** Follows the steps of a consumer in http.md. */
async function consumeOverHttp(
  app: App,
  handleAndSave: (consumer: string, assigned: Assigned, page: Page) => Promise<void>,
): Promise<void> {
  const consumer = randomUUID();
  for (let released: object[] = []; ; await sleep(1_000)) {
    const sync = { topics: ['orders'], sessionMs: 5_000, released };
    const { partitions } = await request<{ partitions: Assigned[] }>(
      app,
      `POST groups/billing/consumers/${consumer}`,
      sync,
    );
    for (const assigned of partitions.filter(({ isLeaving }) => !isLeaving)) {
      const page = await readPage(app, `partition=${assigned.partition}&offset=${assigned.position?.next ?? 0}`);
      if (page.records.length > 0) await handleAndSave(consumer, assigned, page).catch(unless('CONSUMER_FENCED'));
    }
    released = partitions.flatMap(({ isLeaving, partition, grant }) =>
      isLeaving ? { topic: 'orders', partition, grant } : [],
    );
  }
}
