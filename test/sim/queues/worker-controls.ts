/**
 * Workers pause, resume and change their concurrency, while handlers ignore their time limit for longer than a lease.
 *
 * - A paused worker starts nothing, and pause() resolves only when no handler is left or the worker is resumed.
 * - A handler starts only within the concurrency of the moment. One that has timed out still counts.
 * - A job does not start while an earlier handler holds its lease, even after a timeout. In a calm cluster, that lease
 *   lasts as long as the handler.
 * - A job is completed only after a handler has done all its parts, however handlers stop for their signal.
 * - `onCompleted` follows the applied acknowledgment, and every job ends.
 */
import type { ClientJob } from '../../../src/client/queue/client-job.ts';
import type { Job } from '../../../src/client/queue/job.ts';
import type { Worker } from '../../../src/client/queue/worker.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS, type Work } from '../groups/members.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { repeat } from '../regions/applications/application.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import { watchCompletions } from './completions.ts';
import { LeaseOracle } from './lease-oracle.ts';
import { isStopped, none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'videos';
const QUEUE = 'transcode';
const TIMEOUT_MS = 200;
const CONCURRENCY_MAX = 4;
/** The values of jobs. The first attempt of an overrunning job outlasts its time limit and two leases. */
const [CLIP, OVERRUNNING] = ['clip', 'overrunning'];
/** A deployment interrupts the first attempt of these jobs, which then leaves a loop in its handler or step. */
const [DEPLOYED, DEPLOYED_STEP] = ['deployed', 'deployed step'];
const OVERRUN_MS = 2.5 * SESSION_MS;
const PARTS = 3;
/** What a handler does about its signal between two parts. */
const STOPS = ['ignores', 'ignores', 'breaks', 'throws'] as const;

export const WORKER_CONTROLS: Workload = {
  name: 'worker-controls',
  chance: 0.04,
  // Workers measure their leases.
  excludes: ['clock-drift'],
  settleMs: 90_000,
  create: (context) => new Transcoders(context),
};

/** What the application has asked of one worker, and what its handlers do. */
interface Controlled {
  readonly own: SimClient;
  isPaused: boolean;
  resumes: number;
  concurrency: number;
  running: number;
}

class Transcoders implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  readonly #leases: LeaseOracle;
  readonly #completed = new Set<number>();
  readonly #owed = new Set<number>();
  /** The jobs of which one handler has done all parts. */
  readonly #whole = new Set<number>();
  /** The overrunning jobs whose handlers are at work. */
  readonly #overrunning = new Set<number>();
  /** The values of the jobs that a deployment has yet to interrupt. */
  readonly #undeployed = new Set([DEPLOYED, DEPLOYED_STEP]);

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#leases = new LeaseOracle(false, context.fail);
    const onCompleted = (offset: number): void => {
      if (!this.#whole.has(offset))
        throw new Violation(`job ${offset} of ${TOPIC} is completed with parts left undone`);
      this.#completed.add(offset);
    };
    this.invariants = [watchCompletions(QUEUE, onCompleted)];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const settings = { holdMs: SESSION_MS, maxDeliveries: 10_000, backoffMs: [10], deadLetters: false } as const;
    await retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC }));
    await retry(it, [], () => it.sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings }));
  };

  async run(it: SimClient): Promise<void> {
    const slots = ['transcoder1', 'transcoder2'];
    const members = new Members({ it, slots, newClient: this.#context.newClient, workOf: (own) => this.#workOf(own) });
    const settle = (): Promise<void> =>
      settleDelayed(it, () => {
        members.startAll();
        const left = [...this.#owed].find((offset) => !this.#completed.has(offset));
        return left === undefined ? undefined : `the job at offset ${left} of ${TOPIC} has not completed`;
      });
    members.startAll();
    const appendClips = (): Promise<void> => this.#append(it, Array(1 + it.random.below(6)).fill(CLIP));
    await Promise.all([repeat(it, 600, appendClips), members.disturbUntilHealed()]);
    await untilOver(it);
    await settle();
    // Stalls of the workers end within two sessions.
    await it.sleep(2 * SESSION_MS);
    await retry(it, [], () => it.sdk.admin.ensureTopic({ name: `${TOPIC}.steps`, streams: true }));
    for (const value of [DEPLOYED, DEPLOYED_STEP]) {
      await this.#append(it, [value]);
      await settle();
    }
    await this.#append(it, [OVERRUNNING, ...Array(4 * CONCURRENCY_MAX).fill(CLIP)]);
    await settle();
    await members.drain();
  }

  async #append({ sdk }: SimClient, values: readonly string[]): Promise<void> {
    const topic = sdk.topic(TOPIC, utf8);
    const appended = await Promise.all(values.map((value) => topic.append({ value }).catch(none)));
    for (const record of appended) if (record?.offset !== undefined) this.#owed.add(record.offset);
  }

  #workOf(own: SimClient): Work {
    const stopping = new AbortController();
    const it: Controlled = {
      own,
      isPaused: false,
      resumes: 0,
      concurrency: 1 + own.random.below(CONCURRENCY_MAX),
      running: 0,
    };
    const options = {
      concurrency: it.concurrency,
      timeoutMs: TIMEOUT_MS,
      waitForHandler: true,
      signal: stopping.signal,
      onCompleted: ({ offset }: Job<string, string>): void => {
        if (!this.#completed.has(offset)) this.#report(own, `reports job ${offset} as completed too early`);
      },
    };
    const run = async (): Promise<void> => {
      const queue = own.sdk.topic(TOPIC, utf8).queue(QUEUE);
      const worker: Worker = queue.work((job) => this.#handle(it, worker, job), options);
      const control = async (): Promise<void> => {
        for (; !stopping.signal.aborted; await own.sleep(own.random.below(400))) this.#control(it, worker);
      };
      control().catch(this.#context.fail);
      await worker.closed.catch(none);
      stopping.abort();
    };
    return { run, drain: () => stopping.abort() };
  }

  #control(it: Controlled, worker: Worker): void {
    const { own } = it;
    if (own.random.chance(0.5)) {
      it.concurrency = 1 + own.random.below(CONCURRENCY_MAX);
      worker.setConcurrency(it.concurrency);
    }
    if (it.isPaused) {
      it.isPaused = false;
      it.resumes += 1;
      worker.resume();
    } else if (own.random.chance(0.3)) {
      it.isPaused = true;
      own.count('worker paused');
      const { resumes } = it;
      const check = (): void => {
        if (it.resumes === resumes && it.running > 0)
          this.#report(own, `ends pause() while ${it.running} handlers run`);
      };
      worker.pause().then(check, this.#context.fail);
    }
  }

  async #handle(it: Controlled, worker: Worker, job: Job<string, string>): Promise<void> {
    const { own } = it;
    const { random, world } = own;
    const { offset, grant, value } = job;
    if (it.isPaused) this.#report(own, `starts job ${offset} while it is paused`);
    if (it.running >= it.concurrency)
      this.#report(own, `starts job ${offset} beside ${it.running} others, with a concurrency of ${it.concurrency}`);
    if (this.#overrunning.has(offset)) this.#report(own, `starts job ${offset} while its first handler overruns`);
    let isOver = false;
    // After a timeout, the signal no longer tells whether the lease holds.
    const isRunning = (): boolean => !isOver && !(job as ClientJob<string, string>).isLost && !isStopped(own);
    this.#leases.started({ worker: own.name, partition: 0, offset, grant, isReported: true, isRunning });
    it.running += 1;
    // The worker may have chosen its next jobs already.
    if (random.chance(0.2)) this.#control(it, worker);
    if (!world.isHealed && random.chance(0.03)) deploy(own, worker);
    try {
      if (value === OVERRUNNING && job.deliveries === 1) {
        this.#overrunning.add(offset);
        await own.sleep(OVERRUN_MS);
        this.#overrunning.delete(offset);
      } else if (value === DEPLOYED_STEP) await job.step('parts', () => this.#doParts(own, worker, job));
      else await this.#doParts(own, worker, job);
      if ((job as ClientJob<string, string>).internalSignal.aborted) own.count('job kept after an abort');
    } finally {
      it.running -= 1;
      isOver = true;
    }
  }

  async #doParts(own: SimClient, worker: Worker, job: Job<string, string>): Promise<void> {
    const { random, world } = own;
    const isDeployed = this.#undeployed.delete(job.value);
    if (isDeployed) deploy(own, worker);
    const stop = isDeployed ? 'breaks' : random.pick(STOPS);
    const limitsMs = world.isOver ? [2, 100] : [2, 2, 100, 2 * SESSION_MS];
    const workMs = isDeployed ? TIMEOUT_MS : random.below(random.pick(limitsMs));
    for (let part = 0; part < PARTS; part += 1) {
      if (stop === 'throws') job.signal.throwIfAborted();
      if (stop === 'breaks' && job.signal.aborted) return own.count('job left after an abort');
      await own.sleep(workMs / PARTS);
    }
    this.#whole.add(job.offset);
  }

  #report({ name }: SimClient, text: string): void {
    this.#context.fail(new Violation(`worker ${name} of ${TOPIC} ${text}`));
  }
}

/** Drains the worker or its client, with a time limit that is shorter than a part of an interrupted job. */
function deploy({ random, sdk }: SimClient, worker: Worker): void {
  const drained = random.pick([worker, sdk]);
  drained.drain({ timeoutMs: random.below(50) }).catch(none);
}
