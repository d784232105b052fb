/**
 * One key of a queue is blocked, and its jobs fill a limit that all keys share. The limits are scaled down.
 *
 * - Once the faults are over, the jobs of the other keys finish.
 * - When the key is released, all its jobs finish too, and in order if the queue is ordered.
 */
import type { Job } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { listOf, none, settle, untilOver } from './settling.ts';

const QUEUE = 'post';
const BLOCKED = 'down';
const OTHERS = ['a', 'b', 'c'];
const ROUNDS = 10;
const DAY_MS = 24 * 3_600_000;
const SETTLE_MS = 90_000;
/** The blocked key gets `jobs` jobs per round. They are postponed in an ordered queue, and otherwise keep running. */
const SCENES = [
  { topic: 'crowded-index', isOrdered: true, jobs: 40, limits: { indexed: 200 } },
  { topic: 'crowded-open', isOrdered: false, jobs: 2, limits: { open: 8 } },
] as const;

export const CROWDED_QUEUE: Workload = {
  name: 'crowded-queue',
  chance: 0.03,
  settleMs: 2 * SETTLE_MS,
  options: () => ({ queueLimits: new Map(SCENES.map(({ topic, limits }) => [topic, limits])) }),
  create: (context) => ({ run: (it) => new CrowdedQueue(it, context).run() }),
};

class CrowdedQueue {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  readonly #scene: (typeof SCENES)[number];
  /** The keys of the acknowledged jobs, by offset. */
  readonly #appended = new Map<number, string>();
  readonly #finished = new Set<number>();
  #isReleased = false;

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
    this.#scene = it.random.pick(SCENES);
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk, world } = it;
    const { topic, isOrdered, jobs } = this.#scene;
    const rules = isOrdered ? ({ order: 'key' } as const) : ({ share: 'key' } as const);
    const settings = { holdMs: SESSION_MS, maxDeliveries: 1_000, backoffMs: [0], ...rules };
    await retry(it, [], () => sdk.admin.ensureTopic({ name: topic }));
    await retry(it, [], () => sdk.admin.ensureQueue({ topic, name: QUEUE, ...settings }));
    const queue = sdk.topic(topic, utf8).queue(QUEUE);
    const worker = queue.work((job) => this.#handle(job), { concurrency: 100 });
    for (let round = 0; round < ROUNDS; round += 1) {
      if (!world.isHealed) await it.sleep(random.below(600));
      const other = random.pick(OTHERS);
      await this.#append([...new Array<string>(jobs).fill(BLOCKED), other, other]);
      if (random.chance(0.5)) await this.#append([random.pick(OTHERS)]);
    }
    await untilOver(it);
    const check = (problemOf: () => Promise<string | undefined>, withinMs?: number): Promise<void> =>
      settle(it, () => problemOf().catch((error) => none(error) ?? `the jobs cannot be read: ${error}`), withinMs);
    await check(() => this.#heldNeighbor());
    it.count(`neighbors served in ${topic}`);
    this.#isReleased = true;
    await check(() => this.#unfinishedJob(), SETTLE_MS);
    await worker.drain().catch(none);
  }

  async #append(keys: readonly string[]): Promise<void> {
    const records = keys.map((key) => ({ key, value: '' }));
    const { offset } = (await this.#it.sdk.topic(this.#scene.topic, utf8).appendBatch(records).catch(none)) ?? {};
    if (offset !== undefined) for (const [at, key] of keys.entries()) this.#appended.set(offset + at, key);
  }

  async #handle(job: Job<string, string>): Promise<void> {
    const { isOrdered } = this.#scene;
    for (const [offset, key] of isOrdered ? this.#appended : []) {
      if (key === job.key && offset < job.offset && !this.#finished.has(offset))
        this.#context.fail(new Violation(`job ${job.offset} starts before job ${offset} of its key has finished`));
    }
    const isHeld = (): boolean => job.key === BLOCKED && !this.#isReleased;
    if (isOrdered && isHeld()) return await job.postpone({ afterMs: DAY_MS }).catch(none);
    while (isHeld() && !job.signal.aborted) await this.#it.sleep(100);
    // An aborted job that returned would be completed.
    if (isHeld()) throw new Error('aborted');
    this.#finished.add(job.offset);
  }

  async #heldNeighbor(): Promise<string | undefined> {
    const left = [...this.#appended].find(([offset, key]) => key !== BLOCKED && !this.#finished.has(offset));
    return left && `job ${left[0]} waits, although only another key is blocked`;
  }

  async #unfinishedJob(): Promise<string | undefined> {
    const { admin } = this.#it.sdk;
    const { topic } = this.#scene;
    for (const { job } of await listOf(admin.listJobs(topic, QUEUE, { state: 'postponed' })))
      await admin.runJob(topic, QUEUE, job);
    const left = [...this.#appended.keys()].find((offset) => !this.#finished.has(offset));
    return left === undefined ? undefined : `job ${left} has not finished after its key was released`;
  }
}
