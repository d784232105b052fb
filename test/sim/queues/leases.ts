/**
 * The settings of a queue and its workers come from their whole ranges, and an operator changes them while jobs run.
 * No worker may fail, LeaseOracle must hold, and after the faults every job must be completed or dead.
 */
import type { QueueChanges } from '../../../src/client/admin/admin.ts';
import type { Job } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError, SESSION_MS_MAX, SESSION_MS_MIN, WORKER_JOBS_MAX } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, type Work } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { LeaseOracle } from './lease-oracle.ts';
import { PlainWorker } from './plain-worker.ts';
import { isStopped, listOf, none, settle, untilOver } from './settling.ts';

/** The queue of this topic has tiny internal limits. */
const CRAMPED_TOPIC = 'leased-cramped';
const QUEUE = 'render';
const DAY_MS = 24 * 3_600_000;
/** The upper end for settings that have no documented maximum. */
const COUNT_MAX = 2 ** 31 - 1;
/** The longest lease of workers that crash, because the run has to outlast it. */
const CRASHING_HOLD_MS_MAX = 8_000;
const SHORT_JOB_MS = 50;
const LONG_JOB_MS = 4_000;
const SETTLE_MS = 60_000;
/** The values of jobs: one appends many short ones, and long ones run while `holdMs` is lowered. */
const [FAN_OUT, SHORT, LONG] = ['fan-out', 's', 'long'];
/** This job pauses its worker until that gives it up, which is often before the leader does. */
const STALLING = 'stalling';
const STALL_MS = 0.9 * SESSION_MS_MIN;
const FAN_OUT_JOBS = 2.2 * WORKER_JOBS_MAX;
const UNLIMITED = { paused: false, ratePerSecond: null, ratePerKey: null, holdMs: SESSION_MS_MIN, backoffMs: [0] };

/**
 * - `crashing`: workers die, leave and restart, one of them under a fixed name.
 * - `steady`: workers only pause, so leases may be as long as the maximum.
 * - `flood`: one worker with the highest concurrency and fast handlers reaches its limit of jobs.
 */
const MODES = ['crashing', 'crashing', 'crashing', 'steady', 'steady', 'flood'] as const;

export const LEASES: Workload = {
  name: 'worker-leases',
  chance: 0.1,
  settleMs: 2 * SETTLE_MS,
  shape: () => ({ chaosMsMin: 6_000 }),
  options(random) {
    const small = (): number => within(random, 1, 6);
    const limits = { open: small(), workerJobs: small(), workers: small() };
    return { queueLimits: new Map([[CRAMPED_TOPIC, limits]]) };
  },
  create: (context) => ({ run: (it) => new ChangingQueue(it, context).run() }),
};

/** A whole number that is often the minimum or the maximum, and otherwise of any order of magnitude. */
function within(random: Prng, min: number, max: number): number {
  return random.pick([min, max, min + Math.floor((max - min + 1) ** random.next()) - 1]);
}

class ChangingQueue {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  readonly #mode: (typeof MODES)[number];
  readonly #topic: string;
  readonly #isAtMostOnce: boolean;
  readonly #oracle: LeaseOracle;
  readonly #workers: SimClient[] = [];

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
    this.#mode = it.random.pick(MODES);
    this.#topic = this.#mode !== 'flood' && it.random.chance(0.4) ? CRAMPED_TOPIC : 'leased';
    this.#isAtMostOnce = this.#mode !== 'flood' && it.random.chance(0.3);
    this.#oracle = new LeaseOracle(this.#isAtMostOnce, context.fail);
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    const [isFlood, isCrashing] = [this.#mode === 'flood', this.#mode === 'crashing'];
    const partitions = isFlood ? 1 : random.pick([1, 2]);
    const first = { holdMs: this.#holdMs(), maxDeliveries: this.#isAtMostOnce ? 1 : 8, deadLetters: false } as const;
    await retry(it, [], () => sdk.admin.ensureTopic({ name: this.#topic, partitions }));
    await retry(it, [], () => sdk.admin.ensureQueue({ topic: this.#topic, name: QUEUE, ...first }));
    const slots = isFlood ? ['renderer1'] : ['renderer1', 'renderer2'];
    const members = new Members({ it, slots, newClient: this.#context.newClient, workOf: (own) => this.#workOf(own) });
    members.startAll();
    const end = new AbortController();
    if (isCrashing) new PlainWorker(it, this.#oracle, this.#topic, QUEUE).run(end.signal).catch(this.#context.fail);
    await Promise.all([
      this.#duringFaults(400, () => this.#append(it, 'page', 1 + random.below(3))),
      this.#duringFaults(1_500, () => sdk.admin.setQueue(this.#topic, QUEUE, this.#change())),
      this.#duringFaults(6_000, async () => this.#pause()),
      isCrashing && members.disturbUntilHealed(),
    ]);
    await untilOver(it);
    const drained = (): Promise<string | undefined> => {
      members.startAll();
      return this.#unfinished();
    };
    await settle(it, drained, SETTLE_MS);
    await (isFlood ? retry(it, [], () => this.#append(it, FAN_OUT, 1)) : this.#lowerHoldMs(members, slots));
    await settle(it, drained, SETTLE_MS);
    end.abort();
    await members.drain();
    // New workers take this job, because the others may have been relying on longer leases.
    await retry(it, [], () => this.#append(it, STALLING, 1));
    await settle(it, drained, SETTLE_MS);
    await members.drain();
  }

  /** During the faults, a lease rarely lasts long enough for this. New key rules also replace the queue's leader. */
  async #lowerHoldMs(members: Members, slots: readonly string[]): Promise<void> {
    const it = this.#it;
    const set = (change: QueueChanges) => retry(it, [], () => it.sdk.admin.setQueue(this.#topic, QUEUE, change));
    await set({ holdMs: this.#holdMsMax, order: 'none', perKey: null });
    await it.sleep(SESSION_MS_MIN / 2);
    await retry(it, [], () => this.#append(it, LONG, 2));
    await it.sleep(it.random.below(SESSION_MS_MIN));
    // A worker that hears of the change renews its lease in time, so one is cut off.
    members.silence(it.random.pick(slots), LONG_JOB_MS);
    await set({ holdMs: SESSION_MS_MIN, perKey: it.random.pick([null, 2]) });
  }

  async #duringFaults(pauseMsMax: number, act: () => Promise<unknown>): Promise<void> {
    const it = this.#it;
    for (;;) {
      await it.waitFor(() => it.world.isHealed, it.random.below(pauseMsMax));
      if (it.world.isHealed) return;
      await act().catch(none);
    }
  }

  #append({ sdk, random }: SimClient, value: string, count: number): Promise<unknown> {
    const key = random.pick(['a', 'b', 'c', 'd']);
    return sdk.topic(this.#topic, utf8).appendBatch(Array.from({ length: count }, () => ({ key, value })));
  }

  #holdMs(): number {
    return within(this.#it.random, SESSION_MS_MIN, this.#holdMsMax);
  }

  get #holdMsMax(): number {
    return this.#mode === 'crashing' ? CRASHING_HOLD_MS_MAX : SESSION_MS_MAX;
  }

  #change(): QueueChanges {
    const { random } = this.#it;
    const limit = (): number | null => (random.chance(0.3) ? null : within(random, 1, COUNT_MAX));
    const byKey = random.pick(['key', 'none'] as const);
    const keyRules = [{ ratePerKey: limit() }, { perKey: limit() }, { order: byKey }, { share: byKey }];
    const change = random.pick<QueueChanges>([
      { maxDeliveries: this.#isAtMostOnce ? 1 : within(random, 1, COUNT_MAX) },
      { backoffMs: [within(random, 0, COUNT_MAX)] },
      { ratePerSecond: limit() },
      { paused: random.chance(0.3) },
      ...(this.#mode === 'flood' ? [] : keyRules),
    ]);
    return random.chance(0.6) ? { ...change, holdMs: this.#holdMs() } : change;
  }

  /** Pauses a machine with the workers and one node, or with all nodes. */
  #pause(): void {
    const { random, world } = this.#it;
    if (!this.#context.kinds.includes('pause')) return;
    const nodes = [...world.cluster.nodes.values()];
    const paused = [...this.#workers, ...(random.chance(0.5) ? nodes : [random.pick(nodes)])];
    const forMs = SESSION_MS_MIN * (0.5 + random.next());
    for (const { process } of paused) process?.pause(forMs);
    this.#it.count('workers paused with a node');
  }

  #workOf(own: SimClient): Work {
    const { random, sdk } = own;
    this.#workers.push(own);
    const stopping = new AbortController();
    const isFlood = this.#mode === 'flood';
    const options = {
      concurrency: isFlood ? WORKER_JOBS_MAX : within(random, 1, WORKER_JOBS_MAX),
      timeoutMs: isFlood || random.chance(0.5) ? DAY_MS : within(random, 1, DAY_MS),
      signal: stopping.signal,
    };
    const onFailure = (error: unknown): void => {
      if (!LogError.is(error) || !error.retriable) this.#context.fail(new Violation(`a worker has ended: ${error}`));
    };
    const queue = sdk.topic(this.#topic, utf8).queue(QUEUE);
    return {
      run: () => queue.work((job) => this.#handle(own, job), options).closed.catch(onFailure),
      drain: () => stopping.abort(),
    };
  }

  async #handle(own: SimClient, job: Job<string, string>): Promise<void> {
    const { random, world, name: worker } = own;
    const { partition, offset, grant, signal } = job;
    let isOver = false;
    const isRunning = (): boolean => !isOver && !signal.aborted && !isStopped(own);
    this.#oracle.started({ worker, partition, offset, grant, isReported: true, isRunning });
    if (job.value === FAN_OUT) await this.#append(own, SHORT, FAN_OUT_JOBS).catch(none);
    if (this.#mode !== 'flood' && !world.isOver) await own.sleep(random.below(random.pick([10, LONG_JOB_MS])));
    if (job.value === SHORT) await own.sleep(SHORT_JOB_MS);
    if (job.value === LONG && job.deliveries === 1) await own.sleep(LONG_JOB_MS);
    if (job.value === STALLING && job.deliveries === 1) {
      await own.sleep(SHORT_JOB_MS);
      own.process.pause(STALL_MS);
      await own.sleep(SESSION_MS_MIN);
    }
    isOver = true;
    if (!world.isOver && random.chance(0.2)) throw new Error('The renderer is busy.');
  }

  /** Lifts the limits, which a delayed change may bring back, and ends long delays. @returns what is left to do. */
  async #unfinished(): Promise<string | undefined> {
    const { admin } = this.#it.sdk;
    await admin.setQueue(this.#topic, QUEUE, UNLIMITED).catch(none);
    const postponed = await listOf(admin.listJobs(this.#topic, QUEUE, { state: 'postponed' })).catch(none);
    for (const { job } of postponed ?? []) await admin.runJob(this.#topic, QUEUE, job).catch(none);
    await this.#it.sleep(500);
    const { partitions } = (await admin.describeQueue(this.#topic, QUEUE).catch(none)) ?? {};
    if (partitions?.every(({ held, waiting, leaving, lag }) => held + waiting + leaving + lag === 0)) return undefined;
    return `a queue with workers has unfinished jobs: ${JSON.stringify(partitions?.map(({ jobs }) => jobs))}`;
  }
}
