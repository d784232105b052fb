/** Decides which snapshots of a log are not worth their space (docs/internals/decisions/0002-few-snapshots.md). */
import type { LogIndex } from '../../../storage/index.ts';

/** Minimum length of the log between two snapshots that stay: half a segment of the default size. */
export const SPACING_BYTES_MIN: number = 32 * 1024 * 1024;
/** The log between two snapshots that stay is at least this many times as large as the state. */
const SPACING_PER_STATE_BYTE = 16;

export interface StoredSnapshots {
  /** The indexes of the snapshots, ascending. */
  readonly indexes: readonly LogIndex[];
  /** The segments of the log, oldest first. */
  readonly segments: readonly { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex; readonly bytes: number }[];
  /** Size of the latest snapshot. */
  readonly stateBytes: number;
  /** The last entry that a trim is to remove, or the entry before the first stored one. */
  readonly trimIndex: LogIndex;
}

/**
 * All snapshots are surplus, except:
 *   - the one before the first stored entry, which followers need, and the latest, from which a restart replays;
 *   - the first one at or after a trim that has not succeeded. If damage prevents rebuilding, the log is trimmed there;
 *   - one for each long stretch of the log, so that a busy partition is trimmed without reading it again.
 */
export function surplusSnapshots({ indexes, segments, stateBytes, trimIndex }: StoredSnapshots): LogIndex[] {
  const baseIndex = segments[0]!.firstIndex - 1;
  const kept = new Set([baseIndex, indexes.at(-1)]);
  if (trimIndex > baseIndex) kept.add(indexes.find((index) => index >= trimIndex));
  const stored = new Set(indexes);
  const spacingBytes = Math.max(SPACING_BYTES_MIN, stateBytes * SPACING_PER_STATE_BYTE);
  let bytesSinceKept = 0;
  for (const { lastIndex, bytes } of segments) {
    bytesSinceKept += bytes;
    if (bytesSinceKept < spacingBytes || !stored.has(lastIndex)) continue;
    kept.add(lastIndex);
    bytesSinceKept = 0;
  }
  return indexes.filter((index) => !kept.has(index));
}
