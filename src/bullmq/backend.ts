/** BullMQ's storage interface. Each method translates its arguments and its result, and delegates the work. */

import type {
  IQueueBackend,
  Job,
  JobJson,
  JobProgress,
  JobState,
  JobsOptions,
  JobType,
  MoveToDelayedOpts,
  RepeatableOptions,
  RetryJobOpts,
  RetryOptions,
} from 'bullmq';
import { mapBounded } from '../base/map-bounded.ts';
import * as changes from './changes.ts';
import { release, standingOf } from './claims.ts';
import { limitOf } from './limiter.ts';
import { countsOf, countsPerPriority, pageOf } from './lists.ts';
import { describeJob, findAskedJob, findJob, stateOf } from './lookup.ts';
import { add, addAll, newJobOf, type OnAdded } from './new-jobs.ts';
import { durationOf, numberOf, withoutInfinity } from './numbers.ts';
import { persist } from './outages.ts';
import { awaitOutcome, isOwnEnd, type Outcome, outcomeOf } from './outcomes.ts';
import * as removal from './removal.ts';
import type { KeepOption } from './retention.ts';
import * as schedulers from './schedulers.ts';
import { rangeOf } from './sequences.ts';
import { describeQueue, readMeta, writeMeta } from './settings.ts';
import { complete, type Ending, extendLock, type Failure, type Finished, fail, requeue } from './settling.ts';
import type { Store } from './store.ts';
import type { Next } from './taker.ts';
import { WithoutFlows } from './without-flows.ts';

interface Identified {
  readonly id?: string;
}

export class Backend extends WithoutFlows implements IQueueBackend {
  /** The jobs of the lists of this tick. BullMQ asks for the ids of a list, and then for each job. */
  readonly #listed = new Map<string, JobJson>();
  /** The number of listeners that waitUntilFinished() has for each job. */
  readonly #listeners = new Map<string, number>();

  async addJob(json: JobJson): Promise<string> {
    const job = newJobOf(json);
    return await this.run((store) => add(store, job));
  }

  async addJobs(entries: { job: JobJson }[], onAdded?: OnAdded): Promise<string[]> {
    const jobs = entries.map(({ job }) => newJobOf(job));
    return await this.run((store) => addAll(store, jobs, onAdded));
  }

  moveToCompleted(
    { id }: Identified,
    value: unknown,
    keep: KeepOption,
    token: string,
    fetchNext: boolean,
  ): Promise<Finished> {
    const returnvalue = JSON.stringify(value) ?? 'null';
    return this.run((store) => complete(store, this.#ending(store, id!, token, fetchNext), returnvalue, keep));
  }

  moveToFailed(
    { id }: Identified,
    failedReason: string,
    keep: KeepOption,
    token: string,
    fetchNext: boolean,
    fields?: Failure,
  ): Promise<Finished> {
    return this.run((store) =>
      fail(store, this.#ending(store, id!, token, fetchNext), { ...fields, failedReason }, keep),
    );
  }

  async moveToDelayed(
    id: string,
    _nowMs: number,
    delay: number,
    token?: string,
    opts: MoveToDelayedOpts = {},
  ): Promise<Next> {
    const delayMs = durationOf('A backoff or delay', delay);
    const failure = opts.skipAttempt ? undefined : (opts.fieldsToUpdate ?? {});
    const next = await this.run((store) =>
      requeue(store, this.#ending(store, id, token, opts.fetchNext), 'moveToDelayed', failure, delayMs),
    );
    return next ?? [];
  }

  async retryJob(id: string, _lifo: boolean, token?: string, opts?: RetryJobOpts): Promise<void> {
    await this.run((store) => requeue(store, this.#ending(store, id, token), 'retryJob', opts?.fieldsToUpdate ?? {}));
  }

  moveJobFromActiveToWait(id: string, token?: string): Promise<number> {
    return this.run(async (store) => {
      await requeue(store, this.#ending(store, id, token), 'moveJobFromActiveToWait');
      return Math.max(0, await store.limiter.limitedMs());
    });
  }

  extendLock(id: string, token: string, ms: number): Promise<number> {
    // The caller may block the event loop next, so the node must know of this renewal.
    return this.run(async (store) => ((await extendLock(store, id, token, ms)) ? 1 : 0));
  }

  extendLocks(ids: string[], tokens: string[], ms: number): Promise<string[]> {
    return this.run((store) => ids.filter((id, at) => extendLock(store, id, tokens[at]!, ms) === undefined));
  }

  async updateData({ id }: Identified, value: unknown): Promise<void> {
    const data = JSON.stringify(value) ?? '{}';
    await this.run((store) => changes.updateJob(store, id!, 'updateData', { data }));
  }

  async updateProgress(id: string, progress: JobProgress): Promise<void> {
    const data = JSON.stringify(progress) ?? 'null';
    await this.run((store) => changes.updateProgress(store, id, data));
  }

  addLog(id: string, row: string, keep?: number): Promise<number> {
    return this.run((store) => changes.addLog(store, id, row, numberOf(keep)));
  }

  clearLogs(id: string, keep = 0): Promise<void> {
    return this.run(async (store) => {
      const job = await findJob(store, id);
      if (job !== undefined) await store.journals.trimLogs(job.job, keep);
    });
  }

  getJobLogs(id: string, start: number, end: number, asc: boolean): Promise<{ logs: string[]; count: number }> {
    return this.run(async (store) => {
      const job = await findAskedJob(store, id);
      const rows = job === undefined ? [] : await store.journals.logs(job.job);
      return { logs: rangeOf(asc ? rows : rows.reverse(), start, end), count: rows.length };
    });
  }

  changeDelay(id: string, delay: number): Promise<void> {
    return this.run((store) => changes.changeDelay(store, id, delay));
  }

  changePriority(id: string, priority = 0, lifo = false): Promise<void> {
    return this.run((store) => changes.changePriority(store, id, Number(priority), lifo));
  }

  promote(id: string): Promise<void> {
    return this.run((store) => changes.promoteJob(store, id));
  }

  async promoteJobs(): Promise<number> {
    await this.run(changes.promoteAll);
    return 0;
  }

  retryFinishedJob({ id }: Identified, state: 'failed' | 'completed', given?: RetryOptions): Promise<void> {
    const opts = { ...given };
    return this.run((store) => changes.retryJob(store, id!, state, opts));
  }

  async retryFinishedJobs(
    state: 'failed' | 'completed' = 'failed',
    _count?: number,
    untilMs: number = Date.now(),
  ): Promise<number> {
    await this.run((store) => changes.retryAll(store, state, untilMs));
    return 0;
  }

  async remove(id: string): Promise<number> {
    return Number(await this.run((store) => removal.removeJob(store, id)));
  }

  drain(delayed: boolean): Promise<void> {
    return this.run((store) => removal.drain(store, delayed));
  }

  cleanJobsByState(state: string, untilMs: number, limit = 0): Promise<string[]> {
    return this.run((store) => removal.clean(store, state, untilMs, limit));
  }

  async obliterate({ force }: { force: boolean }): Promise<number> {
    await this.run((store) => removal.obliterate(store, force));
    return 0;
  }

  /** Only Redis can have such leftovers. */
  async removeOrphanedJobs(): Promise<number> {
    return 0;
  }

  async removeDeprecatedPriorityKey(): Promise<number> {
    return 0;
  }

  getDeduplicationJobId(id: string): Promise<string | null> {
    return this.run(async (store) => (await standingOf(store, id)).holder?.id ?? null);
  }

  removeDeduplicationKey(id: string, jobId: string): Promise<number> {
    return this.run((store) => release(store, id, jobId));
  }

  deleteDeduplicationKey(id: string): Promise<number> {
    return this.run((store) => release(store, id));
  }

  addJobScheduler(
    key: string,
    nextMs: number,
    data: string,
    template: JobsOptions,
    times: RepeatableOptions,
    runOpts: JobsOptions,
  ): Promise<[string, number]> {
    const definition = { times: withoutInfinity(times), data, opts: JSON.stringify(withoutInfinity(template)) };
    const opts = withoutInfinity(runOpts);
    return this.run((store) => schedulers.upsertScheduler(store, key, definition, nextMs, opts));
  }

  updateJobSchedulerNextMillis(
    key: string,
    nextMs: number,
    _data: string,
    _runOpts: JobsOptions,
    runId = '',
  ): Promise<string | null> {
    return this.run((store) =>
      this.keepingLocks(persist(store.closed, () => schedulers.advanceScheduler(store, key, runId, nextMs))),
    );
  }

  async removeJobScheduler(key: string): Promise<number> {
    return (await this.run((store) => schedulers.removeScheduler(store, key))) ? 0 : 1;
  }

  async getJobScheduler(key: string): Promise<[string[] | null, string | null]> {
    const found = await this.run((store) => schedulers.getScheduler(store, key));
    return found ? [Object.entries(schedulers.fieldsOf(found)).flat(), String(found.nextMs)] : [null, null];
  }

  async getJobSchedulerData(key: string): Promise<Record<string, string>> {
    const found = await this.run((store) => schedulers.getScheduler(store, key));
    return found ? schedulers.fieldsOf(found) : {};
  }

  async isJobScheduler(key: string): Promise<boolean> {
    return (await this.getJobScheduler(key))[0] !== null;
  }

  async getJobSchedulersRange(start: number, end: number, asc: boolean): Promise<string[]> {
    const all = await this.run(schedulers.listSchedulers);
    return rangeOf(asc ? all : all.reverse(), start, end).flatMap(({ key, nextMs }) => [key, String(nextMs)]);
  }

  getJobSchedulersCount(): Promise<number> {
    return this.run(schedulers.countSchedulers);
  }

  async getJobData(id: string): Promise<JobJson | undefined> {
    const listed = this.#listed.get(id);
    if (listed !== undefined) return listed;
    return await this.run(async (store) => {
      const job = await findAskedJob(store, id);
      return job && (await describeJob(store, job));
    });
  }

  async getState(id: string): Promise<JobState | 'unknown'> {
    const job = await this.run((store) => findAskedJob(store, id));
    return job === undefined ? 'unknown' : stateOf(job);
  }

  async isJobInState(state: string, id: string): Promise<boolean> {
    return (await this.getState(id)) === (state === 'wait' ? 'waiting' : state);
  }

  async isFinished(id: string, isAwaited = false): Promise<number | Outcome> {
    if (!isAwaited) return (await this.run((store) => outcomeOf(store, id)))[0];
    return await this.withStore((opening) => awaitOutcome(opening, id, this.toKey(id), () => this.#listeners.has(id)));
  }

  countListener(id: string, change: 1 | -1): void {
    const count = (this.#listeners.get(id) ?? 0) + change;
    if (count > 0) this.#listeners.set(id, count);
    else this.#listeners.delete(id);
  }

  isOwnEnd(job: Job, eventId: string, hasFailed: boolean): Promise<boolean> {
    return this.run((store) => isOwnEnd(store, job, eventId, hasFailed));
  }

  getCounts(types: JobType[], dueBefore?: number): Promise<number[]> {
    return this.run((store) => countsOf(store, types, dueBefore));
  }

  getCountsPerPriority(priorities: number[]): Promise<number[]> {
    return this.run((store) => countsPerPriority(store, priorities));
  }

  async getRanges(types: JobType[], start = 0, end = -1, asc = false): Promise<[string][]> {
    // BullMQ matches the pages with the types that it knows, which `paused` is not.
    const known = types.filter((type: string) => type !== 'paused');
    const pages = await this.run((store) =>
      mapBounded(known, async (type) => {
        const page = await mapBounded(await pageOf(store, type, Number(start), Number(end), asc), (job) =>
          describeJob(store, job),
        );
        // BullMQ reverses these pages itself.
        return asc && ['wait', 'waiting', 'active'].includes(type) ? page.reverse() : page;
      }),
    );
    for (const job of pages.flat()) this.#listed.set(job.id, job);
    process.nextTick(() => this.#listed.clear());
    return pages.map((page) => page.map(({ id }) => id) as [string]);
  }

  getMetrics(type: 'completed' | 'failed', start = 0, end = -1): Promise<[string[], string[], number]> {
    return this.run(({ metrics }) => metrics.read(type, start, end));
  }

  async getClientList(): Promise<string[]> {
    return [`name=${this.clientName()}\n`.repeat((await this.run(describeQueue)).workers)];
  }

  pause(paused: boolean): Promise<void> {
    return this.run(async ({ queue, events }) => {
      await queue.set({ paused });
      events.emit(paused ? 'paused' : 'resumed');
    });
  }

  async isMaxed(): Promise<boolean> {
    const { concurrency } = await this.run(describeQueue);
    return concurrency !== undefined && (await this.getCounts(['active']))[0]! >= concurrency;
  }

  getQueueMeta(): Promise<Record<string, string>> {
    return this.run(readMeta);
  }

  async getQueueMetaFields(fields: string[]): Promise<(string | null)[]> {
    const meta = await this.getQueueMeta();
    return fields.map((field) => meta[field] ?? null);
  }

  async getQueueMetaField(field: string): Promise<string | null> {
    return (await this.getQueueMeta())[field] ?? null;
  }

  async hasQueueMetaField(field: string): Promise<boolean> {
    return (await this.getQueueMetaField(field)) !== null;
  }

  setQueueMeta(values: Record<string, string | number | null>): Promise<number> {
    return this.run((store) => writeMeta(store, values));
  }

  removeQueueMetaFields(fields: string[]): Promise<number> {
    return this.setQueueMeta(Object.fromEntries(fields.map((field) => [field, null])));
  }

  getRateLimitTtl(max?: number): Promise<number> {
    return this.run(async (store) =>
      store.limiter.limitedMs(numberOf(max) || limitOf(await store.notices.current())?.max),
    );
  }

  setRateLimit(ms: number): Promise<void> {
    return this.run((store) => store.limiter.exhaust(durationOf('The time of rateLimit()', ms)));
  }

  removeRateLimitKey(): Promise<number> {
    return this.run(({ limiter }) => limiter.reset());
  }

  publishEvent(given: Record<string, string | number>): Promise<string> {
    const fields = { ...given };
    return this.run(({ events }) => events.publish(fields));
  }

  trimEvents(kept: number): Promise<number> {
    return this.run((store) => removal.trimEvents(store, kept));
  }

  #ending(store: Store, id: string, token: string | undefined, fetchNext = false): Ending {
    const takeNext = fetchNext ? () => this.takeNext(store, token ?? '0') : undefined;
    return { id, token, options: this.options, takeNext };
  }
}
