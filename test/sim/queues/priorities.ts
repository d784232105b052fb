/**
 * One worker serves an urgent and a bulk queue during the faults, within one concurrency limit. Afterward, the same
 * worker must skip the urgent queue while it is paused, work off a backlog in the documented order, and give the
 * urgent queue its rate.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { none, settleDelayed, untilOver } from './settling.ts';

const TOPICS = ['urgent', 'bulk'] as const;
const QUEUE = 'send';
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 1_000, backoffMs: [50], deadLetters: false as const };
const JOBS_PER_TURN = 9;
const BACKLOG = { urgent: 3 * JOBS_PER_TURN, bulk: 6 };
/** Within this time, a busy worker returns the jobs that its long polls have fetched. */
const BUSY_MS = 1_500;
/** An election after the faults can make a queue unavailable, so a wrong order counts only if it is repeated. */
const BACKLOGS_MAX = 2;
/** For how long a rate is measured, and how long a bulk job takes meanwhile. */
const RATE_MS = 4_000;
const BULK_MS = 100;

type TopicName = (typeof TOPICS)[number];

export const PRIORITIES: Workload = {
  name: 'prioritized-worker',
  chance: 0.04,
  settleMs: 60_000,
  create: (context) => ({ run: (it) => new Mailer(it, context).run() }),
};

class Mailer {
  readonly #it: SimClient;
  readonly #fail: WorkloadContext['fail'];
  readonly #concurrency: number;
  readonly #isStrict: boolean;
  readonly #partitions: number;
  /** The values of the acknowledged jobs that no handler has completed. */
  readonly #open = { urgent: new Set<string>(), bulk: new Set<string>() };
  readonly #completed = new Set<string>();
  /** The topics of the jobs, in the order in which they started. */
  readonly #started: string[] = [];
  #appended = 0;
  #running = 0;
  /** While it is set, handlers do not end. */
  #isBlocked = false;
  #bulkMs = 0;

  constructor(it: SimClient, { fail }: WorkloadContext) {
    this.#it = it;
    this.#fail = fail;
    this.#concurrency = it.random.pick([1, 3]);
    this.#isStrict = it.random.chance(0.5);
    this.#partitions = it.random.pick([1, 2]);
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk, world } = it;
    for (const topic of TOPICS) {
      await retry(it, [], () => sdk.admin.ensureTopic({ name: topic, partitions: this.#partitions }));
      await retry(it, [], () => sdk.admin.ensureQueue({ topic, name: QUEUE, ...SETTINGS }));
    }
    const queues = TOPICS.map((topic) => sdk.topic(topic, utf8).queue(QUEUE));
    const options = { concurrency: this.#concurrency, strict: this.#isStrict };
    const worker = sdk.work(queues, ({ topic, value }) => this.#handle(topic, String(value)), options);
    while (!world.isHealed) {
      await this.#append(random.pick(TOPICS), 1 + random.below(4)).catch(none);
      await it.sleep(random.below(600));
    }
    await untilOver(it);
    await this.#checkPause();
    await this.#checkOrder();
    await this.#checkRate();
    await worker.drain().catch(none);
  }

  async #handle(topic: string, value: string): Promise<void> {
    const it = this.#it;
    this.#started.push(topic);
    this.#running += 1;
    if (this.#running > this.#concurrency) {
      this.#fail(new Violation(`${this.#running} jobs run in a worker with a concurrency of ${this.#concurrency}`));
    }
    if (topic === 'bulk' && this.#bulkMs > 0) await it.sleep(this.#bulkMs);
    do await it.sleep(this.#isBlocked ? 100 : it.random.below(20));
    while (this.#isBlocked);
    this.#running -= 1;
    if (!it.world.isHealed && it.random.chance(0.1)) throw new Error('The mail server is busy.');
    this.#completed.add(value);
  }

  async #append(topic: TopicName, count: number): Promise<void> {
    const partition = this.#it.random.below(this.#partitions);
    const values = Array.from({ length: count }, () => `${topic} ${this.#appended++}`);
    await this.#it.sdk.topic(topic, utf8).appendBatch(values.map((value) => ({ value, partition })));
    for (const value of values) this.#open[topic].add(value);
  }

  #fill(topic: TopicName, count: number): Promise<void> {
    return retry(this.#it, [], () => this.#append(topic, count));
  }

  /** Waits until every acknowledged job of these topics has been handled. */
  #untilHandled(topics: readonly TopicName[]): Promise<void> {
    return settleDelayed(this.#it, () => {
      const open = topics.flatMap((topic) => [...this.#open[topic]]).find((value) => !this.#completed.has(value));
      return open && `a worker with priorities has not handled job "${open}"`;
    });
  }

  async #checkPause(): Promise<void> {
    const it = this.#it;
    await retry(it, [], () => it.sdk.admin.setQueue('urgent', QUEUE, { paused: true }));
    for (const topic of TOPICS) await this.#fill(topic, 2);
    await this.#untilHandled(['bulk']);
    await retry(it, [], () => it.sdk.admin.setQueue('urgent', QUEUE, { paused: false }));
    await this.#untilHandled(TOPICS);
  }

  async #checkOrder(): Promise<void> {
    const orders: string[] = [];
    while (orders.length < BACKLOGS_MAX) {
      const order = await this.#workOffBacklog();
      const early = order.slice(0, order.lastIndexOf('urgent')).filter((topic) => topic === 'bulk').length;
      // The credit from earlier jobs, and concurrent jobs, move the count by up to one round.
      if (this.#isStrict ? early === 0 : Math.abs(early - BACKLOG.urgent / JOBS_PER_TURN) <= 1) return;
      orders.push(order.map((topic) => topic[0]).join(''));
      this.#it.count('backlog out of order');
    }
    const worker = `a worker with strict: ${this.#isStrict}`;
    throw new Violation(`${worker} has started urgent and bulk jobs in the orders ${orders.join(' and ')}`);
  }

  async #checkRate(): Promise<void> {
    const it = this.#it;
    const ratePerSecond = it.random.pick([1, 2, 3]);
    const expected = (ratePerSecond * RATE_MS) / 1_000;
    await retry(it, [], () => it.sdk.admin.setQueue('urgent', QUEUE, { ratePerSecond }));
    this.#bulkMs = BULK_MS;
    const counts: number[] = [];
    while (counts.length < BACKLOGS_MAX) {
      await this.#fill('bulk', (this.#concurrency * RATE_MS) / BULK_MS);
      await this.#fill('urgent', 2 * expected);
      const first = this.#started.length;
      await it.sleep(RATE_MS);
      const count = this.#started.slice(first).filter((topic) => topic === 'urgent').length;
      // Each end of the period may gain a job.
      if (count >= 0.7 * expected && count <= expected + 2) return;
      counts.push(count);
    }
    throw new Violation(`beside bulk jobs, ${counts.join(' and ')} urgent jobs have started instead of ${expected}`);
  }

  /** Fills both queues while all slots are occupied, and returns the order in which those jobs then start. */
  async #workOffBacklog(): Promise<readonly string[]> {
    this.#isBlocked = true;
    await this.#fill('urgent', this.#concurrency);
    await settleDelayed(this.#it, () =>
      this.#running < this.#concurrency ? 'a worker leaves slots unused' : undefined,
    );
    for (const topic of TOPICS) await this.#fill(topic, BACKLOG[topic]);
    await this.#it.sleep(BUSY_MS);
    const first = this.#started.length;
    this.#isBlocked = false;
    await this.#untilHandled(TOPICS);
    return this.#started.slice(first);
  }
}
