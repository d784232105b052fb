/** A queue whose settled records are removed, and whose jobs append invoices. A backup has each job or its invoice. */
import type { Job } from '../../../../src/client/queue/job.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { SESSION_MS, type Work } from '../../groups/members.ts';
import { none } from '../../queues/settling.ts';
import type { Committed } from '../committed-records.ts';
import type { TopicRules } from '../lineage.ts';
import {
  type Application,
  type ApplicationContext,
  type Fork,
  type NewClient,
  repeat,
  runMembers,
} from './application.ts';

const TOPIC = 'sales';
const INVOICES = 'sales-invoices';
const QUEUE = 'bill';
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 10_000, backoffMs: [20], deadLetters: false } as const;
/** Fills a segment with three records. */
const PADDING = '.'.repeat(3_000);

export class Sales implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC, removesSettled: true }, { name: INVOICES }];
  readonly #context: ApplicationContext;
  /** The jobs that may stay done although their invoices, which were appended after a recovery point, are lost. */
  readonly #excused = new Set<string | undefined>();
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    await admin.ensureTopic({ name: INVOICES });
    await admin.ensureTopic({ name: TOPIC, retention: { settled: true } });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...SETTINGS });
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      const queue = client.sdk.topic(TOPIC, utf8).queue(QUEUE);
      const options = { concurrency: 8, signal: stopping.signal };
      return {
        run: () => queue.work((job) => this.#handle(client, job), options).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    const sell = (): Promise<unknown> =>
      it.sdk
        .topic(TOPIC, utf8)
        .append({ key: `sale ${this.#made++}`, value: PADDING })
        .catch(none);
    await Promise.all([repeat(it, 300, sell), runMembers({ it, slots: ['clerk'], newClient, workOf })]);
  }

  moved({ isRestore, warnings, lost }: Fork): void {
    const isReported = warnings.some((line) => line.includes(`${INVOICES}/0 has no leader`));
    if (isRestore !== true || isReported) for (const { key } of lost(INVOICES)) this.#excused.add(key);
  }

  async check({ sdk }: SimClient): Promise<void> {
    const { earliest } = await sdk.topic(TOPIC).tail();
    const gone = this.#unbilled().find(({ offset }) => offset < earliest);
    if (gone !== undefined)
      this.#context.world.anomalies.add('lost-job', `${gone.key} has neither a record nor an invoice`);
  }

  remaining(): string | undefined {
    const [open] = this.#unbilled();
    return open && `${open.key} at ${TOPIC}/0@${open.offset} has no invoice`;
  }

  #unbilled(): readonly Committed[] {
    const { lineage } = this.#context;
    const billed = new Set(lineage.recordsOf(INVOICES).map(({ key }) => key));
    return lineage.recordsOf(TOPIC).filter(({ key }) => !billed.has(key) && !this.#excused.has(key));
  }

  async #handle(it: SimClient, job: Job<string, string>): Promise<void> {
    const { jobs } = this.#context;
    const key = job.key!;
    jobs.delivered(key, job);
    await it.sleep(it.random.below(600));
    const ack = await it.sdk.topic(INVOICES, utf8).append({ key, value: 'invoice' }).catch(none);
    await (ack === undefined ? job.retry().catch(none) : jobs.ack(key, job));
  }
}
