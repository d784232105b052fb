/**
 * The queue of all events, ordered by simulated time and then by the order of scheduling. An event runs to its end,
 * including every promise that can settle, before the next one begins, like one tick of a real event loop. This makes
 * the history of a seed repeatable.
 *
 * Everything runs synchronously. Promises are drained in the way that Node.js drains them between two callbacks, so
 * run() must be called from a callback and never from inside a promise: see `onNewTick`.
 */
import { DueQueue } from '../../../src/base/due-queue.ts';
import type { SimProcess } from './process.ts';

/** No public function runs all pending promise jobs. Node.js calls this one after every callback. */
const drainPromises: () => void = (process as unknown as { _tickCallback(): void })._tickCallback.bind(process);

/** The kinds of simulated events (docs/internals/simulation.md). */
export type EventKind = 'timer' | 'message' | 'disk' | 'client' | 'world';

const KIND_CODES: Readonly<Record<EventKind, number>> = { timer: 1, message: 2, disk: 3, client: 4, world: 5 };

export interface SimEvent {
  dueMs: number;
  order: number;
  readonly kind: EventKind;
  /** The process of the event. The event is dropped when that process has ended, and deferred while it is paused. */
  readonly process: SimProcess | undefined;
  readonly fn: () => void;
  isCancelled: boolean;
}

export class Scheduler {
  /** Simulated time since the start of the run, ms. */
  nowMs = 0;
  /** How far all wall clocks were moved ahead together, ms. Timers and monotonic clocks do not see it. */
  skippedMs = 0;
  /** Whether the wall clock of a single node has jumped in this run. */
  hasClockJumped = false;
  /** How far such a jump has put a clock ahead of the true time, at most. */
  aheadMs = 0;
  /** The process whose event is running. */
  current: SimProcess | undefined;
  /** A hash of all events: equal for two equal runs. */
  traceHash = 0;
  readonly counts: Record<EventKind, number> = { timer: 0, message: 0, disk: 0, client: 0, world: 0 };
  #orders = 0;
  readonly #queue = new DueQueue<SimEvent>();
  /** Called after each event and its promises. */
  afterEach: () => void = () => undefined;
  /** Called when a process throws or leaves a promise rejected. */
  onCrash: (error: unknown, process: SimProcess | undefined) => void = (error) => {
    throw error;
  };

  /** Runs `fn` after `delayMs` of simulated time. */
  in(delayMs: number, kind: EventKind, process: SimProcess | undefined, fn: () => void): SimEvent {
    const event = { dueMs: this.nowMs + delayMs, order: this.#orders++, kind, process, fn, isCancelled: false };
    this.#queue.push(event);
    return event;
  }

  /** Schedules an event again that could not run when it was due. */
  again(event: SimEvent, delayMs: number): void {
    event.dueMs = this.nowMs + delayMs;
    event.order = this.#orders++;
    this.#queue.push(event);
  }

  /** Counts something that happened during another event, such as a disk call. */
  count(kind: EventKind, detail: number): void {
    this.counts[kind] += 1;
    this.fold(KIND_CODES[kind] ^ detail);
  }

  /** Adds a value to the hash. */
  fold(value: number): void {
    this.traceHash = (Math.imul(this.traceHash ^ value, 0x0100_0193) + 0x9e37_79b9) >>> 0;
  }

  get events(): number {
    const { timer, message, disk, client, world } = this.counts;
    return timer + message + disk + client + world;
  }

  /** Runs everything that is due until `untilMs`, or until `isDone` returns true after an event. */
  run(untilMs: number, isDone: () => boolean = () => false): void {
    for (let next = this.#queue.first; next !== undefined && next.dueMs <= untilMs; next = this.#queue.first) {
      this.#queue.pop();
      if (next.isCancelled || next.process?.isOver === true) continue;
      this.nowMs = Math.max(this.nowMs, next.dueMs);
      if (next.process?.defers(next) === true) continue;
      this.#turn(next);
      if (isDone()) return;
    }
    this.nowMs = Math.max(this.nowMs, untilMs);
  }

  #turn(event: SimEvent): void {
    const { process, kind } = event;
    this.counts[kind] += 1;
    this.fold(KIND_CODES[kind] + (process?.number ?? 0) * 8);
    this.fold((this.nowMs * 1024) | 0);
    this.current = process;
    try {
      event.fn();
      drainPromises();
    } catch (error) {
      this.onCrash(error, process);
    }
    this.afterEach();
    this.current = undefined;
  }
}

/** Runs synchronous work in a callback of its own, in which promises can be drained. */
export function onNewTick<T>(work: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    setImmediate(() => {
      try {
        resolve(work());
      } catch (error) {
        reject(error);
      }
    });
  });
}
