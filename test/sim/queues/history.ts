/**
 * Clients wait for the results of jobs, while workers complete, retry and reject them, and an operator drops, trims and
 * redrives. The oracle takes the truth from the applied log: a result names its delivery, which must be the one whose
 * acknowledgment settled the job.
 */
import { type Job, Reject } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { isAck, offsetsOf } from '../../../src/features/queues/machine/index.ts';
import { HISTORY_LEVEL, isFinishedState, jobIdOf, LogError } from '../../../src/protocol/index.ts';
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

export const HISTORY: Workload = {
  name: 'job-history',
  chance: 0.08,
  levelMin: HISTORY_LEVEL,
  settleMs: 90_000,
  create(context) {
    const renders = new Renders(context);
    return { invariants: renders.invariants, prepare: (it) => renders.prepare(it), run: (it) => renders.run(it) };
  },
};

const hasStep = (offset: number): boolean => offset % 3 === 0;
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
    });
  }

  async run(it: SimClient): Promise<void> {
    const { sdk, random } = it;
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      const queue = client.sdk.topic(TOPIC, utf8).queue(QUEUE);
      return {
        run: () => queue.work((job) => handle(client, job), { signal: stopping.signal }).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    await Promise.all([
      repeat(it, 400, () => this.#submit(it)),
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
      const wrong = [...this.#completedBy.keys()].find(
        (offset) => listed?.filter((job) => job.offset === offset).length !== 1,
      );
      return wrong === undefined ? undefined : `the completed job at offset ${wrong} is not listed exactly once`;
    });
    await Promise.all(this.#offsets.map((offset) => this.#inspect(it, offset)));
  }

  #applied(step: QueueStep): void {
    const before = step.before.get(QUEUE);
    if (before === undefined) return;
    const change = changeOf(step);
    if (change.kind === 'trim') this.#logStart = Math.max(this.#logStart, change.logStart);
    for (let offset = 0; change.kind === 'trim' && offset < change.logStart; offset += 1) {
      if (!before.isSettled(offset)) this.#failed.add(offset);
    }
    if (change.kind !== 'settle' && change.kind !== 'skip' && change.kind !== 'drop') return;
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

  async #inspect({ sdk }: SimClient, offset: number): Promise<void> {
    const wasCompleted = this.#completedBy.has(offset);
    const job = await sdk.admin.getJob(TOPIC, QUEUE, this.#idOf(offset)).catch((error: unknown) => {
      const isLost = LogError.is(error) && error.code === 'NOT_FOUND' && (wasCompleted || offset >= this.#logStart);
      if (isLost) throw new Violation(`getJob() does not find the job at offset ${offset}`);
      return none(error);
    });
    if (job === undefined || job.missing?.some(({ part }) => part === 'history')) return;
    const { state, result, progress, steps } = job;
    if (state === 'completed') for (const output of [result, progress]) this.#expectResult(offset, output);
    const isWrong =
      state === 'completed'
        ? hasStep(offset) && steps?.some(({ kind }) => kind === 'step') === false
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

async function handle(it: SimClient, job: Job<string, string>): Promise<string> {
  const { random, world } = it;
  const result = resultOf(job.offset, job.grant);
  job.progress(result);
  if (hasStep(job.offset)) await job.step('draw', () => 'drawn');
  await it.sleep(random.below(random.pick([10, 400])));
  if (!world.isHealed && random.chance(0.3)) throw random.chance(0.5) ? new Reject('no scene') : new Error('busy');
  return result;
}
