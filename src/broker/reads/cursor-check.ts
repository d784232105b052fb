/** Checks a cursor for a fork as a read does, but does not wait for the records at the cursor. */
import { type FieldsOf, LogError, parseCursor, type ResultOf, startAtCursor } from '../../protocol/index.ts';
import type { Caller } from '../api.ts';
import type { Fetch } from './fetch.ts';

/** @throws LogError STALE_TOKEN, or as a read */
export async function checkCursor(
  fetch: Pick<Fetch, 'read'>,
  { topic, cursor, withoutMajority }: FieldsOf<'checkCursor'>,
  caller: Caller,
): Promise<ResultOf<'checkCursor'>> {
  const parts = parseCursor(cursor);
  if (parts.size > 1) throw new LogError('INVALID', 'The cursor has several partitions. Check each one by itself.');
  const [partition] = [...parts.keys()] as [number];
  const where = { topic: { name: topic }, partition, ...startAtCursor(parts, partition) };
  const level = withoutMajority === true ? 'any' : 'linearizable';
  try {
    await fetch.read({ ...where, level, bytesMax: 1, waitMs: 0, isPrompt: true, isCheck: true }, caller);
    return { isChecked: true };
  } catch (error) {
    if (LogError.is(error) && error.details.archive === 'cursor') return { isChecked: false };
    throw error;
  }
}
