/**
 * Jobs complete while an operator removes them from the history: singly, by age, by number, or all of them.
 *
 * - A list has no job that was removed before it began, and none that has not completed.
 * - Once things are quiet, it has every other completed job once, and their count equals its length.
 * - No removal takes a dropped job from the history.
 */
import type { Admin } from '../../../src/client/admin/admin.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { jobIdOf } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, SESSION_MS, type Work } from '../groups/members.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { repeat } from '../regions/applications/application.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import { watchCompletions } from './completions.ts';
import { listOf, moveLeaders, none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'thumbnails';
const STEPS_TOPIC = `${TOPIC}.steps`;
const QUEUE = 'shrink';
/** The offset of the one job that is dropped. */
const DROPPED = 0;
const OLD_MS = 2_000;

type Removal = Parameters<Admin['removeCompletedJobs']>[2];

export const COMPLETED_JOBS: Workload = {
  name: 'completed-jobs',
  chance: 0.04,
  settleMs: 120_000,
  create: (context) => new Thumbnails(context),
};

class Thumbnails implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #context: WorkloadContext;
  /** These sets hold offsets. */
  readonly #owed = new Set<number>();
  readonly #completed = new Set<number>();
  readonly #removed = new Set<number>();
  /** The jobs that some request may have removed. */
  readonly #exposed = new Set<number>();
  /** The requests to remove all jobs that may still take effect. */
  #sweeps = 0;
  #topicId = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
    const onCompleted = (offset: number): void => {
      this.#completed.add(offset);
      if (this.#sweeps > 0) this.#exposed.add(offset);
    };
    this.invariants = [watchCompletions(QUEUE, onCompleted)];
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const { admin } = it.sdk;
    const steps = { name: STEPS_TOPIC, streams: true, partitions: it.random.pick([1, 2]) };
    const settings = { history: true, holdMs: SESSION_MS, maxDeliveries: 10_000, deadLetters: false } as const;
    await retry(it, [], async () => {
      this.#topicId = Number((await admin.ensureTopic({ name: TOPIC })).id);
      await admin.ensureTopic(steps);
      await admin.ensureQueue({ topic: TOPIC, name: QUEUE, backoffMs: [10], ...settings });
    });
    await retry(it, [], () => it.sdk.topic(TOPIC, utf8).append({ value: 'unwanted' }));
    await retry(it, [], () => admin.dropJobs(TOPIC, QUEUE, { job: this.#idOf(DROPPED) }));
  };

  async run(it: SimClient): Promise<void> {
    const { random } = it;
    const members = new Members({ it, slots: ['shrinker'], newClient: this.#context.newClient, workOf });
    const settle = (): Promise<void> => settleDelayed(it, () => members.startAll() ?? this.#problem(it));
    members.startAll();
    await Promise.all([
      repeat(it, 200, () => this.#submit(it, 1)),
      repeat(it, 500, () => this.#removeOne(it)),
      random.chance(0.5) && repeat(it, 4_000, () => this.#removeAll(it)),
      repeat(it, 500, () => this.#list(it)),
      members.disturbUntilHealed(),
    ]);
    await untilOver(it);
    await this.#submit(it, 3);
    await settle();
    await this.#removeInCalm(it, settle);
    await members.drain();
  }

  /** Each removal must take exactly the jobs that it names, and no election may bring one back. */
  async #removeInCalm(it: SimClient, settle: () => Promise<void>): Promise<void> {
    const { scheduler } = it.process;
    const old = [...this.#completed];
    await it.sleep(OLD_MS + SESSION_MS);
    this.#sweeps = 0;
    const [earlier, beganMs] = [[...this.#completed], scheduler.nowMs];
    await this.#submit(it, 4);
    await settle();
    const areClocksTrue = !scheduler.hasClockJumped;
    const isDone = await this.#remove(it, { olderThanMs: OLD_MS }, areClocksTrue ? old : []);
    const areNewSafe = areClocksTrue && isDone && scheduler.nowMs - beganMs < OLD_MS;
    for (const offset of areNewSafe ? earlier : this.#completed) this.#exposed.add(offset);
    const oldest = (await this.#list(it))?.at(-1);
    if (areNewSafe && oldest !== undefined) await this.#remove(it, { all: true, count: 1 }, [oldest]);
    await settle();
    await this.#submit(it, 1);
    await it.waitFor(() => [...this.#owed].every((offset) => this.#completed.has(offset)), SESSION_MS);
    await this.#removeAll(it);
    for (const topic of [TOPIC, STEPS_TOPIC]) await moveLeaders(it, this.#context.view(), topic);
    await it.sleep(SESSION_MS);
    await settle();
  }

  #idOf(offset: number): string {
    return jobIdOf({ offset, headers: [] }, { topicId: this.#topicId, partition: 0 });
  }

  async #submit({ sdk }: SimClient, count: number): Promise<void> {
    for (let left = count; left > 0; left -= 1) {
      const offset = (await sdk.topic(TOPIC, utf8).append({ value: 'photo' }).catch(none))?.offset;
      if (offset !== undefined) this.#owed.add(offset);
    }
  }

  /** Aims at a recent job, whose history may not be written yet. */
  async #removeOne(it: SimClient): Promise<void> {
    const offset = it.random.pick([DROPPED, ...[...this.#completed].slice(-3)]);
    await this.#remove(it, { job: this.#idOf(offset) }, offset === DROPPED ? [] : [offset]);
  }

  async #removeAll(it: SimClient): Promise<void> {
    this.#sweeps += 1;
    // An attempt that has timed out may still be on its way during the faults.
    if ((await this.#remove(it, { all: true }, [...this.#completed])) && it.world.isOver) this.#sweeps -= 1;
  }

  /** @param offsets The jobs that it must remove. @returns whether it has succeeded. */
  async #remove(it: SimClient, removal: Removal, offsets: readonly number[]): Promise<boolean> {
    for (const offset of offsets) this.#exposed.add(offset);
    const count = await it.sdk.admin.removeCompletedJobs(TOPIC, QUEUE, removal).catch(none);
    if (count === undefined) return false;
    for (const offset of offsets) this.#removed.add(offset);
    if (count > 0) it.count('completed job removed');
    return true;
  }

  /** @returns the offsets of the listed jobs, newest first. */
  async #list({ sdk }: SimClient): Promise<readonly number[] | undefined> {
    const removed = new Set(this.#removed);
    const listed = await listOf(sdk.admin.listJobs(TOPIC, QUEUE, { state: 'completed' })).catch(none);
    const offsets = listed?.map(({ offset }) => offset);
    for (const [at, offset] of offsets?.entries() ?? []) {
      if (removed.has(offset)) throw new Violation(`the removed job at offset ${offset} of ${TOPIC} is listed`);
      if (!this.#completed.has(offset) || offsets!.indexOf(offset) < at)
        throw new Violation(`the job at offset ${offset} of ${TOPIC} is listed more often than it has completed`);
    }
    return offsets;
  }

  async #problem(it: SimClient): Promise<string | undefined> {
    const { admin } = it.sdk;
    const open = [...this.#owed].find((offset) => !this.#completed.has(offset));
    if (open !== undefined) return `the job at offset ${open} of ${TOPIC} has not completed`;
    const listed = await this.#list(it);
    const { completed } = (await admin.describeQueue(TOPIC, QUEUE, { completed: true }).catch(none)) ?? {};
    if (listed === undefined || completed !== listed.length)
      return `${TOPIC} counts ${completed} completed jobs, and lists ${listed?.length}`;
    // Another workload may have given each history a tiny share.
    if (this.#context.options.historyStreamsMax !== undefined) return undefined;
    const lost = [...this.#completed].find((offset) => !this.#exposed.has(offset) && !listed.includes(offset));
    if (lost !== undefined) return `the completed job at offset ${lost} of ${TOPIC} is lost`;
    const finished = await listOf(admin.listJobs(TOPIC, QUEUE, { state: 'finished' })).catch(none);
    return finished?.some(({ offset }) => offset === DROPPED) ? undefined : `the dropped job of ${TOPIC} is lost`;
  }
}

function workOf(own: SimClient): Work {
  const { random, sdk } = own;
  const stopping = new AbortController();
  const queue = sdk.topic(TOPIC, utf8).queue(QUEUE);
  const run = (): Promise<void> =>
    queue
      .work(async (job) => (random.chance(0.3) ? await job.step('decode', () => 'decoded') : 'small'), {
        signal: stopping.signal,
      })
      .closed.catch(none);
  return { run, drain: () => stopping.abort() };
}
