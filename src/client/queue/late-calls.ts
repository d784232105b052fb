/**
 * A call is late if the handler makes it while a step runs, and no outcome has prompted it: a timer or other work
 * outside of steps has ended first. That work may have won a race against the step.
 *
 * A late call is stored before it begins. In later attempts, the outcomes that came after it wait until the handler has
 * made the call again, so the race keeps its winner. A deployment may have removed the call, so that wait has a limit.
 */
import type { TimerHandle, Timers } from '../../base/env.ts';

export interface LateCall {
  /** The call, by keyOfCall(). */
  readonly late: string;
  /** The highest position that had had its turn. */
  readonly after: number;
  /** The time since the worker had received the job. */
  readonly elapsedMs: number;
}

/** The limit is twice the time that the call has once taken to come, and this margin. */
const MARGIN_MS = 1_000;

export class LateCalls {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #stored: () => ReadonlyMap<string, LateCall>;
  /** The calls that the handler has made, or that are overdue. */
  readonly #passed = new Set<string>();
  readonly #awaited = new Map<string, PromiseWithResolvers<void> & { readonly timer: TimerHandle }>();
  #isClosed = false;

  /** @param stored The late calls of all attempts so far. */
  constructor(timers: Pick<Timers, 'after'>, stored: () => ReadonlyMap<string, LateCall>) {
    this.#timers = timers;
    this.#stored = stored;
  }

  /** Notes a call of the handler, whether or not it is late. */
  pass(call: string): void {
    this.#passed.add(call);
    this.#awaited.get(call)?.timer.cancel();
    this.#awaited.get(call)?.resolve();
  }

  /** Whether an earlier attempt has made this call late, or has also kept the next outcome waiting for a late call. */
  explains(call: string, position: number): boolean {
    return this.#stored().has(call) || this.#missing().some(({ after }) => after <= position);
  }

  /** Resolves when the handler has repeated the late calls that came before the outcome at this position. */
  async before(position: number): Promise<void> {
    const earlier = this.#missing().filter(({ after }) => after < position);
    await Promise.all(earlier.map((call) => this.#arrivalOf(call)));
  }

  /** Ends the waits, because the handler makes no more calls. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#awaited.keys()) this.pass(call);
  }

  #missing(): readonly LateCall[] {
    return this.#isClosed ? [] : [...this.#stored().values()].filter(({ late }) => !this.#passed.has(late));
  }

  #arrivalOf({ late, elapsedMs }: LateCall): Promise<void> {
    const arrival = this.#awaited.get(late) ?? {
      ...Promise.withResolvers<void>(),
      timer: this.#timers.after(2 * elapsedMs + MARGIN_MS, () => this.pass(late)),
    };
    this.#awaited.set(late, arrival);
    return arrival.promise;
  }
}
