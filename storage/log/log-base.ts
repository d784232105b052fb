/**
 * The start of a log, and what moves it: storing a snapshot, trimming the prefix below one, and replacing the whole log
 * by a snapshot from a peer. First the snapshot is durable and verified, then the manifest makes it the base of the
 * log, then old files are deleted in the background. A crash between two steps leaves a complete log
 * (docs/internals/storage.md). The manifest changes in a step of the write queue, so no flush is in flight.
 *
 * Invariant: a log that does not begin at index 1 has a snapshot of exactly its base.
 */

import assert from 'node:assert/strict';
import { isTransient } from '../disk/errors.ts';
import type { SpaceReserve } from '../disk/space-reserve.ts';
import type { LogIndex, Snapshot } from '../types.ts';
import type { DamageList } from './damage.ts';
import type { GroupCommit } from './group-commit.ts';
import { type LogPoint, START_POINT } from './log-point.ts';
import type { LogReader } from './log-reader.ts';
import type { LogState } from './log-state.ts';
import type { Segments } from './segments.ts';
import { pointOfSnapshot } from './snapshot.ts';
import type { SnapshotFiles } from './snapshot-files.ts';

export interface LogBaseParts {
  readonly state: LogState;
  readonly segments: Segments;
  readonly snapshots: SnapshotFiles;
  readonly commit: GroupCommit;
  readonly reader: LogReader;
  readonly damage: DamageList;
  readonly reserve: SpaceReserve;
  /** Runs writes. A full disk fails only them; any other failure ends the log. */
  writing(work: Promise<void>): Promise<void>;
}

/** A later trim or start finds the snapshots that could not be removed now. */
function leaveToNextTrim(error: unknown): void {
  if (!isTransient(error)) throw error;
}

export class LogBase {
  readonly #parts: LogBaseParts;
  #isInstalling = false;

  constructor(parts: LogBaseParts) {
    this.#parts = parts;
  }

  /** While true, the log is being replaced by a snapshot and accepts no entries. */
  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  /**
   * Stores and verifies a snapshot, durably. Waits until the covered entries are flushed.
   * @param isFreeing The removal of segments waits for this snapshot, so it may use the reserve of a full disk.
   */
  async saveSnapshot(snapshot: Snapshot, isFreeing: boolean): Promise<void> {
    const { state, snapshots, commit, reserve, writing } = this.#parts;
    const { index } = snapshot;
    if (index > state.last.index) assert.fail(`snapshot at ${index}, the log ends at ${state.last.index}`);
    const term = state.termAt(index);
    if (term !== snapshot.term) assert.fail(`snapshot of term ${snapshot.term} at ${index}, the log has ${term}`);
    // A snapshot below the latest prepares a trim, so a full disk must not stop it. Its entries are flushed already.
    if (index < (snapshots.latest?.index ?? 0)) return writing(reserve.runWithReserve(() => snapshots.save(snapshot)));
    await commit.step(index, async () => undefined);
    await writing(isFreeing ? reserve.runWithReserve(() => snapshots.save(snapshot)) : snapshots.save(snapshot));
    state.setCommitHint(index);
  }

  /** Replaces the log with a snapshot. Afterwards the log is empty and begins at snapshot.index + 1. */
  async install(snapshot: Snapshot): Promise<void> {
    const { segments, snapshots, commit } = this.#parts;
    this.#isInstalling = true;
    try {
      await commit.step(0, async () => {
        assert(snapshot.index >= segments.base.index, 'files below the base may be waiting for their deletion');
        // First the snapshot, then the manifest that makes it the base. Until then the old log is in force.
        await snapshots.store(snapshot);
        const point = pointOfSnapshot(snapshot);
        await segments.restartAt(point, () => this.#replaced(point));
        await snapshots.keepOnly(snapshot);
      });
    } finally {
      this.#isInstalling = false;
    }
  }

  #replaced(point: LogPoint): void {
    const { state, commit, reader, damage } = this.#parts;
    const { term, index } = point;
    state.restartAt(point);
    damage.keepUpTo(START_POINT);
    reader.layoutChanged();
    commit.restartAt({ term, index });
  }

  /**
   * Removes whole segments below `firstIndexToKeep`: never the active one, and only up to a point with a stored and
   * verified snapshot. Resolves with the new first index.
   */
  async trimPrefix(firstIndexToKeep: LogIndex): Promise<LogIndex> {
    const { state, segments, snapshots, commit, reserve, writing } = this.#parts;
    await commit.stepThatFrees(async () => {
      const start = this.#trimmableTo(firstIndexToKeep);
      await reserve.runWithReserve(() => segments.trim(start, commit.storableHint, () => this.#trimmed()));
    });
    await writing(snapshots.keepFrom(state.base.index).catch(leaveToNextTrim));
    return state.base.index + 1;
  }

  /** The highest possible start at or below `firstIndex`: between two segments, with a stored snapshot. */
  #trimmableTo(firstIndex: LogIndex): LogIndex {
    const { segments, snapshots } = this.#parts;
    const boundary = snapshots.indexes.findLast((index) => index < firstIndex && segments.endsAt(index));
    return (boundary ?? 0) + 1;
  }

  /** Removes the selected snapshots, except the latest and that of the base. Any of them may survive a crash. */
  dropSnapshots(isUnwanted: (index: LogIndex) => boolean): Promise<void> {
    const { segments, snapshots, writing } = this.#parts;
    const dropping = snapshots.drop((index) => index !== segments.base.index && isUnwanted(index));
    return writing(dropping.catch(leaveToNextTrim));
  }

  #trimmed(): void {
    const { state, segments, reader, damage } = this.#parts;
    state.trimTo(segments.base);
    damage.keepFrom(state.base.index + 1);
    reader.layoutChanged();
  }
}
