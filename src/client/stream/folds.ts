/**
 * What fold() needs besides the rules in protocol/fold-start.ts.
 *
 * Invariant: a step, and the caller of fold(), may change their state in place. No other fold starts at that object.
 */
import { keepsLiveRecords } from '../../protocol/fold-start.ts';
import {
  type CursorParts,
  isPlainObject,
  kindOf,
  LogError,
  parseCursor,
  shown,
  type TopicInfo,
} from '../../protocol/index.ts';
import { isPromise } from '../records/schema.ts';
import { copyOfState } from './state-copy.ts';

/** For each partition of a cached topic, the highest start that is known to be the work of `trimDeleted` alone. */
const CONFIRMED_STARTS = new WeakMap<TopicInfo, number[]>();
/** The private originals of results, by the result and by its state, which a caller may put into another object. */
const ORIGINALS = new WeakMap<object, Snapshot<unknown>>();

interface Snapshot<S> {
  readonly state: S;
  readonly cursor?: string | undefined;
  /** Set in the JSON of a snapshot whose state JSON cannot represent. */
  readonly isLossy?: boolean;
}

/** Returns the position of the option `from`, or undefined if it reflects no record. @throws LogError INVALID */
export function snapshotCursorOf(from: unknown): CursorParts | undefined {
  if (from === undefined || from === null) return undefined;
  const { version, cursor } = from as { readonly version?: unknown; readonly cursor?: unknown };
  if (version === 'new') return undefined;
  if (typeof version !== 'number' || typeof cursor !== 'string') {
    const what = 'from is an earlier result of fold(), with its state, version and cursor';
    throw new LogError('INVALID', `${what}, not ${shown(from)}.`);
  }
  const parts = parseCursor(cursor);
  if (parts.size === 1 && [...parts.values()][0]!.offset === version + 1) return parts;
  throw new LogError('INVALID', `The cursor of the snapshot does not belong to its version ${version}.`);
}

/**
 * Returns a result that stays a correct snapshot, also as JSON, when its caller changes the state. The caller gets the
 * copy, because a step may have put parts of `initial`, or of another constant, into the original.
 */
export function asSnapshot<Result extends Snapshot<unknown>>(original: Result): Result {
  const state = copyOfState(original.state);
  const result = { ...original, state };
  ORIGINALS.set(result, original);
  if (typeof state === 'object' && state !== null) ORIGINALS.set(state, original);
  const toJSON = (): Result => (survivesJson(original.state) ? original : { ...original, isLossy: true });
  return Object.defineProperty(result, 'toJSON', { value: toJSON });
}

function survivesJson(state: unknown): boolean {
  // The loop also visits the parts that it adds, and each part only once.
  const parts = new Set([state]);
  for (const part of parts) {
    if (typeof part === 'number' && !Number.isFinite(part)) return false;
    if (typeof part !== 'object' || part === null) continue;
    if (!Array.isArray(part) && !isPlainObject(part)) return false;
    for (const field of Object.values(part)) parts.add(field);
  }
  return true;
}

/** Returns a copy of the state that the snapshot had at its cursor. @throws LogError INVALID */
export function resumedState<S>(snapshot: Snapshot<S>): S {
  if (snapshot.isLossy === true) {
    const what = 'The snapshot was stored as JSON, which has changed a part of its state, such as a Date, Map or Set.';
    throw new LogError(
      'INVALID',
      `${what} Keep only plain data in the state, or restore those parts and delete isLossy.`,
    );
  }
  const original = ORIGINALS.get(snapshot) ?? ORIGINALS.get(snapshot.state as object);
  const state = (original?.cursor === snapshot.cursor ? original! : snapshot).state as S;
  if (state === undefined) {
    throw new LogError('INVALID', 'The snapshot has no state. Keep the whole result of fold(). Use null for no value.');
  }
  return unshared(state, 'The state of the snapshot', 'Use plain data');
}

/** Returns a copy of `initial`, or of the result of that function. @throws LogError INVALID */
export function initialState<S>(initial: S | (() => S)): S {
  if (typeof initial === 'function') return copyOfState(expectState((initial as () => S)(), 'initial function'));
  return unshared(initial, 'The initial state', 'Pass a function that creates the state');
}

/** Returns a copy that shares only immutable objects with the state. @throws LogError INVALID */
function unshared<S>(state: S, subject: string, remedy: string): S {
  return copyOfState(state, (kept) => {
    if (Object.isFrozen(kept) || kindOf(kept).startsWith('Temporal.')) return;
    const what = `${subject} has an object with a class or methods, which fold() cannot copy.`;
    throw new LogError('INVALID', `${what} ${remedy}, or freeze that object if no step changes it.`);
  });
}

/** Returns the result of a function that fold() has called. @throws LogError INVALID */
export function expectState<S>(result: S, source: 'step' | 'initial function'): S {
  if (!isPromise(result)) return result;
  // The refusal reports the mistake. A later rejection must not end the process.
  Promise.resolve(result).catch(() => undefined);
  throw new LogError(
    'INVALID',
    `The ${source} of fold() returned a promise. Make it synchronous, or loop over read().`,
  );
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
