/** Makes calls on one queue of one back end, and reports all that an application can see of their effects. */
import { inspect } from 'node:util';
import { Job, type JobSchedulerJson, type QueueEvents, type Worker } from 'bullmq';
import { type Application, HOUR_MS, TOKEN } from '../scenarios/application.ts';
import type { Call } from './calls.ts';

export const STATES = ['waiting', 'prioritized', 'delayed', 'active', 'completed', 'failed'] as const;
export const DEDUPLICATION_IDS = ['d1', 'd2'] as const;
const EVENTS = [
  ...['added', 'waiting', 'delayed', 'active', 'progress', 'completed', 'failed', 'retries-exhausted', 'stalled'],
  ...['removed', 'duplicated', 'deduplicated'],
];
/** These return the rest of a rate limit, which Redis measures on its own clock. */
const TIMED = ['getRateLimitTtl', 'moveToWait'];

export type State = (typeof STATES)[number];
export type Events = Record<string, Record<string, unknown>[]>;
export type SeenJob = ReturnType<Job['toJSON']>;

export interface Outcome {
  result?: unknown;
  error?: { readonly name: string; readonly message: string; readonly code: unknown };
}

export interface View extends Outcome {
  jobs: Record<State, SeenJob[]>;
  counts: Record<string, number>;
  /** The number of delayed jobs whose time has come. */
  due: number;
  schedulers: JobSchedulerJson[];
  holders: { jobId: string | null }[];
  /** The events of each job since the last view. */
  events: Events;
  emittedErrors: string[];
}

export async function outcomeOf(call: () => unknown): Promise<Outcome> {
  try {
    return { result: await call() };
  } catch (error) {
    const { name, message, code } = error as NodeJS.ErrnoException;
    return { error: { name, message, code } };
  }
}

/** @returns the growing list of the events that concern a job. */
export function recordEvents(listener: QueueEvents): Events[string] {
  const events: Events[string] = [];
  for (const event of EVENTS) listener.on(event as 'added', (fields) => events.push({ event, ...fields }));
  return events;
}

export function byJob(events: Events[string]): Events {
  const ids = new Set(events.map(({ jobId }) => jobId));
  return Object.fromEntries([...ids].map((id) => [id, events.filter(({ jobId }) => jobId === id)]));
}

/** Waits until the listener has all events that this process has caused. */
export async function catchUp({ queue }: Application, listener: QueueEvents): Promise<void> {
  const marked = new Promise((resolve) => listener.once('mark' as 'added', resolve));
  // This trims nothing, but makes logdrive write its buffered events.
  await queue.trimEvents(1e6);
  await queue.getBackend().publishEvent({ event: 'mark' }, 1e6);
  await marked;
}

export class Driver {
  readonly #app: Application;
  readonly #listener: QueueEvents;
  readonly #events: Events[string];
  readonly #workers = new Map<string, Worker>();
  /** The label `#NAME` of each automatic id. */
  readonly #labels = new Map<string, string>();
  /** The object that the application holds of each job: the one that it took last, or else the first that it saw. */
  readonly #jobs = new Map<string, Job>();

  constructor(app: Application) {
    this.#app = app;
    this.#listener = app.events();
    this.#events = recordEvents(this.#listener);
  }

  knows(job: string): boolean {
    return this.#jobs.has(job);
  }

  async call(call: Call): Promise<Outcome> {
    const { result, error } = await outcomeOf(() => this.#invoke(structuredClone(call)));
    const [, method] = call;
    if (error) {
      const message = error.message.replace(/(?<=job )\d+/i, (id) => this.#labelOf(id));
      return { error: { ...error, message } };
    }
    if (method === 'obliterate') for (const known of [this.#labels, this.#jobs]) known.clear();
    if (TIMED.includes(method) && Number(result) > 0) return { result: `${Math.round(Number(result) / HOUR_MS)} h` };
    return { result: this.#plain(result, method === 'clean' ? 'id' : '') };
  }

  async view(): Promise<View> {
    const { queue, errors } = this.#app;
    const [lists, counts, due, schedulers, holders] = await Promise.all([
      Promise.all(STATES.map(async (state) => [state, await queue.getJobs(state, 0, -1, true)])),
      queue.getJobCounts(),
      queue.getDelayedCount(Date.now() + HOUR_MS / 2),
      queue.getJobSchedulers(),
      Promise.all(DEDUPLICATION_IDS.map(async (id) => ({ jobId: await queue.getDeduplicationJobId(id) }))),
      catchUp(this.#app, this.#listener),
    ]);
    return {
      ...this.#plain({ jobs: Object.fromEntries(lists), counts, due, schedulers, holders }),
      events: byJob(this.#plain(this.#events.splice(0))),
      emittedErrors: errors.splice(0).map(({ message }) => message),
    };
  }

  async #invoke([on, method, ...args]: Call): Promise<unknown> {
    if (on === 'worker') return await this.#take(args[0] as object);
    const target = on === 'queue' ? this.#app.queue : this.#jobs.get(args.shift() as string)!;
    const resolved = args.map((arg) => this.#jobs.get(arg as string)?.id ?? arg);
    if (method === 'moveToFailed') resolved[0] = Object.assign(new Error(`${args[0]}`), { stack: `at ${args[0]}` });
    const result = await Reflect.get(target, method).apply(target, resolved);
    if (method !== 'moveToCompleted' || !result) return result;
    // With `fetchNext`, the result has the next job in its stored form.
    return result[0] ? Job.fromJSON(this.#app.queue, result[0], result[1]) : [];
  }

  async #take(options: object): Promise<Job | undefined> {
    const worker = this.#workers.get(inspect(options)) ?? this.#app.worker(null, options);
    this.#workers.set(inspect(options), worker);
    const job = await worker.getNextJob(TOKEN, { block: false });
    if (job) this.#jobs.set(this.#learn(job), job);
    return job;
  }

  #learn(job: Job): string {
    if (/^\d+$/.test(job.id!) && !this.#labels.has(job.id!)) this.#labels.set(job.id!, `#${job.name}`);
    const label = this.#labelOf(job.id!);
    if (!this.#jobs.has(label)) this.#jobs.set(label, job);
    return label;
  }

  #labelOf(id: string): string {
    return this.#labels.get(id) ?? id;
  }

  /** A deep copy without functions, and with labels for ids. */
  #plain<T>(value: T, key = ''): T {
    if (value instanceof Job) this.#learn(value);
    if (typeof value === 'string' && /^id$|jobId$/i.test(key)) return this.#labelOf(value) as T;
    if (Array.isArray(value)) return value.map((item) => this.#plain(item, key)) as T;
    if (typeof value !== 'object' || value === null) return value;
    const fields = Object.entries(value instanceof Job ? value.toJSON() : value);
    const data = fields.filter(([, item]) => item !== undefined && typeof item !== 'function');
    return Object.fromEntries(data.map(([name, item]) => [name, this.#plain(item, name)])) as T;
  }
}
