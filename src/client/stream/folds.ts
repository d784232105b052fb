/** What fold() needs besides the rules in protocol/fold-start.ts. */
import { keepsLiveRecords } from '../../protocol/fold-start.ts';
import { type CursorParts, LogError, parseCursor, shown, type TopicInfo } from '../../protocol/index.ts';

/** For each partition of a cached topic, the highest start that is known to be the work of `trimDeleted` alone. */
const CONFIRMED_STARTS = new WeakMap<TopicInfo, number[]>();

/** Returns the position of the option `from`, or undefined if it reflects no record. @throws LogError INVALID */
export function snapshotCursorOf(from: unknown): CursorParts | undefined {
  if (from === undefined) return undefined;
  const { version, cursor } = (from ?? {}) as { readonly version?: unknown; readonly cursor?: unknown };
  if (version === 'new') return undefined;
  if (typeof version !== 'number' || typeof cursor !== 'string') {
    const what = 'from is an earlier result of fold(), with its state, version and cursor';
    throw new LogError('INVALID', `${what}, not ${shown(from)}.`);
  }
  const parts = parseCursor(cursor);
  if (parts.size === 1 && [...parts.values()][0]!.offset === version + 1) return parts;
  throw new LogError('INVALID', `The cursor of the snapshot does not belong to its version ${version}.`);
}

/** See FoldLog. The topic is described once for each trim, instead of once for each fold. */
export async function hasKeptLiveRecords(
  cached: TopicInfo,
  partition: number,
  start: number,
  describe: () => Promise<TopicInfo>,
): Promise<boolean> {
  const starts = CONFIRMED_STARTS.get(cached) ?? [];
  CONFIRMED_STARTS.set(cached, starts);
  if (start <= (starts[partition] ?? 0)) return true;
  const current = await describe();
  if (current.id !== cached.id || !keepsLiveRecords(current)) return false;
  starts[partition] = start;
  return true;
}
