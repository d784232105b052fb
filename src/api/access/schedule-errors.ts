/**
 * Hides the stacks in the states of schedules from callers who read `.schedules` only through `monitor`. Like the stack
 * of a job, that of a schedule is for those who may run it.
 */
import type { ReadResult } from '../../broker/api.ts';
import { recordsOf } from '../../broker/stored-records.ts';
import { crc32c } from '../../partition/index.ts';
import { correctBatchHeader, isCovered, type Rights, readBatchHeader } from '../../protocol/index.ts';
import type { Permissions } from './permissions.ts';

const SPACE = 0x20;
const TEXT = new TextDecoder();

/** Returns the result of a read as the caller may see it. */
export function visibleStates(result: ReadResult, permissions: Permissions): ReadResult {
  if (!permissions.isLimitedToSchedules({ id: result.topicId })) return result;
  return { ...result, batches: result.batches.map((batch) => withoutStacks(batch, permissions.principal.rights)) };
}

/** Each value is padded to its former length, so that only the checksum of the batch changes with it. */
function withoutStacks(batch: Uint8Array, rights: Rights): Uint8Array {
  const copy = new Uint8Array(batch);
  let isChanged = false;
  for (const { key, value } of recordsOf(copy)?.values() ?? []) {
    const hidden = isCovered(rights.names, TEXT.decode(key)) ? undefined : stateWithoutStacks(TEXT.decode(value));
    if (hidden === undefined) continue;
    value.fill(SPACE).set(Buffer.from(hidden).subarray(0, value.length));
    isChanged = true;
  }
  if (!isChanged) return batch;
  correctBatchHeader(copy, readBatchHeader(copy), crc32c);
  return copy;
}

/** @returns undefined if the text has no stack, or is not JSON. */
function stateWithoutStacks(text: string): string | undefined {
  if (!text.includes('"stack":')) return undefined;
  try {
    return JSON.stringify(JSON.parse(text), (field, value) => (field === 'stack' ? undefined : value));
  } catch {
    return undefined;
  }
}
