/**
 * Repairs damaged entries from peers (docs/internals/raft.md, R19). They are requested by index and term from any peer,
 * with or without a leader; entry-supply.ts says what a peer supplies. Storage accepts an entry only where its term,
 * size and chain checksum fit.
 *
 * Entries of one damaged region are repaired in index order, since the size of each one says where the next begins. A
 * large region, for example a lost file, is repaired by rewriting its whole segment: in place, each entry would take
 * a flush of its own.
 *
 * Sometimes the log must be truncated at the damage instead. If a peer knows an entry to be committed and it does not
 * fit here, this log held another entry at that index, which was never committed: its leader would truncate it too.
 * Where the term of the damaged entry is a guess (isTermKnown), only such a mismatch proves it, since an entry that is
 * truncated by mistake may have been acknowledged. Where no peer has an entry, an earlier one that is committed and
 * differs from the one here proves the same for everything after it.
 */
import {
  type Damage,
  type EntryId,
  isStorageError,
  type Log,
  type LogEntry,
  type LogIndex,
  StorageError,
  sameChain,
} from '../../../storage/index.ts';
import { hasLostRecords } from '../compressed-entries.ts';
import type { PartitionDependencies, PartitionEvents } from '../options.ts';
import type { CleanPointFile } from '../state/clean-point.ts';
import type { PartitionState } from '../state/partition-state.ts';
import { isTermKnown, type Supply, type Unsupplied, wantedEntry } from './entry-supply.ts';
import { LostEntries } from './lost-entries.ts';

/** The largest region whose entries are repaired one by one. */
const ONE_BY_ONE_MAX = 8;
/** How many entries of a large region are requested concurrently. Each may have the maximum size of a batch. */
const ASKED_AT_ONCE = 4;

export interface EntryRepairParts {
  readonly log: Log;
  readonly groupId: number;
  readonly dependencies: Pick<PartitionDependencies, 'fetchEntry' | 'metrics'>;
  readonly events: Pick<PartitionEvents, 'onError' | 'onLostEntry'>;
  readonly state: Pick<PartitionState, 'logStart' | 'needsEntryIn'>;
  readonly cleanPoint: Pick<CleanPointFile, 'removeFor'>;
  /** Whether the log may be truncated here. Once the Raft core exists, only the core truncates. */
  mayCut(): boolean;
  /** An entry was repaired with the bytes of a peer, which may hold records that were compacted away here. */
  onRestored(): void;
}

export class EntryRepair {
  readonly #parts: EntryRepairParts;
  /** The latest repair. Repairs run one at a time. */
  #work: Promise<unknown> = Promise.resolve();
  /** Repairs that run or wait, by index: each entry is fetched once, however many callers need it. */
  readonly #repairs = new Map<LogIndex, Promise<boolean>>();
  /** Entries that no peer supplied at the last request. */
  readonly #lost: LostEntries;
  /** Entries that were already reported as lost, so that a retry writes no second line. */
  readonly #reported = new Set<LogIndex>();
  /** Entries that no replica has any more, and that some have trimmed. */
  readonly #trimmedElsewhere = new Set<LogIndex>();
  /**
   * Entries that can be repaired only with their whole segment, in which the other replicas have committed something
   * else.
   */
  readonly #overtaken = new Set<LogIndex>();

  constructor(parts: EntryRepairParts) {
    this.#parts = parts;
    this.#lost = new LostEntries((gravest) => parts.events.onLostEntry(gravest));
  }

  /** Some entry is damaged on every replica of the group. The group has no leader until one of them has it again. */
  get isStopped(): boolean {
    return this.#lost.gravest?.unreachable.length === 0;
  }

  /** The log has damage that none of the other replicas can repair. */
  get isBeyondRepair(): boolean {
    return this.#parts.log.damage.some(
      ({ firstIndex }) =>
        this.whyBeyondRepair(firstIndex) !== undefined || this.#lost.get(firstIndex)?.unreachable.length === 0,
    );
  }

  /** Some requested entry was not supplied yet. */
  get isWaiting(): boolean {
    return this.#lost.gravest !== undefined;
  }

  /** Repairs up to and including `index`, as far as that lies in a damaged region. False: no peer could supply it. */
  repair(index: LogIndex): Promise<boolean> {
    const known = this.#repairs.get(index);
    if (known !== undefined) return known;
    const repairing = this.#work
      .then(() => this.#repairUpTo(index))
      .finally(() => {
        this.#repairs.delete(index);
      });
    this.#repairs.set(index, repairing);
    // The next repair waits for the end of this one. Its failure concerns only its callers.
    this.#work = repairing.catch(() => undefined);
    return repairing;
  }

  /** Why the damaged region that contains `index` can never be repaired, if that is so: the log has to be replaced. */
  whyBeyondRepair(index: LogIndex): string | undefined {
    const first = this.#covering(index)?.firstIndex;
    if (first === undefined) return undefined;
    // The logs of the others begin after it.
    if (this.#trimmedElsewhere.has(first)) return 'every other replica has trimmed it';
    if (this.#overtaken.has(first)) return 'others have committed something else in the rest of its segment';
    return undefined;
  }

  /** Damage at the end of the log that can never be repaired. With it this replica cannot vote. */
  get unrepairable(): Damage | undefined {
    return this.#parts.log.damage.find(
      ({ where: at, firstIndex }) => at === 'tail' && this.#trimmedElsewhere.has(firstIndex),
    );
  }

  /** Repairs all known damage, as far as peers can supply it. A region that fails does not stop the others. */
  async repairAll(): Promise<void> {
    // Entries that were truncated, trimmed or replaced by a snapshot are no longer missing.
    this.#lost.keep((index) => this.#covering(index) !== undefined);
    for (const { lastIndex } of [...this.#parts.log.damage]) await this.repair(lastIndex);
  }

  async #repairUpTo(index: LogIndex): Promise<boolean> {
    // A region that cannot be repaired at once is repaired entry by entry, as far as peers have them.
    let mayAtOnce = true;
    for (let found = this.#covering(index); found !== undefined; found = this.#covering(index)) {
      if (!(await this.#repairNext(found, mayAtOnce))) return false;
      mayAtOnce = false;
    }
    return true;
  }

  #covering(index: LogIndex): Damage | undefined {
    return this.#parts.log.damage.find(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex);
  }

  /** Repairs the first entry of a region, or all of them. */
  async #repairNext(found: Damage, mayAtOnce: boolean): Promise<boolean> {
    const { log, groupId, dependencies } = this.#parts;
    const { firstIndex: index } = found;
    const supplied = await dependencies.fetchEntry(groupId, wantedEntry(log, index));
    if (supplied.entry === undefined) {
      if (this.#followsDivergentEntry(supplied.committed, index)) return this.#cut(found);
      this.#notSupplied(found, supplied);
      return false;
    }
    const { entry } = supplied;
    const isKnown = isTermKnown(log, index);
    const mayCut = supplied.isCommitted && index > log.commitHint && this.#parts.mayCut();
    if (mayCut && isKnown && entry.header.term !== log.termAt(index)) return this.#cut(found);
    try {
      await this.#parts.cleanPoint.removeFor(async () => {
        if (!mayAtOnce || !(await this.#restoreAll(found, entry))) await this.#restore(entry);
        this.#parts.onRestored();
      });
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      // An entry has the same size on every replica, compressed or not, until it loses records.
      const isOther = error.code === 'OUT_OF_RANGE' && !hasLostRecords(entry);
      if (mayCut && !isKnown && isOther) return this.#cut(found);
      this.#report(index, `${where(found)} is damaged and what a peer supplied did not fit`, error);
      return false;
    }
    this.#reported.delete(index);
    this.#lost.keep((lost) => lost !== index);
    dependencies.metrics.add('logdrive_wal_repairs_total');
    return true;
  }

  /**
   * Whether this log holds another entry than the committed one somewhere before `index`: then everything after it was
   * never committed.
   */
  #followsDivergentEntry(committed: EntryId | undefined, index: LogIndex): boolean {
    const { log, mayCut } = this.#parts;
    if (committed === undefined || !mayCut() || committed.index >= index || committed.index <= log.commitHint)
      return false;
    return isTermKnown(log, committed.index) && log.termAt(committed.index) !== committed.term;
  }

  #notSupplied(found: Damage, { unreachable, isTrimmed }: Unsupplied): void {
    const { firstIndex: index, file, position } = found;
    if (unreachable.length === 0 && !isTrimmed && this.#isExpired(found)) {
      this.#lost.keep((lost) => lost !== index);
      this.#report(index, `${where(found)} is damaged, and no longer needed: a later trim removes it`, undefined);
      return;
    }
    if (unreachable.length === 0 && isTrimmed) {
      this.#trimmedElsewhere.add(index);
      this.#lost.keep((lost) => lost !== index);
      this.#report(index, `${where(found)} is damaged, and trimmed elsewhere: no replica has it any more`, undefined);
      return;
    }
    const copies =
      unreachable.length === 0 ? 'on every replica' : `here, and may be intact on ${unreachable.join(', ')}`;
    this.#lost.add({ index, file, position, unreachable });
    const what = `${where(found)} is damaged and no peer could supply it: it is damaged or missing ${copies}`;
    this.#report(index, what, undefined);
  }

  /** Whether no reader, job or restart needs the entries. A trim finds such damage when it rebuilds a snapshot. */
  #isExpired({ firstIndex, lastIndex }: Damage): boolean {
    const { log, state } = this.#parts;
    if (lastIndex > (log.latestSnapshot?.index ?? 0) || state.needsEntryIn(firstIndex, lastIndex)) return false;
    return log.segments().some((segment) => segment.lastIndex >= lastIndex && segment.nextOffset <= state.logStart);
  }

  #cut(found: Damage): true {
    const { firstIndex: index } = found;
    const what = `${where(found)} is damaged and was never committed: removed it and all later entries`;
    this.#reported.delete(index);
    this.#report(index, what, undefined);
    this.#parts.log.truncateSuffix(index);
    this.#lost.keep((lost) => lost < index);
    return true;
  }

  /**
   * Repairs a large region by writing its whole segment again. False: the region is small, or that was not possible.
   */
  async #restoreAll({ firstIndex, lastIndex }: Damage, first: LogEntry): Promise<boolean> {
    if (lastIndex - firstIndex < ONE_BY_ONE_MAX) return false;
    try {
      return (await this.#rewrite(first)) === 'done';
    } catch (error) {
      // Repairing an entry in place needs no free space.
      if (isStorageError(error, 'FULL')) return false;
      throw error;
    }
  }

  /**
   * Repairs one entry in place. Where the disk cannot write there, or the entry has another size because only one of
   * the two copies was compacted, its segment is written again.
   * @throws StorageError OUT_OF_RANGE when it is not the entry that was there.
   */
  async #restore(entry: LogEntry): Promise<void> {
    try {
      await this.#parts.log.repair(entry);
    } catch (error) {
      const mayFitElsewhere = isStorageError(error, 'OUT_OF_RANGE') || isStorageError(error, 'IO');
      const outcome = mayFitElsewhere ? await this.#rewrite(entry) : 'refused';
      if (outcome === 'overtaken') this.#overtaken.add(entry.header.index);
      if (outcome !== 'done') throw error;
    }
  }

  /**
   * Writes the segment again, with its damaged entries from peers. 'refused': not possible, or not now. 'overtaken':
   * never possible, because the others have committed something else in the rest of the segment.
   */
  async #rewrite(first: LogEntry): Promise<'done' | 'refused' | 'overtaken'> {
    const { log, dependencies, mayCut } = this.#parts;
    const { index } = first.header;
    const others = this.#fetchAhead();
    let isOvertaken = false;
    let isCertain = mayCut();
    let repaired = 0;
    let lastSupplied = first;
    try {
      const rewritten = await log.rewrite(index, index, {
        keep: ({ payload }) => payload,
        throttle: async () => undefined,
        supply: async (wanted) => {
          if (wanted === index) {
            lastSupplied = first;
            return first;
          }
          const supplied = await others(wanted);
          if (supplied.entry === undefined) {
            isOvertaken ||= this.#followsDivergentEntry(supplied.committed, wanted);
          } else if (!supplied.isCommitted) isCertain = false;
          repaired += 1;
          lastSupplied = supplied.entry ?? lastSupplied;
          return supplied.entry;
        },
      });
      if (rewritten === undefined) return 'refused';
      dependencies.metrics.add('logdrive_wal_repairs_total', repaired);
      return 'done';
    } catch (error) {
      // Another entry of the segment could not be supplied, or differs on the other replicas. That says nothing
      // about this entry, whose own error is reported.
      if (isStorageError(error, 'CORRUPT')) return isOvertaken ? 'overtaken' : 'refused';
      if (!isStorageError(error, 'OUT_OF_RANGE')) throw error;
      if (!isCertain) return 'refused';
      if ((error.index ?? 0) > log.commitHint) return 'overtaken';
      // Two committed entries differ, so either this log or the supplier's has diverged. A majority decides which.
      return (await this.#isHeldByMajority(lastSupplied)) ? 'overtaken' : 'refused';
    }
  }

  async #isHeldByMajority({ header }: LogEntry): Promise<boolean> {
    const { log, groupId, dependencies } = this.#parts;
    const { entry } = await dependencies.fetchEntry(groupId, wantedEntry(log, header.index), 'majority');
    return entry !== undefined && sameChain(entry.header.chain, header.chain);
  }

  /** Requests the entries of a region in their order, and the next ones in advance. */
  #fetchAhead(): (index: LogIndex) => Promise<Supply> {
    const { log, groupId, dependencies } = this.#parts;
    const asked = new Map<LogIndex, Promise<Supply>>();
    return async (index) => {
      const last = Math.min(this.#covering(index)?.lastIndex ?? index, index + ASKED_AT_ONCE - 1);
      for (let next = index; next <= last; next++) {
        if (!asked.has(next)) asked.set(next, dependencies.fetchEntry(groupId, wantedEntry(log, next)));
      }
      const supplied = await asked.get(index)!;
      asked.delete(index);
      return supplied;
    };
  }

  #report(index: LogIndex, what: string, error: unknown): void {
    if (this.#reported.has(index)) return;
    this.#reported.add(index);
    this.#parts.events.onError(what, error);
  }
}

function where({ firstIndex, position, file }: Damage): string {
  return `entry ${firstIndex} (byte ${position} of ${file})`;
}
