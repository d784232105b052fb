/**
 * No job starts while a replaced job of its name is leased. A replaced job is never leased again, so a job that is free
 * of this rule when it is chosen is still free when its lease commits.
 *
 * Nothing is stored: the state has the replaced jobs with their names, so a new leader holds back the same jobs.
 */
import { offsetsOf, type Queue, type Queues, type WantedRange } from '../../machine/index.ts';

const NO_NAMES: ReadonlySet<string> = new Set();

export class Successors {
  readonly #machine: Pick<Queues, 'admitted'>;
  readonly #queue: () => Queue | undefined;
  /** The jobs that were chosen, and stay so until their predecessors have ended. */
  #waiting: readonly WantedRange[] = [];

  constructor(machine: Pick<Queues, 'admitted'>, queue: () => Queue | undefined) {
    this.#machine = machine;
    this.#queue = queue;
  }

  /** Whether any job may have to wait. */
  get isActive(): boolean {
    return this.#busyNames().size > 0;
  }

  holds(offset: number): boolean {
    return this.#busyNames().has(this.#nameOf(offset));
  }

  /**
   * Keeps the chosen jobs that must wait, and returns them with the others.
   * @param mayWait False for a job that another rule already keeps from its predecessor.
   */
  setAside<Range extends WantedRange>(
    chosen: readonly Range[],
    mayWait: (range: Range) => boolean,
  ): { readonly free: readonly Range[]; readonly held: readonly Range[] } {
    const busy = this.#busyNames();
    const isHeld = (offset: number): boolean => busy.has(this.#nameOf(offset));
    if (busy.size === 0 || !offsetsOf(chosen).some(isHeld)) return { free: chosen, held: [] };
    const jobs = chosen.flatMap((range) => offsetsOf([range]).map((first) => ({ ...range, first, last: first })));
    const held = new Set(jobs.filter((job) => mayWait(job) && isHeld(job.first)));
    this.#waiting = [...this.#waiting, ...held];
    return { free: jobs.filter((job) => !held.has(job)), held: [...held] };
  }

  /** Returns the jobs that no longer wait, because their predecessors or they themselves have ended. */
  takeReleased(): readonly WantedRange[] {
    if (this.#waiting.length === 0) return this.#waiting;
    const busy = this.#busyNames();
    const waits = ({ first }: WantedRange): boolean =>
      busy.has(this.#nameOf(first)) && this.#queue()?.isSettled(first) === false;
    const released = this.#waiting.filter((job) => !waits(job));
    if (released.length > 0) this.#waiting = this.#waiting.filter(waits);
    return released;
  }

  /** The names of the replaced jobs that are leased. */
  #busyNames(): ReadonlySet<string | undefined> {
    const queue = this.#queue();
    if (queue === undefined || queue.replaced.size === 0) return NO_NAMES;
    const leased = [...queue.replaced].filter((offset) => queue.open.get(offset)?.worker !== undefined);
    return new Set(leased.flatMap((offset) => this.#nameOf(offset) ?? []));
  }

  #nameOf(offset: number): string | undefined {
    return this.#machine.admitted.table.get(offset)?.name?.join();
  }
}
