/**
 * Jobs with steps that wait for people. Workers die and stall, two people answer early, late and against each other,
 * hours pass, and the steps topic gets any retention. After the faults every question is answered, and every job has
 * to finish.
 */
import { json } from '../../../src/client/records/codec.ts';
import { jobIdOf, LogError, stepsTopicOf } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS } from '../groups/members.ts';
import { listOf, none, settle, untilOver } from '../queues/settling.ts';
import { leaveGarbage, ReclaimOracle } from '../streams/reclaiming.ts';
import { HOUR_MS } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { OrderWorker } from './order-worker.ts';
import { allowed, type Order, QUEUE, someParts, someResults, TIMED, TOPIC } from './orders.ts';
import { type OrderStory, StepOracle } from './step-oracle.ts';

/** Producers are forgotten after a week, and other workloads skip time too. */
const SKIPPED_MS_MAX = 30 * HOUR_MS;
const PEOPLE = ['ann', 'bob'];
/** No job becomes a dead letter. */
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 10_000, backoffMs: [10, 100], deadLetters: false } as const;

export const STEPS: Workload = {
  name: 'steps',
  chance: 0.1,
  // Workers measure their lease themselves, and the oracle of compaction knows no skipped time.
  excludes: ['clock-drift', 'compaction'],
  create(context) {
    let shop: Shop | undefined;
    const reclaimed = new ReclaimOracle(context, stepsTopicOf(TOPIC), (stream) => shop!.needs(stream));
    return {
      invariants: [reclaimed.invariant],
      async run(it) {
        shop = new Shop(it, context);
        await shop.run();
        it.world.done['steps relocated'] = reclaimed.relocations;
      },
    };
  },
};

class Shop {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  readonly #oracle: StepOracle;
  /** The questions for which answer() has returned a final response, by job and name. */
  readonly #closed = new Set<string>();

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
    this.#oracle = new StepOracle(context.fail);
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    const partitions = random.pick([1, 1, 2]);
    let topicId = 0;
    await retry(it, [], async () => {
      topicId = Number((await sdk.admin.ensureTopic({ name: TOPIC, partitions })).id);
    });
    await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, steps: true, ...SETTINGS }));
    const results = someResults(random);
    const members = new Members({
      it,
      slots: ['shipper1', 'shipper2'],
      newClient: this.#context.newClient,
      workOf: (client) => new OrderWorker(client, this.#oracle, results),
    });
    members.startAll();
    await Promise.all([
      members.disturbUntilHealed(),
      this.#order(topicId, partitions),
      ...PEOPLE.map((person) => this.#answerSome(person)),
      random.chance(0.5) && this.#passTime(),
      random.chance(0.6) && this.#shortenRetention(),
    ]);
    await untilOver(it);
    await settle(it, () => {
      members.startAll();
      return this.#finish();
    });
    await members.drain();
  }

  /** Whether a stream has the steps or an answer of an unfinished job. */
  needs(stream: string): boolean {
    return this.#oracle.unfinished.some(({ id }) => stream.split('/')[1] === id);
  }

  async #order(topicId: number, partitions: number): Promise<void> {
    const it = this.#it;
    const { random, sdk, world } = it;
    const kinds = [...someParts(random), ...TIMED.filter((part) => part === 'timeout' || random.chance(0.5))];
    for (let made = 0; made === 0 || !world.isHealed; made += 1) {
      const parts = allowed(Array.from({ length: 1 + random.below(3) }, () => random.pick(kinds)));
      const [value, partition] = [{ name: `order ${made}`, parts }, random.below(partitions)];
      it.countOperation();
      const { offset } = (await sdk.topic(TOPIC, json<Order>()).append({ value, partition }).catch(none)) ?? {};
      if (offset !== undefined) this.#oracle.storyOf(jobIdOf({ offset, headers: [] }, { topicId, partition }), value);
      await it.sleep(random.below(600));
    }
  }

  async #answerSome(person: string): Promise<void> {
    const it = this.#it;
    const { random, world } = it;
    const pauseMs = random.pick([600, 4_000]);
    for (; !world.isHealed; await it.sleep(random.below(pauseMs))) {
      const stories = this.#oracle.unfinished.filter(({ questions }) => questions.size > 0);
      if (stories.length === 0) continue;
      const story = random.chance(0.3) ? stories.at(-1)! : random.pick(stories);
      await this.#answer(story, random.pick([...story.questions.keys()]), person);
    }
  }

  async #answer(story: OrderStory, name: string, person: string): Promise<void> {
    const it = this.#it;
    story.questions.get(name)!.sent.add(person);
    it.countOperation();
    try {
      await it.sdk.topic(TOPIC).queue(QUEUE).answer(story.id, name, person);
      this.#oracle.answered(story, name, person);
      it.count('job answered');
    } catch (error) {
      none(error);
      if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT') return;
    }
    this.#closed.add(`${story.id} ${name}`);
  }

  async #passTime(): Promise<void> {
    const it = this.#it;
    const { random, sdk, world, process } = it;
    // The last round begins when the faults have ended, so that nothing else explains a delivery.
    for (let isLast = false; !isLast;) {
      isLast = world.isHealed;
      await it.sleep(random.below(1_000));
      const jobs = await listOf(sdk.admin.listJobs(TOPIC, QUEUE, { state: 'postponed' })).catch(none);
      for (const { job, error } of jobs ?? []) if (error?.startsWith('waits for')) this.#oracle.listedAsWaiting(job);
      if (process.scheduler.skippedMs > SKIPPED_MS_MAX) return;
      process.scheduler.skippedMs += random.pick([2, 2, 26]) * HOUR_MS;
      it.count('hours passed');
      // Nodes take up the new time when they next compare their clocks.
      await it.sleep(isLast ? 3_000 : random.below(3_000));
    }
  }

  async #shortenRetention(): Promise<void> {
    const it = this.#it;
    await it.sleep(it.random.below(1_000));
    const { random, sdk } = it;
    const someMs = (): number => random.pick([1, 300, 1_000, HOUR_MS]);
    const limits = [{ streamIdleMs: someMs() }, { maxAgeMs: someMs() }, { maxRecords: random.pick([1, 20]) }];
    const retention = Object.assign({}, ...limits.filter(() => random.chance(0.3)), random.pick(limits));
    await sdk.admin.setRetention(stepsTopicOf(TOPIC), retention).catch(none);
    if (random.chance(0.8)) await leaveGarbage(it, stepsTopicOf(TOPIC));
  }

  /** Answers what is still open. @returns what keeps the run from ending. */
  async #finish(): Promise<string | undefined> {
    const { process, sdk } = this.#it;
    const answers = this.#oracle.open.flatMap((story) =>
      [...story.questions.keys()]
        .filter((name) => !this.#closed.has(`${story.id} ${name}`))
        .map((name) => this.#answer(story, name, PEOPLE[0]!)),
    );
    await Promise.all(answers);
    const jobs = await listOf(sdk.admin.listJobs(TOPIC, QUEUE, { state: 'postponed' })).catch(none);
    const nowMs = process.env.clock.nowMs();
    const isLate = ({ dueMs = 0 }): boolean => dueMs > nowMs + 1_000 && dueMs < nowMs + 2 * HOUR_MS;
    // A delay that began while most clocks were ahead ends late.
    if (this.#context.kinds.includes('clock-jump') && jobs?.some(isLate)) process.scheduler.skippedMs += 2 * HOUR_MS;
    // The outcome of a long postpone() may be unknown to its worker.
    const isParked = (id: string): boolean =>
      jobs?.some(({ job, dueMs = 0, error }) => {
        return job === id && dueMs > nowMs + 2_400 * HOUR_MS && error?.startsWith('waits for') !== true;
      }) === true;
    const left = this.#oracle.open.find(({ id, order }) => !(order.parts.includes('park') && isParked(id)));
    if (left === undefined) return undefined;
    const state = JSON.stringify(jobs?.find(({ job }) => job === left.id));
    return `job ${left.id} (${left.order.parts}) has all its answers and is not done: ${state}`;
  }
}
