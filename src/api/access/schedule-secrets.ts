/**
 * Hides the stacks and the shared producer ids in the states of schedules from callers who read `.schedules` only
 * through `monitor`. Both are for those who may run the schedule.
 */
import type { ReadResult } from '../../broker/api.ts';
import { recordsOf } from '../../broker/reads/stored-records.ts';
import { crc32c } from '../../partition/index.ts';
import { correctBatchHeader, isCovered, type Rights, readBatchHeader } from '../../protocol/index.ts';
import { isSharedId } from '../../protocol/schedule/index.ts';
import type { Permissions } from './permissions.ts';
import { digestOf } from './tokens.ts';

const SPACE = 0x20;
const TEXT = new TextDecoder();

/** Returns the result of a read as the caller may see it. */
export function visibleStates(result: ReadResult, permissions: Permissions): ReadResult {
  if (!permissions.isLimitedToSchedules({ id: result.topicId })) return result;
  return { ...result, batches: result.batches.map((batch) => withoutSecrets(batch, permissions.principal.rights)) };
}

/** Each value is padded to its former length, so that only the checksum of the batch changes with it. */
function withoutSecrets(batch: Uint8Array, rights: Rights): Uint8Array {
  const copy = new Uint8Array(batch);
  let isChanged = false;
  for (const { key, value } of recordsOf(copy)?.values() ?? []) {
    const hidden = isCovered(rights.names, TEXT.decode(key)) ? undefined : stateWithoutSecrets(TEXT.decode(value));
    if (hidden === undefined) continue;
    value.fill(SPACE).set(Buffer.from(hidden).subarray(0, value.length));
    isChanged = true;
  }
  if (!isChanged) return batch;
  correctBatchHeader(copy, readBatchHeader(copy), crc32c);
  return copy;
}

/** @returns undefined if the text is not JSON. */
function stateWithoutSecrets(text: string): string | undefined {
  try {
    return JSON.stringify(JSON.parse(text), visibleValue);
  } catch {
    return undefined;
  }
}

/** A shared id is replaced by an ordinary one, so that a backup of the state can still be run. */
function visibleValue(field: string, value: unknown): unknown {
  if (field === 'stack') return undefined;
  const isSecret = field === 'id' && typeof value === 'string' && isSharedId(value);
  return isSecret ? digestOf(value).toString('hex').slice(0, value.length) : value;
}
