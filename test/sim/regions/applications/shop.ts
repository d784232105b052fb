/** Jobs with steps that wait for people (P25). The workers and the oracle are those of the `steps` workload. */
import type { Job } from '../../../../src/client/queue/job.ts';
import { json } from '../../../../src/client/records/codec.ts';
import { MARKS } from '../../../../src/partition/streams/index-range.ts';
import { answerStreamOf, LogError, stepsTopicOf } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { SESSION_MS } from '../../groups/members.ts';
import { none } from '../../queues/settling.ts';
import { OrderWorker } from '../../steps/order-worker.ts';
import { type Order, type Part, QUEUE, someParts, someResults, TOPIC } from '../../steps/orders.ts';
import { type Attempt, type OrderStory, StepOracle, type StepStory } from '../../steps/step-oracle.ts';
import { leaveGarbage } from '../../streams/reclaiming.ts';
import type { TopicRules } from '../lineage.ts';
import {
  type Application,
  type ApplicationContext,
  type Fork,
  type NewClient,
  repeat,
  runMembers,
} from './application.ts';

const STEPS_TOPIC = stepsTopicOf(TOPIC);
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 10_000, backoffMs: [10, 100], deadLetters: false } as const;

export class Shop implements Application {
  readonly topics: readonly TopicRules[];
  /** The steps topic is trimmed, and its streams are relocated, within seconds. */
  readonly #isReclaimed: boolean;
  readonly #context: ApplicationContext;
  readonly #oracle: MovingStepOracle;
  readonly #parts: readonly Part[];
  readonly #results: ReturnType<typeof someResults>;
  /** The streams of the answers that the current region has. Nobody gives these again. */
  #answered = new Set<string>();
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#oracle = new MovingStepOracle(context);
    this.#parts = someParts(context.random).filter((part) => part !== 'park');
    this.#results = someResults(context.random);
    this.#isReclaimed = context.world.plan.has('reclaiming');
    const rules = { isFedByNodes: this.#isReclaimed, isReclaimed: this.#isReclaimed };
    this.topics = [{ name: TOPIC }, { name: STEPS_TOPIC, ...rules }];
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    await admin.ensureTopic({ name: TOPIC });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, steps: true, ...SETTINGS });
    if (this.#isReclaimed) await admin.setRetention(STEPS_TOPIC, { streamIdleMs: 500 });
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): OrderWorker => new OrderWorker(client, this.#oracle, this.#results);
    await Promise.all([
      repeat(it, 600, () => this.#order(it)),
      this.#answerAll(it),
      this.#isReclaimed && leaveGarbage(it, STEPS_TOPIC),
      runMembers({ it, slots: ['shipper1', 'shipper2'], newClient, workOf }),
    ]);
  }

  moved({ lost }: Fork): void {
    this.#oracle.moved(new Set(lost(TOPIC).map(({ value }) => nameOf(value))));
    this.#answered = new Set();
    for (const { key, mark, isAbsent } of this.#context.lineage.recordsOf(STEPS_TOPIC)) {
      if (mark === MARKS.delete) this.#answered.delete(key!);
      else if (isAbsent !== true) this.#answered.add(key!);
    }
  }

  remaining(): string | undefined {
    const open = this.#context.lineage.recordsOf(TOPIC).find(({ value }) => !this.#oracle.done.has(nameOf(value)));
    return open && `the job at ${TOPIC}/0@${open.offset} has all its answers and is not done: ${open.value}`;
  }

  async #order({ random, sdk }: SimClient): Promise<void> {
    const parts = Array.from({ length: 1 + random.below(3) }, () => random.pick(this.#parts));
    const value = { name: `order ${this.#made++}`, parts };
    await sdk.topic(TOPIC, json<Order>()).append({ value }).catch(none);
  }

  /** People answer slowly, under the id that the job had when it was delivered. */
  async #answerAll(it: SimClient): Promise<void> {
    const { world, random } = it;
    for (; !world.isOver; await it.sleep(200)) {
      for (const story of this.#oracle.unfinished) {
        for (const name of story.questions.keys()) {
          const isDue = !world.isOver && (world.isHealed || random.chance(0.1));
          if (isDue && !this.#answered.has(answerStreamOf(QUEUE, story.id, name))) await this.#answer(it, story, name);
        }
      }
    }
  }

  async #answer(it: SimClient, story: OrderStory, name: string): Promise<void> {
    const person = `person ${this.#context.world.effects.moved ?? 0}`;
    story.questions.get(name)!.sent.add(person);
    try {
      await it.sdk.topic(TOPIC).queue(QUEUE).answer(story.id, name, person);
      this.#oracle.answered(story, name, person);
      it.count('job answered');
    } catch (error) {
      none(error);
      if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT') return;
    }
    this.#answered.add(answerStreamOf(QUEUE, story.id, name));
  }
}

/** Tells the journal what the oracle learns. */
class MovingStepOracle extends StepOracle {
  /** The names of the jobs whose handler has reached its end, in any region. */
  readonly done: Set<string> = new Set();
  readonly #context: ApplicationContext;
  readonly #stories = new Set<OrderStory>();

  constructor(context: ApplicationContext) {
    super((error) => context.world.anomalies.add('broken-step', (error as Error).message));
    this.#context = context;
  }

  override began(worker: SimClient, job: Job<Order, unknown>): Attempt {
    this.#context.jobs.delivered(job.value.name, job);
    const attempt = super.began(worker, job);
    this.#stories.add(attempt.story);
    return attempt;
  }

  override finished(attempt: Attempt): void {
    super.finished(attempt);
    const { name } = attempt.job.value;
    this.done.add(name);
    void this.#context.jobs.ack(name, attempt.job);
  }

  override stepResolved(attempt: Attempt, name: string, result: unknown): void {
    const step = attempt.story.steps.get(name);
    if (step !== undefined && step.stored === undefined) this.#context.world.journal.note(() => delete step.stored);
    super.stepResolved(attempt, name, result);
  }

  protected override fellBack(step: StepStory): void {
    this.#context.world.journal.note(() => delete step.hasFallenBack);
    super.fellBack(step);
  }

  override answered(story: OrderStory, name: string, answer: string): void {
    const question = story.questions.get(name);
    if (question !== undefined && question.first === undefined)
      this.#context.world.journal.note(() => delete question.first);
    super.answered(story, name, answer);
  }

  moved(lost: ReadonlySet<string>): void {
    for (const story of this.#stories) {
      const { name } = story.order;
      story.attempts.length = 0;
      story.isFinished = lost.has(name) || this.#context.jobs.hasEnded(name);
    }
  }
}

function nameOf(value: string): string {
  return (JSON.parse(value) as Order).name;
}
