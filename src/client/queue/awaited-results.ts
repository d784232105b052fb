/**
 * The result() calls of a client. They matter when it drains: drain() stops all workers and waits for the running
 * handlers, so a parent that awaits a child of the same process would wait for a worker that no longer exists.
 *
 * Other processes may still run the child, so such a call ends only after its queue has made no progress for a while.
 * The parent then goes back to its queue, as if the time limit of drain() had interrupted it, even if it catches
 * the error. The asynchronous context tells which handler has made a call. Browsers have no such context, so there a
 * call may belong to any handler, unless one handler has thrown its error or passed its signal.
 */
import type { TimerHandle } from '../../base/env.ts';
import { type FieldsOf, LogError } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import type { Requests } from '../connection/requests.ts';
import type { Ending } from '../waiting/ending.ts';

interface QueueName {
  readonly topic: string;
  readonly queue: string;
}

interface Call {
  readonly job: FieldsOf<'jobResult'>;
  readonly signal: AbortSignal | undefined;
  /** The job of the handler that has made the call, if that is known. */
  readonly caller: object | undefined;
  readonly reject: (error: LogError) => void;
}

interface HandledJob {
  readonly internalSignal: AbortSignal;
}

/** A call ends after one or two of these periods without progress. Docker allows 10 s for a stop. */
const STALLED_MS = 4_000;
/** How many errors of a chain of causes are examined. A chain may be circular. */
const CAUSES_MAX = 16;

export class AwaitedResults {
  readonly #platform: Pick<Platform, 'timers' | 'asyncContext'>;
  readonly #requests: Requests;
  readonly #calls = new Set<Call>();
  /** The queues for which this client has started a worker. */
  readonly #worked = new Set<string>();
  /** While the client drains, the queues that have delivered a result in the current period. */
  #progressed: Set<string> | undefined;
  /** The calls that drain() has ended, by their errors. */
  readonly #givenUp = new Map<unknown, Call>();
  /** The ended calls whose handler is unknown, because the platform has no asynchronous context. */
  readonly #unclaimed = new Set<Call>();

  constructor(platform: Pick<Platform, 'timers' | 'asyncContext'>, requests: Requests) {
    this.#platform = platform;
    this.#requests = requests;
  }

  /** Calls the handler of a job. */
  handle<Job extends HandledJob>(job: Job, handler: (job: Job) => unknown): unknown {
    const { asyncContext } = this.#platform;
    return asyncContext === undefined ? handler(job) : asyncContext.run(job, () => handler(job));
  }

  addWorker(queue: QueueName): void {
    this.#worked.add(keyOf(queue));
  }

  /** Settles like `result`, unless drain() ends the call first. */
  track<T>(job: Call['job'], signal: AbortSignal | undefined, result: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const call = { job, signal, caller: this.#platform.asyncContext?.getStore(), reject };
      this.#calls.add(call);
      void result.then(resolve, reject).then(() => {
        if (this.#calls.delete(call)) this.#progressed?.add(keyOf(job));
      });
    });
  }

  /** Ends stalled calls until the timer is canceled. A drain() with a time limit waits for that limit instead. */
  watch(ending: Ending): TimerHandle {
    const progressed = new Set<string>();
    this.#progressed = progressed;
    let earlier = [...this.#calls];
    return this.#platform.timers.every(STALLED_MS, () => {
      const isStalled = (key: string): boolean => this.#worked.has(key) && !progressed.has(key);
      for (const call of ending.hasLimit() ? [] : earlier) {
        if (this.#calls.has(call) && isStalled(keyOf(call.job))) void this.#endUnlessStarted(call);
      }
      earlier = [...this.#calls];
      progressed.clear();
    });
  }

  /**
   * Whether drain() may have ended a call of this handler, which would otherwise complete its job without the child.
   * @param thrown What the handler has thrown, if anything.
   */
  hasInterrupted(job: HandledJob, thrown: unknown): boolean {
    if (this.#givenUp.size === 0) return false;
    const isOwn = ({ caller, signal }: Call): boolean => caller === job || signal === job.internalSignal;
    const own = [...this.#givenUp.values()].filter(isOwn);
    let error = thrown;
    for (let depth = 0; depth < CAUSES_MAX && error instanceof Error; depth++, error = error.cause) {
      const call = this.#givenUp.get(error);
      if (call !== undefined) own.push(call);
    }
    for (const call of own) this.#unclaimed.delete(call);
    return own.length > 0 || this.#unclaimed.size > 0;
  }

  async #endUnlessStarted(call: Call): Promise<void> {
    // The call's own long poll reports a lasting failure. After a temporary one, the next period looks again.
    const status = await this.#requests.run('jobResult', call.job).catch(() => undefined);
    if ((status?.state !== 'waiting' && status?.state !== 'postponed') || !this.#calls.delete(call)) return;
    const what = `The client is draining, and no other process has taken job ${status.job} of "${call.job.queue}".`;
    const error = new LogError('CLOSED', what, { details: { topic: call.job.topic } });
    this.#givenUp.set(error, call);
    if (this.#platform.asyncContext === undefined) this.#unclaimed.add(call);
    call.reject(error);
  }
}

function keyOf({ topic, queue }: QueueName): string {
  return `${topic}/${queue}`;
}
