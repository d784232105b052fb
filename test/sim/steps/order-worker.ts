/** A worker whose handler runs steps and waits for answers, as the value of each job says. */
import type { Job } from '../../../src/client/queue/job.ts';
import { json } from '../../../src/client/records/codec.ts';
import { TIMED_OUT } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { none } from '../queues/settling.ts';
import { type Order, type Part, QUEUE, TOPIC } from './orders.ts';
import type { Attempt, StepOracle } from './step-oracle.ts';

/** Longer than all the time that a run skips. */
const PARKED_MS = 1_000 * 86_400_000;
/** Sleeps and timeouts last about as long as people take to answer. */
const LIMIT_MS_MAX = 1_500;

export class OrderWorker implements Work {
  readonly #it: SimClient;
  readonly #oracle: StepOracle;
  readonly #results: readonly ((run: number) => unknown)[];
  readonly #stopping = new AbortController();

  constructor(it: SimClient, oracle: StepOracle, results: readonly ((run: number) => unknown)[]) {
    this.#it = it;
    this.#oracle = oracle;
    this.#results = results;
  }

  async run(): Promise<void> {
    const { random, sdk } = this.#it;
    const options = {
      ...random.pick([{ concurrency: 2 }, { concurrency: 10, waitForHandler: false }]),
      timeoutMs: random.pick([SESSION_MS, 60_000, 60_000]),
      signal: this.#stopping.signal,
    };
    const queue = sdk.topic(TOPIC, json<Order>()).queue(QUEUE);
    await queue.work((job) => this.#handle(job), options).closed.catch(none);
  }

  drain(): void {
    this.#stopping.abort();
  }

  async #handle(job: Job<Order, unknown>): Promise<void> {
    const attempt = this.#oracle.began(this.#it, job);
    try {
      for (const [at, part] of job.value.parts.entries()) {
        await this.#do(attempt, part, `${part}${at}`);
        if (attempt.isPostponed) return;
      }
      this.#oracle.finished(attempt);
      this.#it.count('job with steps done');
    } finally {
      attempt.running -= 1;
    }
  }

  async #do(attempt: Attempt, part: Part, name: string): Promise<unknown> {
    const { random } = this.#it;
    switch (part) {
      case 'step':
        return await this.#step(attempt, name);
      case 'parallel':
        return await Promise.all(['a', 'b', 'c'].map((branch) => this.#step(attempt, name + branch)));
      case 'wait':
        return await this.#waitFor(attempt, name);
      case 'either': {
        const first = Promise.any([`${name} canceled`, name].map((each) => this.#waitFor(attempt, each)));
        return await (random.chance(0.5) ? first : first.catch(({ errors }) => Promise.reject(errors[0])));
      }
      case 'beside':
        return await Promise.all([this.#step(attempt, name), this.#waitFor(attempt, name)]);
      case 'fallback':
        // The refusal of the wait would end the job, unless the step's own error leaves the handler.
        return await this.#step(attempt, name, 0.5).catch((error) =>
          this.#waitFor(attempt, name).catch(() => Promise.reject(error)),
        );
      case 'nap':
        return random.chance(0.5) && (await this.#postpone(attempt, random.below(200)));
      case 'park':
        await this.#postpone(attempt, PARKED_MS);
        return this.#oracle.parked(attempt);
      case 'sleep':
        return await attempt.job.sleep(name, random.below(LIMIT_MS_MAX));
      case 'timeout':
        return await this.#waitWithTimeout(attempt, name);
      case 'remind': {
        const { job, story } = attempt;
        const winner = await Promise.race([job.waitFor<string>(name), job.sleep(name, random.below(LIMIT_MS_MAX))]);
        if (winner !== undefined) this.#oracle.answered(story, name, winner);
        return this.#oracle.raceEnded(story, name, winner ?? 'the sleep');
      }
      default:
        await this.#nest(attempt, part, name);
        await this.#step(attempt, `${name}a`);
        return await this.#step(attempt, `${name}b`);
    }
  }

  #nest(attempt: Attempt, part: 'deadline' | 'quorum' | 'both', name: string): Promise<unknown> {
    const [answer, never] = [name, `${name} canceled`].map((each) => this.#waitFor(attempt, each));
    const sleep = attempt.job.sleep(name, this.#it.random.below(LIMIT_MS_MAX));
    if (part === 'deadline') return Promise.race([Promise.all([answer, never]), sleep]);
    if (part === 'quorum') return Promise.race([Promise.all([answer, sleep]), never]);
    return Promise.all([Promise.race([never, sleep]), answer]);
  }

  /** People seldom answer close to a deadline, so the worker sends answers itself, at a timeout and after it. */
  async #waitWithTimeout({ job, story }: Attempt, name: string): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    const send = async (): Promise<void> => {
      await it.sleep(random.below(30));
      story.questions.get(name)!.sent.add('worker');
      const sent = await sdk.topic(TOPIC).queue(QUEUE).answer(job.id, name, 'worker').catch(none);
      if (sent !== undefined) this.#oracle.answered(story, name, 'worker');
    };
    const isClose = random.chance(0.5);
    const sending = isClose && send();
    try {
      const answer = await job.waitFor<string>(name, { timeoutMs: isClose ? 0 : random.below(LIMIT_MS_MAX) });
      this.#oracle.answered(story, name, answer ?? TIMED_OUT);
      if (answer !== undefined) return;
      it.count('wait timed out');
      await send();
    } finally {
      await sending;
    }
  }

  async #postpone(attempt: Attempt, afterMs: number): Promise<void> {
    attempt.isPostponed = true;
    await attempt.job.postpone({ afterMs });
  }

  async #step(attempt: Attempt, name: string, failureChance = 0.15): Promise<void> {
    const it = this.#it;
    const { random, world } = it;
    const result = await attempt.job.step(name, async (key) => {
      const run = this.#oracle.stepBegan(attempt, name, key);
      attempt.running += 1;
      await it.sleep(random.below(random.chance(0.03) ? 2 * SESSION_MS : random.pick([5, 5, 200])));
      attempt.running -= 1;
      // The oracle does not learn of this result, so step() must never return it.
      if (attempt.job.signal.aborted && random.chance(0.7)) return 'half done';
      if (!world.isOver && random.chance(failureChance)) throw new Error(`${name} has failed`);
      const make = random.pick(this.#results);
      this.#oracle.stepReturns(attempt, name, make(run));
      return make(run);
    });
    this.#oracle.stepResolved(attempt, name, result);
  }

  /** Not async: Promise.any() must get a promise that is derived from that of waitFor(). */
  #waitFor(attempt: Attempt, name: string): Promise<void> {
    const ended = this.#oracle.waiting(attempt, name);
    return attempt.job.waitFor<string>(name).then(ended, (error: Error) => {
      if (error.message.includes(`waits for ${JSON.stringify(name)}`)) ended(undefined);
      throw error;
    });
  }
}
