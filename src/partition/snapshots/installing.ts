/**
 * Replaces the log of a replica by a snapshot of the leader (Raft paper, section 7; R14, R15): from the request of the
 * core until the core knows that the snapshot is durable. Meanwhile nothing may be appended, and the start of the log
 * is ahead of what the core knows.
 */
import { type Log, type Snapshot, StorageError } from '../../../storage/index.ts';
import { runInChunks } from '../../base/chunks.ts';
import type { Timers } from '../../base/env.ts';
import type { InstallSnapshot, Raft } from '../../raft/index.ts';
import type { Drive } from '../replication/drive.ts';
import type { DecodedState, PartitionState } from '../state/partition-state.ts';
import type { PendingEntries } from '../state/pending-entries.ts';
import type { TailCache } from '../state/tail-cache.ts';
import type { VotingEligibility } from '../state/voting-eligibility.ts';
import type { Snapshots } from './snapshots.ts';

export interface InstallingParts {
  readonly raft: Raft;
  readonly log: Log;
  readonly state: PartitionState;
  readonly timers: Pick<Timers, 'soon'>;
  readonly pending: PendingEntries;
  readonly cache: TailCache;
  readonly eligibility: VotingEligibility;
  readonly drive: Drive;
  readonly snapshots: Snapshots;
  /** The snapshot is in place; the core does not know it yet. */
  onInstalled(): void;
  onApplied(): void;
  onError(what: string, error: unknown): void;
}

export class Installing {
  readonly #parts: InstallingParts;
  #isRunning = false;

  constructor(parts: InstallingParts) {
    this.#parts = parts;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  begin(message: InstallSnapshot, snapshot: Snapshot): void {
    const { pending, drive, onError } = this.#parts;
    this.#isRunning = true;
    // The waiters' entries are removed, and may be committed elsewhere. The entries themselves stay pending until the
    // log is replaced, since a heartbeat may still commit some of them.
    pending.abandonWaiters();
    this.#replace(snapshot).then(
      (decoded) => {
        this.#isRunning = false;
        drive.input(() => this.#installed(message, snapshot, decoded));
      },
      (error: unknown) => {
        if (error instanceof StorageError) {
          // Storage failed and has ended the process, or the log was closed meanwhile.
          drive.stop();
          onError('installing a snapshot failed', error);
          return;
        }
        // The checksum of the state was right, so the leader wrote it. If it cannot be read and is not of a newer
        // version, an invariant is broken.
        drive.stopFor(error);
      },
    );
  }

  /**
   * The state is decoded before the log is replaced, because from that moment on it must match the log, without
   * yielding to the event loop in between.
   */
  async #replace(snapshot: Snapshot): Promise<DecodedState> {
    const { log, state, timers } = this.#parts;
    const decoded = await runInChunks(state.decode(snapshot.state), timers);
    await log.installSnapshot(snapshot);
    return decoded;
  }

  #installed(message: InstallSnapshot, snapshot: Snapshot, decoded: DecodedState): void {
    const { raft, state, pending, cache, eligibility, snapshots, onInstalled, onApplied } = this.#parts;
    pending.truncateSuffix(0);
    cache.clear();
    snapshots.replaced();
    state.adopt(snapshot, decoded);
    // The damaged log is gone. The core acknowledges the snapshot only if it may.
    eligibility.setDivergent(false);
    onInstalled();
    raft.installed(message.snapshot);
    onApplied();
  }
}
