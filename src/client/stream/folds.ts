/** What fold() needs besides the rules in protocol/fold-start.ts. */
import { keepsLiveRecords } from '../../protocol/fold-start.ts';
import { type CursorParts, kindOf, LogError, parseCursor, shown, type TopicInfo } from '../../protocol/index.ts';
import { isPromise } from '../records/schema.ts';
import { copyOfState } from './state-copy.ts';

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

/** Returns a copy of a snapshot's state, which other folds may use too. @throws LogError INVALID */
export function resumedState<S>(state: S): S {
  if (state === undefined) {
    throw new LogError('INVALID', 'The snapshot has no state. Keep the whole result of fold(). Use null for no value.');
  }
  return copyOfState(state, (kept) => {
    if (Object.isFrozen(kept) || kindOf(kept).startsWith('Temporal.')) return;
    throw new LogError(
      'INVALID',
      'The state of the snapshot has an object with a class or methods, which fold() cannot copy. ' +
        'Use plain data, or freeze that object if no step changes it.',
    );
  });
}

/** Returns the result of a step. @throws LogError INVALID */
export function expectState<S>(result: S): S {
  if (!isPromise(result)) return result;
  // The refusal reports the mistake. A later rejection must not end the process.
  Promise.resolve(result).catch(() => undefined);
  throw new LogError('INVALID', 'The step of fold() returned a promise. Make it synchronous, or loop over read().');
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
