/** The loads of job queues, which are the same for every library. Each load fails unless all of its jobs ran. */
import { setTimeout as delay } from 'node:timers/promises';
import { makeValues } from '../payload.ts';
import { Schedule } from '../schedule.ts';
import { type Distribution, distributionOf } from '../statistics.ts';
import { Settled, timed, untilTimeIsUp } from './pace.ts';
import type { JobQueue, JobValue, Throughput } from './peer.ts';

/** Gives a job about 100 bytes of JSON. */
const TEXT = Buffer.from(makeValues(1, 80)[0]!).toString();
/** The share of the first samples that is not counted, because connections open and windows grow meanwhile. */
export const RAMP_SHARE = 0.1;

export type Until = { readonly seconds: number } | { readonly jobs: number };

export interface LoopingLoad {
  readonly callers: number;
  /** The callers of single jobs are spread over this many clients. Default: 1. */
  readonly clients?: number;
  /** Adds lists of this many jobs. Default: single jobs. */
  readonly list?: number;
  /** The callers pause while this many jobs wait, so that the workers keep up. */
  readonly backlog: number;
  readonly until: Until;
}

export interface ArrivingLoad {
  readonly clients: number;
  readonly perSecond: number;
  readonly jobs: number;
}

export interface BacklogLoad {
  readonly jobs: number;
  readonly handlers: number;
  readonly handlerMs: number;
}

export type Span = readonly [fromMs: number, toMs: number];

/** Creates numbered jobs, and records which of them ran. */
class Ledger {
  created = 0;
  readonly #ran = new Set<number>();
  readonly #settled = new Settled();
  #pause: { readonly ended: Promise<void>; readonly end: () => void; readonly untilWaiting: number } | undefined;

  get waiting(): number {
    return this.created - this.#ran.size;
  }

  /** @returns a function that tells whether the load should create another job. */
  limit(until: Until): () => boolean {
    return 'jobs' in until ? () => this.created < until.jobs : untilTimeIsUp(until.seconds, 1);
  }

  next(): JobValue {
    return { n: this.created++, text: TEXT };
  }

  list(length: number): JobValue[] {
    return Array.from({ length }, () => this.next());
  }

  /** A repeated or damaged job does not count. @returns the job's result. */
  run({ n, text }: JobValue): { readonly n: number } {
    if (text === TEXT && !this.#ran.has(n)) {
      this.#ran.add(n);
      this.#settled.add();
    }
    if (this.#pause !== undefined && this.waiting <= this.#pause.untilWaiting) {
      this.#pause.end();
      this.#pause = undefined;
    }
    return { n };
  }

  /** Resolves when half of the waiting jobs have run. */
  halved(): Promise<void> {
    if (this.#pause === undefined) {
      let end = (): void => undefined;
      const ended = new Promise<void>((resolve) => (end = resolve));
      this.#pause = { ended, end, untilWaiting: Math.floor(this.waiting / 2) };
    }
    return this.#pause.ended;
  }

  /** Waits until all jobs have run, and the system has acknowledged that. @returns their number. */
  async finish(queue: JobQueue): Promise<number> {
    queue.wake?.();
    await this.#settled.all(this.created);
    await queue.drain();
    return this.created;
  }
}

/** Each caller awaits its call, and then makes the next. The time ends with the completion of the last job. */
export async function looping(
  queue: JobQueue,
  { callers, clients = 1, list, backlog, until }: LoopingLoad,
): Promise<Throughput> {
  const ledger = new Ledger();
  await queue.work((job) => ledger.run(job));
  return timed(async () => {
    const isMore = ledger.limit(until);
    const call = async (client: number): Promise<void> => {
      while (isMore()) {
        if (ledger.waiting >= backlog) await ledger.halved();
        else await (list === undefined ? queue.add(ledger.next(), client) : queue.addAll(ledger.list(list)));
      }
    };
    await Promise.all(Array.from({ length: callers }, (_, caller) => call(caller % clients)));
    return ledger.finish(queue);
  });
}

/**
 * Jobs arrive at random times on random clients, whether or not earlier calls have returned.
 * @returns the time from each planned arrival to the start of its handler, in ms.
 */
export async function arriving(queue: JobQueue, { clients, perSecond, jobs }: ArrivingLoad): Promise<Distribution> {
  const [ledger, schedule, tookMs] = [new Ledger(), new Schedule(perSecond, 'random'), new Float64Array(jobs)];
  await queue.work((job) => {
    tookMs[job.n] ||= performance.now() - schedule.dueMs(job.n);
    return ledger.run(job);
  });
  await schedule.run(jobs, () => queue.add(ledger.next(), Math.floor(Math.random() * clients)));
  await ledger.finish(queue);
  return distributionOf(tookMs.subarray(Math.floor(jobs * RAMP_SHARE)));
}

/** Adds one job at a time. The worker starts afterwards. @returns the duration of the calls, in ms. */
export async function oneAtATime(queue: JobQueue, until: Until): Promise<Distribution> {
  const ledger = new Ledger();
  const tookMs: number[] = [];
  const isMore = ledger.limit(until);
  while (isMore()) {
    const begunMs = performance.now();
    await queue.add(ledger.next(), 0);
    tookMs.push(performance.now() - begunMs);
  }
  await queue.work((job) => ledger.run(job));
  await ledger.finish(queue);
  return distributionOf(tookMs);
}

/** Works off a backlog with handlers that only wait. @returns the share of the time in which they were busy. */
export async function fromBacklog(queue: JobQueue, { jobs, handlers, handlerMs }: BacklogLoad): Promise<number> {
  const ledger = new Ledger();
  await queue.addAll(ledger.list(jobs));
  const spans: Span[] = [];
  await queue.work(async (job) => {
    const fromMs = performance.now();
    await delay(handlerMs);
    spans.push([fromMs, performance.now()]);
    return ledger.run(job);
  });
  await ledger.finish(queue);
  return busyShare(spans, handlers);
}

/** Counts from the end of the ramp to the start of the last job, after which handlers are idle for lack of jobs. */
export function busyShare(spans: readonly Span[], handlers: number): number {
  const starts = Float64Array.from(spans, ([fromMs]) => fromMs).sort();
  const [firstMs, lastMs] = [starts[Math.floor(starts.length * RAMP_SHARE)]!, starts.at(-1)!];
  const inside = ([fromMs, toMs]: Span): number => Math.max(0, Math.min(toMs, lastMs) - Math.max(fromMs, firstMs));
  return spans.reduce((sum, span) => sum + inside(span), 0) / (handlers * (lastMs - firstMs));
}
