/** The workers, consumers, schedules and outboxes of a test broker's clients, as they report themselves. */
import type { TimerHandle } from '../base/env.ts';
import { nodePlatform, type Platform } from '../client/index.ts';
import type { LiveTime } from './live-time.ts';

type TimerTask = NonNullable<Parameters<NonNullable<Platform['wallTimers']>['after']>[2]>;
type TrackedConsumer = Parameters<NonNullable<Platform['trackConsumer']>>[0];

/**
 * How long advance() waits, in real time, for scheduled runs and outbox checks. They call the application, which may
 * hang.
 */
const RUNNING_MS = 2_000;

export class ClientTasks {
  readonly #time: LiveTime;
  /** The tasks whose timers have not fired yet. */
  readonly #pending = new Set<TimerTask>();
  readonly #running = new Set<Promise<void>>();
  /** The running work that waitBriefly() has already waited for. */
  readonly #overdue = new WeakSet<Promise<void>>();
  /** The number of workers, by topic and queue. */
  readonly #workers = new Map<string, number>();
  readonly #consumers = new Set<TrackedConsumer>();
  /** The ids of all consumers so far. The cluster lists one that was closed until its session expires. */
  readonly #consumerIds = new Set<string>();

  constructor(time: LiveTime) {
    this.#time = time;
  }

  /** Whether a scheduled run or an outbox check is in progress. */
  get isRunning(): boolean {
    return this.#running.size > 0;
  }

  /** See WallTimers. */
  after(delayMs: number, fn: () => Promise<void>, task?: TimerTask): TimerHandle {
    if (task !== undefined) this.#pending.add(task);
    const cancel = (): void => {
      if (task !== undefined) this.#pending.delete(task);
      timer.cancel();
    };
    const timer = this.#time.add(delayMs, undefined, () => {
      cancel();
      const work = fn().finally(() => this.#running.delete(work));
      this.#running.add(work);
    });
    return { cancel };
  }

  /** Returns Infinity if no client has this schedule or outbox. */
  nextDueMs(kind: TimerTask['kind'], name: string): number {
    const tasks = [...this.#pending].filter((task) => task.kind === kind && task.name === name);
    return Math.min(...tasks.map(({ dueMs }) => dueMs));
  }

  /** See Platform.trackWorker(). */
  trackWorker(topic: string, queue: string): () => void {
    const key = `${topic} ${queue}`;
    const add = (count: number): void => void this.#workers.set(key, (this.#workers.get(key) ?? 0) + count);
    add(1);
    return () => add(-1);
  }

  /** See Platform.trackConsumer(). */
  trackConsumer(consumer: TrackedConsumer): () => void {
    this.#consumers.add(consumer);
    this.#consumerIds.add(consumer.consumer);
    return () => this.#consumers.delete(consumer);
  }

  /** The subscriptions in groups that have not ended. */
  get consumers(): readonly TrackedConsumer[] {
    return [...this.#consumers];
  }

  knowsConsumer(id: string): boolean {
    return this.#consumerIds.has(id);
  }

  /** Returns undefined if no client has ever worked on the queue. */
  hasWorker(topic: string, queue: string): boolean | undefined {
    const count = this.#workers.get(`${topic} ${queue}`);
    return count === undefined ? undefined : count > 0;
  }

  /** Waits for running work, whose appends and handlers need real time. Work that hangs is waited for only once. */
  async waitBriefly(): Promise<void> {
    const works = [...this.#running].filter((work) => !this.#overdue.has(work));
    let timer: TimerHandle | undefined;
    const late = new Promise<void>((resolve) => {
      timer = nodePlatform.timers.after(RUNNING_MS, () => {
        for (const work of works) this.#overdue.add(work);
        resolve();
      });
    });
    try {
      await Promise.race([Promise.all(works), late]);
    } finally {
      timer?.cancel();
    }
  }
}
