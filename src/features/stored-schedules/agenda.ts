/**
 * Decides when each stored schedule takes its next step. Waiting schedules are in one heap, so an idle leader only
 * compares one time per tick. Due schedules wait in one run queue per topic, and the run queues take turns.
 */
import { DueQueue } from '../../base/due-queue.ts';
import { Fifo } from '../../base/fifo.ts';

export interface Turn {
  readonly name: string;
  /** When it was found to be due, in ms since the epoch. */
  readonly joinedMs: number;
}

export interface AgendaParts {
  nowMs(): number;
  runQueueOf(name: string): number;
  /** It must not reject, except for a bug. */
  take(turn: Turn): Promise<void>;
}

interface Alarm {
  readonly name: string;
  readonly dueMs: number;
  readonly order: number;
}

interface RunQueue {
  readonly turns: Fifo<Turn>;
  running: number;
}

/** The steps in progress. A topic that answers slowly can occupy only a part of them. */
const RUNNING_MAX = 256;
const RUNNING_PER_TOPIC_MAX = 64;
/** How many alarms leave the heap at a time. */
const ALARMS_AT_ONCE = 100;
/** The heap is rebuilt when its outdated alarms outnumber the others by this many. */
const OUTDATED_MAX = 1_000;

export class Agenda {
  readonly #parts: AgendaParts;
  #heap = new DueQueue<Alarm>();
  #heapSize = 0;
  /** The alarms of the heap that still count. */
  readonly #alarms = new Map<string, Alarm>();
  readonly #runQueues = new Map<number, RunQueue>();
  /** The run queues that have a turn and may start it, in round-robin order. */
  readonly #ready = new Set<number>();
  /** The names that wait in a run queue. */
  readonly #queued = new Set<string>();
  #running = 0;
  #order = 0;
  #isEnded = false;

  constructor(parts: AgendaParts) {
    this.#parts = parts;
  }

  /** Sets an alarm, unless the schedule has an earlier one. A step that comes too early only sets the next alarm. */
  wakeAt(name: string, dueMs: number): void {
    if (dueMs >= (this.#alarms.get(name)?.dueMs ?? Number.POSITIVE_INFINITY)) return;
    const alarm = { name, dueMs, order: this.#order++ };
    this.#alarms.set(name, alarm);
    this.#heap.push(alarm);
    this.#heapSize += 1;
    if (this.#heapSize <= 2 * this.#alarms.size + OUTDATED_MAX) return;
    this.#heap = new DueQueue();
    this.#heapSize = this.#alarms.size;
    for (const current of this.#alarms.values()) this.#heap.push(current);
  }

  forget(name: string): void {
    this.#alarms.delete(name);
  }

  /** Starts the steps that are due, as far as the limits allow. It runs again whenever one of them has ended. */
  serve(alarmsMax: number = ALARMS_AT_ONCE): void {
    if (this.#isEnded) return;
    this.#queueDue(alarmsMax);
    // A set visits what is added during the loop, so each run queue returns after the others.
    for (const key of this.#ready) {
      if (this.#running >= RUNNING_MAX) return;
      this.#ready.delete(key);
      this.#start(key, this.#runQueues.get(key)!);
    }
  }

  end(): void {
    this.#isEnded = true;
  }

  #queueDue(alarmsMax: number): void {
    const joinedMs = this.#parts.nowMs();
    for (let left = alarmsMax; left > 0; left -= 1) {
      const alarm = this.#heap.first;
      if (alarm === undefined || alarm.dueMs > joinedMs) return;
      this.#heap.pop();
      this.#heapSize -= 1;
      const { name } = alarm;
      if (this.#alarms.get(name) !== alarm) continue;
      this.#alarms.delete(name);
      if (this.#queued.has(name)) continue;
      this.#queued.add(name);
      const key = this.#parts.runQueueOf(name);
      const runQueue = this.#runQueues.get(key) ?? { turns: new Fifo<Turn>(), running: 0 };
      runQueue.turns.push({ name, joinedMs });
      this.#runQueues.set(key, runQueue);
      this.#runQueueChanged(key, runQueue);
    }
  }

  #start(key: number, runQueue: RunQueue): void {
    const turn = runQueue.turns.shift()!;
    this.#queued.delete(turn.name);
    this.#running += 1;
    runQueue.running += 1;
    this.#runQueueChanged(key, runQueue);
    void this.#parts.take(turn).then(() => {
      this.#running -= 1;
      runQueue.running -= 1;
      this.#runQueueChanged(key, runQueue);
      this.serve();
    });
  }

  #runQueueChanged(key: number, { turns, running }: RunQueue): void {
    if (turns.length > 0 && running < RUNNING_PER_TOPIC_MAX) this.#ready.add(key);
    if (turns.length + running === 0) this.#runQueues.delete(key);
  }
}
