/**
 * The known damage of one log, found at open or by a read: which bytes, which entries, and what is known around them.
 * This class changes no file. repair.ts does, and removes a fault from the list when its bytes are intact again.
 */

import type { Damage, LogIndex, Offset } from '../types.ts';
import type { LogPoint } from './log-point.ts';
import { cutFault, type Fault } from './segment-scan.ts';
import type { StoredSegment } from './stored-segment.ts';

export interface FoundFault {
  readonly segmentId: number;
  readonly path: string;
  readonly where: Damage['where'];
  readonly fault: Fault;
}

export class DamageList {
  #found: FoundFault[] = [];

  get all(): readonly FoundFault[] {
    return this.#found;
  }

  /** The public list, in index order. */
  list(): Damage[] {
    return this.#found
      .map(({ path, where, fault }) => ({
        file: path,
        position: fault.position,
        firstIndex: fault.before.index + 1,
        lastIndex: fault.after.index,
        where,
      }))
      .sort((a, b) => a.firstIndex - b.firstIndex);
  }

  /** Replaces what was known about one segment by the result of a scan. */
  note(segment: Pick<StoredSegment, 'segmentId' | 'path' | 'isSealed'>, faults: readonly Fault[]): void {
    const { segmentId, path, isSealed } = segment;
    const known = this.#found.find((found) => found.segmentId === segmentId);
    // Damage that was found in the tail counts as such until it is repaired, even if the segment is sealed by now.
    const where = known?.where ?? (isSealed ? 'sealed' : 'tail');
    this.#found = this.#found.filter((found) => found.segmentId !== segmentId);
    for (const fault of faults) this.#found.push({ segmentId, path, where, fault });
  }

  /** The fault that covers an entry. */
  covering(index: LogIndex): FoundFault | undefined {
    return this.#found.find(({ fault }) => index > fault.before.index && index <= fault.after.index);
  }

  /** The fault that covers a record. */
  around(offset: Offset): Fault | undefined {
    const holds = ({ before, after }: Fault): boolean => before.nextOffset <= offset && offset < after.nextOffset;
    return this.#found.find(({ fault }) => holds(fault))?.fault;
  }

  hasIn(segmentId: number): boolean {
    return this.countIn(segmentId) > 0;
  }

  /** Number of damaged regions in one segment. */
  countIn(segmentId: number): number {
    return this.#found.filter((found) => found.segmentId === segmentId).length;
  }

  /** Removes the faults of entries after `last`, which were truncated. */
  keepUpTo(last: LogPoint): void {
    this.#found = this.#found
      .filter(({ fault }) => fault.before.index < last.index)
      .map((found) => {
        const fault = cutFault(found.fault, last);
        return fault === found.fault ? found : { ...found, fault };
      });
  }

  keepFrom(index: LogIndex): void {
    this.#found = this.#found.filter(({ fault }) => fault.after.index >= index);
  }
}
