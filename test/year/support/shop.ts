/** An application that uses every feature, with the same work in each round. Every topic has a retention. */
import { type Client, type Job, json, type Outbox, utf8 } from '../../../src/client/index.ts';
import { QUEUES_PER_TOPIC_MAX, SCHEDULES_TOPIC } from '../../../src/protocol/index.ts';
import type { AgingNode } from './aging-node.ts';

export const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;
/** The commits of each round. They fill a segment of their coordinator within weeks. */
export const PAYMENTS = 20;

/** What a job of the topic `orders` does between its two steps. */
type Order =
  'plain' | 'retry' | 'nap' | 'ask' | 'die' | 'sleep all year' | 'ask all year' | 'with options' | 'due next year';

/** Failures are part of the mix, so they are not logged. */
const QUIET = { onFailed: (): void => undefined };
const FORTNIGHT = { maxAgeMs: 14 * DAY_MS };
/** Makes records large enough to fill small segments within weeks. */
const TEXT = 'x'.repeat(500);

export class Shop {
  /** How often each step has run, by job and step. */
  readonly stepRuns: Map<string, number> = new Map();
  /** How often each kind of work was done. */
  readonly done: Map<string, number> = new Map();
  readonly #node: AgingNode;
  readonly #client: Client;
  readonly #outbox: Outbox;
  /** The ids of the jobs that the next round answers or redrives. */
  readonly #asking: string[] = [];
  readonly #dying: string[] = [];
  readonly #askingAllYear: string[] = [];
  #isYearOver = false;

  constructor(node: AgingNode) {
    this.#node = node;
    this.#client = node.client;
    this.#outbox = node.client.outbox('checkout', { check: () => 'rollback' });
  }

  async open(days: number): Promise<void> {
    const client = this.#client;
    const { admin } = client;
    await admin.setUser({ name: 'operator', admin: true });
    await admin.createToken('operator');
    await admin.setUser({ name: 'backend', append: ['events'] });
    for (const name of ['orders', 'orders.dead', 'mails.dead', 'events', 'events.dead', 'payments', 'receipts']) {
      await admin.ensureTopic({ name, retention: FORTNIGHT });
    }
    // A topic remembers the ends of a limited number of deleted queues. The weekly visitors alone would not reach it.
    for (let former = 0; former < QUEUES_PER_TOPIC_MAX; former += 1) {
      await admin.ensureQueue({ topic: 'events', name: `former-${former}` });
      await admin.deleteQueue('events', `former-${former}`);
    }
    await admin.ensureTopic({ name: 'mails', streams: true, retention: FORTNIGHT });
    await admin.ensureTopic({ name: 'exports', streams: true, retention: { settled: true } });
    // A dead job ends with its letter.
    await admin.ensureTopic({ name: 'exports.dead', retention: { maxAgeMs: 2 * days * DAY_MS } });
    await admin.ensureTopic({ name: 'ticks', retention: { maxRecords: 4 } });
    await admin.ensureTopic({ name: 'logs', retention: { maxBytes: 100_000 } });
    await admin.ensureTopic({
      name: 'chats',
      streams: true,
      retention: { streamIdleMs: 10 * DAY_MS, trimDeleted: true },
    });
    await admin.ensureTopic({ name: 'prices', compaction: {}, retention: FORTNIGHT });
    const retries = { maxDeliveries: 2, backoffMs: [10] };
    await admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, ...retries });
    await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, perKey: 1, ...retries });
    await admin.ensureQueue({ topic: 'exports', name: 'run', history: true, ...retries });

    const orders = client.topic('orders', json<Order>());
    orders.queue('ship').work((job) => this.#ship(job, days), QUIET);
    const mails = client.topic('mails', json<string>());
    mails.queue('send').work(async (job) => {
      await this.#step(job, 'render');
      if (job.value === 'bounces') throw new Error('no such mailbox');
      this.#count(`mail ${job.value}`);
    }, QUIET);
    const exports = client.topic('exports', json<string>());
    exports.queue('run').work(async (job) => {
      await this.#step(job, 'query');
      job.progress(0.5);
      if (job.value === 'dead all year' && !this.#isYearOver) throw new Error('no such bucket');
      this.#count(`export ${job.value}`);
      return TEXT;
    }, QUIET);
    await client.schedule('tick', { everyMs: 12 * HOUR_MS }, { topic: 'ticks', value: TEXT });
    await client.schedule('report', { cron: '0 3 * * *' }, () => this.#count('report'));

    for (let left = 2; left > 0; left -= 1) {
      await orders.enqueue({ value: 'sleep all year' });
      this.#askingAllYear.push((await orders.enqueue({ value: 'ask all year' })).id);
      await exports.enqueue({ value: 'dead all year' });
      const afterMs = (days + 2) * DAY_MS;
      await orders.enqueue({ value: 'due next year', key: 'ada', name: `renewal-${left}`, afterMs, priority: 1 });
    }
  }

  async work(round: number): Promise<void> {
    await this.#jobs(round);
    await this.#records(round);
    await this.#transactions(round);
    await this.#visit(round);
  }

  /** Answers the jobs that have waited all year, and redrives the dead ones. */
  async endYear(): Promise<void> {
    this.#isYearOver = true;
    this.#asking.push(...this.#askingAllYear);
    await this.#resumeOrders();
    await this.#client.admin.redriveQueue('exports', 'run');
  }

  async #ship(job: Job<Order, string>, days: number): Promise<void> {
    const { value } = job;
    await this.#step(job, 'charge');
    if (value === 'retry' && job.deliveries === 1) throw new Error('the carrier is busy');
    if (value === 'nap') await job.sleep('grace', 10 * DAY_MS);
    if (value === 'sleep all year') await job.sleep('grace', (days + 2) * DAY_MS);
    if (value === 'ask' || value === 'ask all year') await job.waitFor('approval');
    if (value === 'die' && this.#count(`attempt ${job.id}`) <= 2) throw new Error('out of stock');
    await this.#step(job, 'pack');
    this.#count(`order ${value}`);
  }

  async #jobs(round: number): Promise<void> {
    const client = this.#client;
    const orders = client.topic('orders', json<Order>());
    for (const value of ['plain', 'retry', 'nap'] as const) await orders.enqueue({ value, key: `customer-${round}` });
    const job = { value: 'with options', key: `customer-${round}`, name: 'refill', afterMs: 24 * DAY_MS } as const;
    await orders.enqueue(job);
    await orders.enqueue({ ...job, replace: true, keepNameMs: 5 * DAY_MS, priority: round % 4, maxDeliveries: 3 });
    await this.#resumeOrders();
    this.#asking.push((await orders.enqueue({ value: 'ask' })).id);
    this.#dying.push((await orders.enqueue({ value: 'die' })).id);

    const mails = client.topic('mails', json<string>());
    await mails.enqueue({ name: `receipt-${round}`, value: 'named' });
    await mails.enqueue({ name: `reminder-${round}`, value: 'delayed' }, { afterMs: 10 * DAY_MS });
    await mails.enqueue({ name: `offer-${round}`, value: 'canceled' }, { afterMs: 10 * DAY_MS });
    await client.admin.dropJobs('mails', 'send', { name: `offer-${round}` });
    // Nobody redrives or drops these.
    await mails.enqueue({ key: `stranger-${round}`, value: 'bounces' });
    await (await this.#outbox.prepare({ topic: mails, name: `invoice-${round}`, value: 'prepared' })).commit();
    await (await this.#outbox.prepare({ topic: mails, value: 'rolled back' })).rollback();

    const exports = client.topic('exports', json<string>());
    await exports.queue('run').result((await exports.enqueue({ name: `export-${round}`, value: 'named' })).id);
  }

  async #resumeOrders(): Promise<void> {
    const queue = this.#client.topic('orders').queue('ship');
    for (const id of this.#asking.splice(0)) await queue.answer(id, 'approval', true);
    for (const job of this.#dying.splice(0)) await this.#client.admin.redriveQueue('orders', 'ship', { job });
  }

  async #records(round: number): Promise<void> {
    const client = this.#client;
    const events = client.topic('events', json<string>());
    await events.appendLater({ key: `user-${round}`, value: TEXT }, { afterMs: 2 * DAY_MS });
    await (await events.appendLater({ value: TEXT }, { afterMs: 5 * DAY_MS })).cancel();
    await client.topic('logs', json<string>()).append({ value: TEXT.repeat(10) });
    const prices = client.topic('prices', utf8);
    for (const key of ['gold', `share-${round}`]) await prices.append({ key, value: TEXT });
    await prices.append({ key: `share-${round - 1}`, value: '', isNull: true });
    const chats = client.topic('chats', json<string>());
    // A stream that lives all year is trimmed, or it would keep the whole log.
    const { offset } = await chats.stream('lobby').append(TEXT);
    await chats.stream('lobby').trim(offset!);
    for (const name of [`idle-${round}`, `closed-${round}`, `deleted-${round}`]) await chats.stream(name).append(TEXT);
    await chats.stream(`closed-${round}`).close();
    await chats.stream(`deleted-${round}`).delete();
  }

  async #transactions(round: number): Promise<void> {
    const payments = this.#client.topic('payments', utf8);
    await payments.appendBatch(Array(PAYMENTS).fill({ value: 'paid' }));
    const subscription = payments.subscribe({ group: 'receipts', from: 'earliest' });
    await subscription.run(
      ({ records, append }) => {
        append({ topic: this.#client.topic('receipts', utf8), value: TEXT });
        if (records[0]!.offset + 1 === round * PAYMENTS) void subscription.drain();
      },
      { exactlyOnce: true, maxRecords: 1 },
    );
  }

  /** A process that lives for a moment, with a user, topic, queues, groups, locks and a schedule of its own. */
  async #visit(round: number): Promise<void> {
    const { admin } = this.#client;
    const name = `visitor-${round}`;
    await admin.createToken('backend', { expiresInMs: DAY_MS });
    await admin.setUser({ name, admin: true });
    const visitor = this.#node.connect({ auth: { token: (await admin.createToken(name)).token } });
    await visitor.admin.ensureTopic({ name, retention: FORTNIGHT });
    await visitor.admin.ensureQueue({ topic: name, name, deadLetters: false });
    await visitor.admin.ensureQueue({ topic: 'events', name, expiresAfterMs: DAY_MS });
    for (const topic of [visitor.topic(name, json<string>()), visitor.topic('events', json<string>())]) {
      const producer = topic.producer();
      await producer.send({ key: name, value: TEXT });
      await producer.close();
      await new Promise<void>((resolve) => {
        const worker = topic.queue(name).work(({ key }) => {
          if (key === name) resolve(worker.drain());
        });
      });
    }
    for (const options of [{ group: 'billing' }, { group: `group-${round}`, expiresAfterMs: DAY_MS }]) {
      const subscription = visitor.topic('events', json<string>()).subscribe({ ...options, from: 'earliest' });
      for await (const { key } of subscription) if (key === name) void subscription.drain();
    }
    for (const lock of ['nightly', `lock-${round}`]) await (await visitor.lock(lock)).release();
    const schedule = await visitor.schedule(name, { everyMs: HOUR_MS }, { topic: name, value: TEXT });
    await schedule.stop();
    await visitor.topic(SCHEDULES_TOPIC).stream(name).delete();
    await visitor.admin.deleteTopic(name);
    await visitor.close();
    await admin.deleteUser(name);
  }

  async #step(job: Job<unknown, string>, name: string): Promise<void> {
    const key = `${job.id} ${name}`;
    await job.step(name, () => {
      this.stepRuns.set(key, (this.stepRuns.get(key) ?? 0) + 1);
      return TEXT;
    });
  }

  #count(what: string): number {
    const count = (this.done.get(what) ?? 0) + 1;
    this.done.set(what, count);
    return count;
  }
}
