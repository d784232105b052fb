/** What a storage error means for the node that hosts the partition. */
import { isTransient, StorageError } from '../../../storage/index.ts';

export { isOutOfHandles, isStorageError } from '../../../storage/index.ts';

function hasCode(error: unknown, code: StorageError['code']): error is StorageError {
  return error instanceof StorageError && error.code === code;
}

/** The log cannot be opened, but can be replaced by a copy from the other replicas. */
export function isLogLost(error: unknown): error is StorageError {
  return hasCode(error, 'CORRUPT');
}

/** A write failed, and storage called onFatal: the process ends, and nothing that happens until then matters. */
export function isFatal(error: unknown): boolean {
  return hasCode(error, 'FLUSH_FAILED');
}

/** Nothing can be written or opened now, but perhaps later: the same work can be repeated. */
export function isTemporary(error: unknown): error is StorageError {
  return isTransient(error);
}
