/**
 * The calls of seek() before a consumer has joined. They apply once to each partition of its first assignment. One that
 * another consumer must release first is only rewound, because moving ahead would skip that consumer's backlog. They
 * never apply to a later assignment: by then the group has moved on, and a stale seek would skip or repeat records.
 */
import type { AssignedPartition, StartAt } from '../../protocol/index.ts';
import type { ReaderStart } from './partition-reader.ts';
import type { Seek } from './seeks.ts';

interface EarlySeek extends Seek {
  isUsed: boolean;
}

export class EarlySeeks {
  readonly #seeks: EarlySeek[] = [];
  /** The partitions to which no seek applies anymore. */
  readonly #settled = new Set<number>();
  /** The partitions that are still to come. Undefined until the assignment is known. */
  #awaited: readonly number[] | undefined;

  /** Returns false if the consumer has joined. The call then cancels the early seeks that would undo it. */
  add({ start, partition }: Seek): boolean {
    const isEarly = this.#awaited === undefined && this.#settled.size === 0;
    if (isEarly) this.#seeks.push({ start, partition, isUsed: false });
    else if (partition === undefined) this.#seeks.length = 0;
    else for (const seek of this.#settle(partition)) seek.isUsed = true;
    return isEarly;
  }

  /**
   * Returns the start of a partition that the consumer has gained, if a seek applies.
   * @param from The start of a partition without a saved position.
   */
  take({ partition, position }: AssignedPartition, from: StartAt): ReaderStart | undefined {
    const seeks = this.#settle(partition);
    const start = seeks.at(-1)?.start;
    const isHandedOver = this.#awaited !== undefined;
    const isRewind = start?.kind === 'earliest' || (start?.kind === 'offset' && start.offset <= (position?.next ?? 0));
    const hasBacklog = position !== undefined || from.kind !== 'latest';
    if (isHandedOver && hasBacklog && !isRewind) return undefined;
    for (const seek of seeks) seek.isUsed = true;
    return start;
  }

  /** Returns the seeks for a partition, only once. */
  #settle(partition: number): readonly EarlySeek[] {
    if (this.#settled.has(partition) || this.#awaited?.includes(partition) === false) return [];
    this.#settled.add(partition);
    return this.#seeks.filter((seek) => (seek.partition ?? partition) === partition);
  }

  /** Keeps the seeks only for these partitions. Returns whether a seek has ended without an effect. */
  keepFor(awaited: readonly number[]): boolean {
    this.#awaited = awaited.filter((partition) => this.#awaited?.includes(partition) !== false);
    return this.#awaited.length === 0 && this.#seeks.splice(0).some(({ isUsed }) => !isUsed);
  }

  /** Ends the wait for other consumers, because the session has expired. Returns the same as keepFor(). */
  stopWaiting(): boolean {
    return this.#awaited !== undefined && this.keepFor([]);
  }
}
