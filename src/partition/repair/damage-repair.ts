/**
 * Damage in the log of an open partition: entries are repaired from peers and supplied to them. After every change of
 * the damage, this replica's right to vote, acknowledge and lead is updated before the core runs again (R19).
 * EntryRepair fetches and writes the entries; VotingEligibility decides what the replica may do.
 */
import { entryBytes, isStorageError, type Log, type LogIndex, StorageError } from '../../../storage/index.ts';
import type { Raft } from '../../raft/index.ts';
import type { PartitionState } from '../state/partition-state.ts';
import type { VotingEligibility } from '../state/voting-eligibility.ts';
import type { EntryRepair } from './entry-repair.ts';
import { type OneSupply, supplyEntry, type WantedEntry } from './entry-supply.ts';

export interface DamageRepairParts {
  readonly log: Log;
  readonly state: Pick<PartitionState, 'appliedIndex'>;
  readonly raft: Raft;
  readonly entryRepair: EntryRepair;
  readonly eligibility: VotingEligibility;
  isClosed(): boolean;
  run(): void;
  /** Transfers the leadership, if it is here, to a voter that holds everything committed. */
  yieldLeadership(): void;
  onError(what: string, error: unknown): void;
  /** Stops the partition. */
  onBroken(error: unknown): void;
}

/** Size of one read of verify(), and the unit of its throttling. */
const VERIFY_BYTES = 256 * 1024;

export class DamageRepair {
  readonly #parts: DamageRepairParts;
  /**
   * The snapshot at the start of the log is damaged. Its entries are gone, so it cannot be rebuilt here. Another
   * replica must lead, or a follower that needs the snapshot would never get it.
   */
  #lacksState = false;

  constructor(parts: DamageRepairParts) {
    this.#parts = parts;
  }

  /** Repairs up to and including `index`. False: no peer could supply it. */
  async repair(index: LogIndex): Promise<boolean> {
    const isRepaired = await this.#parts.entryRepair.repair(index);
    this.changed();
    return isRepaired;
  }

  /** Whether repairAll() has anything to do. */
  get isDue(): boolean {
    const { log, entryRepair, eligibility } = this.#parts;
    return this.#lacksState || log.damage.length > 0 || entryRepair.isWaiting || eligibility.isStale;
  }

  /** Repairs all known damage, as far as peers can supply it. */
  async repairAll(): Promise<void> {
    const { entryRepair, isClosed, yieldLeadership } = this.#parts;
    // Leadership moves here, and not when a read fails: otherwise two replicas without the snapshot would pass the
    // leadership to each other at every read.
    if (this.#lacksState && !isClosed()) {
      this.#lacksState = false;
      yieldLeadership();
    }
    if (isClosed() || !this.isDue) return;
    this.changed();
    await entryRepair.repairAll();
    this.changed();
  }

  /**
   * Reads all snapshots and entries from disk, including the active segment. False: something could not be read. The
   * log records damaged entries, so the next repairAll() repairs them.
   * @param throttle Called with the size of each read. The next one waits for it.
   */
  async verify(throttle: (bytes: number) => Promise<void>): Promise<boolean> {
    const { log, isClosed, onError } = this.#parts;
    if (isClosed()) return false;
    const { lastIndex } = log;
    try {
      await log.verifySnapshots();
      for (let index = log.firstIndex; index <= Math.min(lastIndex, log.lastIndex);) {
        const entries = await log.read(index, VERIFY_BYTES).catch((error: unknown) => {
          if (!isStorageError(error, 'TRIMMED')) throw error;
          return [];
        });
        await throttle(entries.reduce((sum, entry) => sum + entryBytes(entry), 0));
        index = Math.max(index + entries.length, log.firstIndex);
      }
      return true;
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      if (!isClosed()) onError('verifying a replica failed', error);
      return false;
    }
  }

  /** Reads one entry for a peer whose copy is damaged. */
  async supply(wanted: WantedEntry): Promise<OneSupply> {
    const { log, state } = this.#parts;
    const supplied = await supplyEntry(log, wanted, state.appliedIndex);
    // The attempt to read it may have found the same damage here.
    if (supplied === undefined && log.damage.length > 0) this.changed();
    return supplied;
  }

  /** To be called when entries for a follower could not be read. */
  readFailed(error: unknown): void {
    const { raft, isClosed, run, onError, onBroken } = this.#parts;
    const isDamaged = error instanceof StorageError && error.code === 'CORRUPT';
    const index = isDamaged ? error.index : undefined;
    if (index === undefined) {
      this.#lacksState ||= isDamaged;
      onError('reading entries for a follower failed', error);
      run();
      return;
    }
    // The outcome is a value. A rejection means a broken invariant.
    this.repair(index)
      .then((isRepaired) => {
        if (isRepaired || isClosed()) return;
        // Perhaps no other replica ever had the entry, and a majority can commit without it.
        raft.stepDown();
        run();
      })
      .catch(onBroken);
  }

  /** To be called when the damage of the log has changed. */
  changed(): void {
    const { raft, entryRepair, eligibility, isClosed, run } = this.#parts;
    if (isClosed()) return;
    eligibility.refresh();
    // Nothing may be appended after an entry that every replica has lost, so there must be no leader until it is back.
    if (entryRepair.isStopped) raft.stepDown();
    run();
  }
}
