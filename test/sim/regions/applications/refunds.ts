/**
 * A queue with history. Results, drops and steps from before a recovery point survive the move, even if the job
 * completed afterward, and a job that no worker has finished never reads as completed.
 */
import type { Job } from '../../../../src/client/queue/job.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import { isFinishedState, type JobStatus, stepsTopicOf } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { SESSION_MS, type Work } from '../../groups/members.ts';
import { none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import {
  type Application,
  type ApplicationContext,
  type Fork,
  type NewClient,
  repeat,
  runMembers,
} from './application.ts';

const TOPIC = 'refunds';
const QUEUE = 'pay';
const SETTINGS = {
  holdMs: SESSION_MS,
  maxDeliveries: 10_000,
  backoffMs: [20],
  deadLetters: false,
  history: true,
} as const;

interface Refund {
  readonly id: string;
  /** What its handlers have returned, in any region. */
  readonly results: Set<unknown>;
  /** The stored result of its step, and its final status. Both are forgotten if they follow the recovery point. */
  step?: number;
  end?: string;
}

export class Refunds implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }, { name: stepsTopicOf(TOPIC), isFedByNodes: true }];
  readonly #context: ApplicationContext;
  /** The delivered jobs that have survived, by their values. */
  readonly #refunds = new Map<string, Refund>();
  #count = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    await admin.ensureTopic({ name: TOPIC });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...SETTINGS });
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      const queue = client.sdk.topic(TOPIC, utf8).queue(QUEUE);
      return {
        run: () => queue.work((job) => this.#handle(client, job), { signal: stopping.signal }).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    const watch = async (): Promise<void> => {
      for (; !it.world.isOver; await it.sleep(100)) {
        const open = [...this.#refunds.values()].filter(({ end }) => end === undefined);
        await Promise.all(open.map((refund) => this.#observe(it, refund, 100).catch(none)));
      }
    };
    await Promise.all([
      repeat(it, 300, () =>
        it.sdk
          .topic(TOPIC, utf8)
          .append({ value: `refund ${this.#count++}` })
          .catch(none),
      ),
      watch(),
      runMembers({ it, slots: ['payer1', 'payer2'], newClient, workOf }),
    ]);
  }

  moved({ lost }: Fork): void {
    for (const { value } of lost(TOPIC)) this.#refunds.delete(value);
  }

  async check(it: SimClient): Promise<void> {
    await Promise.all([...this.#refunds.values()].map((refund) => this.#observe(it, refund, 0)));
  }

  remaining(): string | undefined {
    const open = this.#context.lineage
      .recordsOf(TOPIC)
      .find(({ value }) => this.#refunds.get(value)?.end === undefined);
    return open && `${open.value} at ${TOPIC}/0@${open.offset} has not finished`;
  }

  async #observe({ sdk }: SimClient, refund: Refund, waitMs: number): Promise<void> {
    const { anomalies, journal } = this.#context.world;
    const { id: job, end, results } = refund;
    const { state, result, resultOmitted }: JobStatus = await sdk.admin.run('jobResult', {
      topic: TOPIC,
      queue: QUEUE,
      job,
      waitMs,
    });
    const status = `${state} with ${resultOmitted ?? result}`;
    if (end !== undefined && end !== status) anomalies.add('changed-result', `job ${job} was ${end}, and is ${status}`);
    // A completion after the recovery point may have been copied without its history.
    const isPossible = resultOmitted === undefined ? results.has(result) : results.size > 0;
    if (state === 'completed' && !isPossible) anomalies.add('false-completion', `job ${job} is ${status}`);
    if (refund.end !== undefined || !isFinishedState(state)) return;
    refund.end = status;
    journal.note(() => delete refund.end);
  }

  async #handle(it: SimClient, job: Job<string, string>): Promise<unknown> {
    const { world, jobs } = this.#context;
    jobs.delivered(job.value, job);
    const refund: Refund = this.#refunds.get(job.value) ?? { id: job.id, results: new Set() };
    this.#refunds.set(job.value, refund);
    const step = await job.step('transfer', () => this.#count++);
    if (refund.step === undefined) world.journal.note(() => delete refund.step);
    else if (refund.step !== step) world.anomalies.add('broken-step', `the step of ${job.value} has run again`);
    refund.step = step;
    await it.sleep(it.random.below(it.random.pick([20, 1_000])));
    if (it.random.chance(0.2)) return await job.reject('no account').catch(none);
    const result = `receipt ${this.#count++}`;
    refund.results.add(result);
    return result;
  }
}
