/**
 * The entries of one log that are damaged here and that no peer supplied at the last request. The worst of them
 * determines the state of the partition: an entry that every replica has lost stops it; one that may be intact on an
 * unreachable replica is waited for. Neither is final: an entry that becomes available is repaired.
 */
import type { LogIndex } from '../../../storage/index.ts';

export interface LostEntry {
  readonly index: LogIndex;
  /** The location of its bytes on this node. */
  readonly file: string;
  readonly position: number;
  /** Replicas that did not respond. Empty: it is damaged or missing on all of them. */
  readonly unreachable: readonly string[];
}

export class LostEntries {
  readonly #byIndex = new Map<LogIndex, LostEntry>();
  readonly #onChange: (gravest: LostEntry | undefined) => void;
  #gravest: LostEntry | undefined;

  constructor(onChange: (gravest: LostEntry | undefined) => void) {
    this.#onChange = onChange;
  }

  /** The first entry that every replica has lost, else the first one. */
  get gravest(): LostEntry | undefined {
    return this.#gravest;
  }

  get(index: LogIndex): LostEntry | undefined {
    return this.#byIndex.get(index);
  }

  add(lost: LostEntry): void {
    this.#byIndex.set(lost.index, lost);
    this.#weigh();
  }

  keep(isLost: (index: LogIndex) => boolean): void {
    for (const index of this.#byIndex.keys()) if (!isLost(index)) this.#byIndex.delete(index);
    this.#weigh();
  }

  #weigh(): void {
    const inOrder = [...this.#byIndex.values()].sort((a, b) => a.index - b.index);
    const gravest = inOrder.find(({ unreachable }) => unreachable.length === 0) ?? inOrder[0];
    if (isSame(gravest, this.#gravest)) return;
    this.#gravest = gravest;
    this.#onChange(gravest);
  }
}

function isSame(a: LostEntry | undefined, b: LostEntry | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.index === b.index && a.position === b.position && a.unreachable.join() === b.unreachable.join();
}

/** Describes a lost entry for operators: its index, where its bytes should be, and which nodes may still have it. */
export function describeLostEntry({ index, file, position, unreachable }: LostEntry): string {
  const what = `entry ${index} (byte ${position} of ${file})`;
  return unreachable.length === 0
    ? `${what} is damaged or missing on every replica`
    : `${what} is damaged here, and ${unreachable.join(', ')} cannot be reached`;
}
