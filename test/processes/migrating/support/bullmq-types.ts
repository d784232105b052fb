/** The parts of BullMQ that the scenarios use. The package is not a dependency, so its own types are not available. */

export interface Job {
  readonly id: string;
  readonly name: string;
  readonly data: unknown;
  readonly priority: number;
  readonly attemptsMade: number;
  readonly opts: { readonly attempts: number };
  readonly processedOn?: number;
  readonly finishedOn?: number;
  readonly returnvalue: unknown;
  readonly failedReason?: string;
  readonly stacktrace: readonly string[];
  getState(): Promise<string>;
  changeDelay(ms: number): Promise<void>;
  changePriority(options: object): Promise<void>;
  promote(): Promise<void>;
  retry(): Promise<void>;
  remove(): Promise<void>;
  moveToDelayed(atMs: number, token: string): Promise<void>;
  updateData(data: unknown): Promise<void>;
  updateProgress(progress: unknown): Promise<void>;
  log(line: string): Promise<number>;
  getChildrenValues(): Promise<Record<string, number>>;
  waitUntilFinished(events: Emitter): Promise<unknown>;
}

export type Processor = (job: Job, token: string, signal: AbortSignal) => unknown;

export interface Closable {
  close(): Promise<void>;
}

export interface Emitter extends Closable {
  on(event: string, listener: (...values: never[]) => unknown): this;
  waitUntilReady(): Promise<unknown>;
}

export interface Queue extends Closable {
  readonly name: string;
  readonly client: Promise<{ set(...words: unknown[]): Promise<unknown>; del(key: string): Promise<unknown> }>;
  add(name: string, data: unknown, options?: object): Promise<Job>;
  addBulk(jobs: readonly object[]): Promise<Job[]>;
  getJob(id: string): Promise<Job | undefined>;
  getJobs(state: string, start?: number, end?: number): Promise<Job[]>;
  getJobCounts(): Promise<Record<string, number>>;
  getJobLogs(id: string): Promise<{ readonly logs: readonly string[] }>;
  remove(id: string): Promise<number>;
  drain(): Promise<void>;
  clean(graceMs: number, limit: number, state: string): Promise<string[]>;
  pause(): Promise<void>;
  resume(): Promise<void>;
  isPaused(): Promise<boolean>;
  rateLimit(ms: number): Promise<void>;
  setGlobalConcurrency(concurrency: number): Promise<unknown>;
  upsertJobScheduler(id: string, times: object, job?: object): Promise<unknown>;
  getJobSchedulers(): Promise<{ readonly key: string; readonly next: number }[]>;
  removeJobScheduler(id: string): Promise<boolean>;
  getMetrics(state: string): Promise<{ readonly meta: { readonly count: number }; readonly data: readonly number[] }>;
  exportPrometheusMetrics(): Promise<string>;
}

export interface Worker extends Emitter {
  concurrency: number;
  pause(): Promise<void>;
  resume(): void;
  cancelJob(id: string): boolean;
}

export interface Library {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (name: string, processor: Processor | string, options: object) => Worker;
  readonly QueueEvents: new (name: string, options: object) => Emitter;
  readonly FlowProducer: new (options: object) => Closable & { add(flow: object): Promise<{ readonly job: Job }> };
  readonly UnrecoverableError: new (message: string) => Error;
  readonly DelayedError: new () => Error;
  readonly RateLimitError: new () => Error;
}
