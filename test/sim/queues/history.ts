/**
 * Clients wait for the results of jobs, while workers complete, retry and reject them, and an operator drops, trims and
 * redrives. The oracle takes the truth from the applied log: a result names its delivery, which must be the one whose
 * acknowledgment settled the job.
 *
 * In half of the runs the history outgrows its share. Results of the busy queue may then be evicted, but neither the
 * steps of its unfinished jobs, nor the older results of a quiet queue.
 */
import { type Job, Reject } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { isAck, offsetsOf } from '../../../src/features/queues/machine/index.ts';
import { isFinishedState, jobIdOf, LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { changeOf } from '../invariants/queue-rules.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { repeat, runMembers } from '../regions/applications/application.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { QueueStep } from '../world/observer.ts';
import { listOf, none, settleDelayed } from './settling.ts';

const TOPIC = 'renders';
const QUEUE = 'renderer';
const QUIET_TOPIC = 'licenses';
const QUIET_QUEUE = 'licenser';
const QUIET_JOBS = 3;
const SMALL_SHARE = 12;

export const HISTORY: Workload = {
  name: 'job-history',
  chance: 0.08,
  settleMs: 90_000,
  options: (random) => (random.chance(0.5) ? { historyStreamsMax: SMALL_SHARE } : {}),
  create(context) {
    const renders = new Renders(context);
    return { invariants: renders.invariants, prepare: (it) => renders.prepare(it), run: (it) => renders.run(it) };
  },
};

const hasStep = (offset: number): boolean => offset % 3 === 0;
/** These jobs stay unfinished during the faults, so that their steps become the oldest streams. */
const isSlow = (offset: number): boolean => offset % 6 === 0;
const resultOf = (offset: number, grant: number): string => `${offset} by ${grant}`;

class Renders implements WorkloadRun {
  readonly invariants: readonly Invariant[] = [{ queued: (_, step) => this.#applied(step) }];
  readonly #context: WorkloadContext;
  readonly #offsets: number[] = [];
  /** The grant of the delivery that has completed each job. */
  readonly #completedBy = new Map<number, number>();
  /** The jobs that have ever been rejected, dropped or trimmed. */
  readonly #failed = new Set<number>();
  readonly #awaited = new Set<number>();
  /** The jobs whose step was stored. */
  readonly #drawn = new Set<number>();
  readonly #quietJobs: string[] = [];
  #logStart = 0;
  #topicId = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  async prepare(it: SimClient): Promise<void> {
    const { admin } = it.sdk;
    const steps = { name: `${TOPIC}.steps`, streams: true, partitions: 1 + it.random.below(2) };
    const settings = {
      holdMs: SESSION_MS,
      maxDeliveries: 1_000,
      backoffMs: [20],
      jitterPercent: 100,
      ...(it.random.chance(0.5) && { deadLetters: false as const }),
    };
    await retry(it, [], async () => {
      this.#topicId = Number((await admin.ensureTopic({ name: TOPIC })).id);
      await admin.ensureTopic(steps);
      await admin.ensureQueue({ topic: TOPIC, name: QUEUE, history: true, ...settings });
      await admin.ensureTopic({ name: QUIET_TOPIC });
      await admin.ensureQueue({ topic: QUIET_TOPIC, name: QUIET_QUEUE, history: true, maxDeliveries: 1_000 });
    });
  }

  /** Whether the busy queue can have had more than its half of the share. A job has up to two streams. */
  get #mayHaveEvicted(): boolean {
    const jobs = Math.max(this.#completedBy.size + this.#failed.size, this.#logStart);
    return this.#context.options.historyStreamsMax !== undefined && jobs + this.#drawn.size >= SMALL_SHARE / 2 - 1;
  }

  async run(it: SimClient): Promise<void> {
    const { sdk, random } = it;
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      const queue = client.sdk.topic(TOPIC, utf8).queue(QUEUE);
      return {
        run: () => queue.work((job) => this.#handle(client, job), { signal: stopping.signal }).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    const quiet = sdk.topic(QUIET_TOPIC, utf8);
    const stopping = new AbortController();
    const quietWorker = quiet.queue(QUIET_QUEUE).work(({ id }) => id, { signal: stopping.signal });
    const submitQuiet = async (): Promise<void> => {
      for (let left = QUIET_JOBS; left > 0; left -= 1) {
        const job = await quiet.enqueue({ value: 'license' }).catch(none);
        if (job !== undefined) this.#quietJobs.push(job.id);
      }
    };
    await Promise.all([
      submitQuiet(),
      repeat(it, this.#context.options.historyStreamsMax === undefined ? 400 : 120, () => this.#submit(it)),
      repeat(it, 200, async () => this.#offsets.length > 0 && this.#inspect(it, random.pick(this.#offsets.slice(-5)))),
      repeat(it, 1_500, () => this.#disturb(it).catch(none)),
      runMembers({ it, slots: ['renderer1', 'renderer2'], newClient: (name) => this.#context.newClient(name), workOf }),
    ]);
    const last = workOf(it);
    const working = last.run();
    await settleDelayed(it, () =>
      this.#awaited.size > 0 ? `result() still waits for offsets ${[...this.#awaited]}` : undefined,
    );
    last.drain();
    await working;
    await settleDelayed(it, async () => {
      const listed = await listOf(sdk.admin.listJobs(TOPIC, QUEUE, { state: 'finished' })).catch(none);
      if (listed === undefined) return 'the finished jobs cannot be listed';
      // Each of the two partitions may have nodes of its own, which tolerate an eighth more.
      if (this.#mayHaveEvicted && listed.length > 2 * SMALL_SHARE * (9 / 8)) return `${listed.length} histories remain`;
      const allowed = this.#mayHaveEvicted ? [0, 1] : [1];
      const wrong = [...this.#completedBy.keys()].find(
        (offset) => !allowed.includes(listed.filter((job) => job.offset === offset).length),
      );
      return wrong === undefined ? undefined : `the completed job at offset ${wrong} is not listed exactly once`;
    });
    await Promise.all(this.#offsets.map((offset) => this.#inspect(it, offset)));
    for (const id of this.#quietJobs) {
      const result = await quiet.queue(QUIET_QUEUE).result(id).catch(none);
      if (result !== id) throw new Violation(`job ${id} of the quiet queue has the result ${result}`);
    }
    stopping.abort();
    await quietWorker.closed.catch(none);
  }

  async #handle(it: SimClient, job: Job<string, string>): Promise<string> {
    const { random, world } = it;
    const { offset } = job;
    const result = resultOf(offset, job.grant);
    job.progress(result);
    if (hasStep(offset)) {
      const wasDrawn = this.#drawn.has(offset);
      await job.step('draw', () => {
        const isLost = wasDrawn && !this.#completedBy.has(offset) && !this.#failed.has(offset);
        if (isLost) this.#context.fail(new Violation(`the unfinished job at offset ${offset} has lost its step`));
        return 'drawn';
      });
      this.#drawn.add(offset);
    }
    if (isSlow(offset) && !world.isHealed) return await job.postpone({ afterMs: 300 }).then(() => result);
    await it.sleep(random.below(random.pick([10, 400])));
    if (!world.isHealed && random.chance(0.3)) throw random.chance(0.5) ? new Reject('no scene') : new Error('busy');
    return result;
  }

  #applied(step: QueueStep): void {
    const before = step.before.get(QUEUE);
    if (before === undefined) return;
    const change = changeOf(step);
    if (change.kind === 'trim') this.#logStart = Math.max(this.#logStart, change.logStart);
    for (let offset = 0; change.kind === 'trim' && offset < change.logStart; offset += 1) {
      if (!before.isSettled(offset)) this.#failed.add(offset);
    }
    if (change.kind !== 'settle' && change.kind !== 'skip' && change.kind !== 'drop' && change.kind !== 'cancel')
      return;
    for (const offset of offsetsOf(change.ranges).filter((each) => !before.isDecided(each))) {
      if (change.kind === 'settle' && before.find(offset)?.grant !== change.grant) continue;
      if (change.kind !== 'settle' || 'reason' in change.settlement) this.#failed.add(offset);
      else if (isAck(change.settlement)) this.#completedBy.set(offset, change.grant);
    }
  }

  #idOf(offset: number): string {
    return jobIdOf({ offset, headers: [] }, { topicId: this.#topicId, partition: 0 });
  }

  async #submit(it: SimClient): Promise<void> {
    const offset = (await it.sdk.topic(TOPIC, utf8).append({ value: 'scene' }).catch(none))?.offset;
    if (offset === undefined) return;
    this.#offsets.push(offset);
    this.#awaited.add(offset);
    // The second waiter may come while the history is pending, or after it was written.
    const waits = [0, it.random.below(600)].map((ms) => it.sleep(ms).then(() => this.#wait(it, offset)));
    Promise.all(waits).then(
      () => this.#awaited.delete(offset),
      (error) => this.#context.fail(error),
    );
  }

  async #wait(it: SimClient, offset: number): Promise<void> {
    const wasCompleted = this.#completedBy.has(offset);
    const onProgress = (progress: unknown): void => {
      if (!String(progress).startsWith(`${offset} by `))
        throw new Violation(`the job at offset ${offset} has the progress ${progress}`);
    };
    try {
      const options = it.random.chance(0.5) ? { onProgress } : {};
      this.#expectResult(offset, await it.sdk.topic(TOPIC).queue(QUEUE).result(this.#idOf(offset), options));
      it.count('result received');
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.code === 'JOB_FAILED' && this.#failed.has(offset) && !wasCompleted) return;
      if (error.code === 'RESULT_UNAVAILABLE' && this.#completedBy.has(offset) && this.#mayHaveEvicted) return;
      throw new Violation(`result() of the job at offset ${offset} has failed with ${error.code}: ${error.message}`);
    }
  }

  #expectResult(offset: number, result: unknown): void {
    const grant = this.#completedBy.get(offset);
    if (grant === undefined)
      throw new Violation(`the job at offset ${offset} reads as completed without an acknowledgment`);
    if (result !== resultOf(offset, grant))
      throw new Violation(`the job that is ${resultOf(offset, grant)} has the output ${result}`);
  }

  async #inspect(it: SimClient, offset: number): Promise<void> {
    const wasCompleted = this.#completedBy.has(offset);
    const job = await it.sdk.admin.getJob(TOPIC, QUEUE, this.#idOf(offset)).catch((error: unknown) => {
      // After a trim, only its history shows that a job has existed.
      const isKnown = offset >= this.#logStart || (wasCompleted && !this.#mayHaveEvicted);
      const isLost = LogError.is(error) && error.code === 'NOT_FOUND' && isKnown;
      if (isLost) throw new Violation(`getJob() does not find the job at offset ${offset}`);
      return none(error);
    });
    if (job === undefined || job.missing?.some(({ part }) => part === 'history')) return;
    const { state, result, progress, steps } = job;
    if (job.resultOmitted === 'not retained' && this.#completedBy.has(offset) && this.#mayHaveEvicted) {
      it.count('evicted history seen');
      return;
    }
    if (state === 'completed') for (const output of [result, progress]) this.#expectResult(offset, output);
    const isWrong =
      state === 'completed'
        ? !this.#mayHaveEvicted && hasStep(offset) && steps?.some(({ kind }) => kind === 'step') === false
        : wasCompleted || (isFinishedState(state) && !this.#failed.has(offset));
    if (isWrong) throw new Violation(`getJob() has returned ${JSON.stringify(job)}`);
  }

  async #disturb({ sdk: { admin }, random }: SimClient): Promise<unknown> {
    if (this.#offsets.length === 0) return;
    const offset = random.pick(this.#offsets.slice(-3));
    if (random.chance(0.2)) return await admin.trim(TOPIC, offset + 1);
    if (random.chance(0.3)) return await admin.redriveQueue(TOPIC, QUEUE);
    return await admin.dropJobs(TOPIC, QUEUE, { job: this.#idOf(offset) });
  }
}
