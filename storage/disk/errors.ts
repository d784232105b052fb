/**
 * The error class of storage and its complete list of codes. Callers match on `code`; the text is for people. Expected
 * results are return values. A StorageError means that the disk, its content, another process or the caller caused a
 * failure.
 */

export type StorageErrorCode =
  /** Flushed bytes fail their checksum, or a required file is missing. Nothing was changed. */
  | 'CORRUPT'
  /** The disk accepts no writes: it is full or read-only. Stored entries stay; new ones are refused until it accepts
   *  writes. */
  | 'FULL'
  /** A write or flush failed. The state on disk is unknown, so the process must end. */
  | 'FLUSH_FAILED'
  /** Any other failure of the operating system, such as a read error. */
  | 'IO'
  /** Another running process uses the data directory. */
  | 'LOCKED'
  /** A newer format version, or an unknown entry kind or flag. */
  | 'UNSUPPORTED'
  /** The bytes are intact, but belong to another cluster, node, disk or group. */
  | 'FOREIGN'
  /** The log or the directory was closed. */
  | 'CLOSED'
  /** The request is below the first stored entry. */
  | 'TRIMMED'
  /** The request is above the last stored entry, or a repair does not fit the damaged region. */
  | 'OUT_OF_RANGE';

export interface StorageErrorDetails {
  readonly file?: string | undefined;
  /** Position in `file`. */
  readonly position?: number | undefined;
  /** Log index of the entry. */
  readonly index?: number | undefined;
  /** LOCKED: the process that holds the lock. */
  readonly pid?: number | undefined;
  readonly cause?: unknown;
}

export class StorageError extends Error {
  readonly code: StorageErrorCode;
  readonly file: string | undefined;
  readonly position: number | undefined;
  readonly index: number | undefined;
  readonly pid: number | undefined;

  constructor(code: StorageErrorCode, message: string, details: StorageErrorDetails = {}) {
    const where = [
      details.file === undefined ? '' : ` in ${details.file}`,
      details.position === undefined ? '' : ` at byte ${details.position}`,
      details.index === undefined ? '' : ` (index ${details.index})`,
    ].join('');
    super(`${message}${where}`, details.cause === undefined ? undefined : { cause: details.cause });
    this.name = 'StorageError';
    this.code = code;
    this.file = details.file;
    this.position = details.position;
    this.index = details.index;
    this.pid = details.pid;
  }
}

/** Files that nothing needs any more could not be deleted. That loses nothing, whatever the cause was. */
export class RemovalError extends StorageError {
  constructor(error: StorageError) {
    super(error.code, error.message, { cause: error.cause });
  }
}

/** Windows has refused a call by name for some seconds, because the file is open. The call has changed nothing. */
export class InUseError extends StorageError {
  constructor(action: string, file: string, cause: unknown) {
    const what = `${action} failed: ${codeOf(cause)} (another program has the file open, or permission is denied)`;
    super('IO', what, { file, cause });
  }
}

/** The pid in a lock is alive, and this system cannot tell whether the pid still belongs to the holder. */
export class UnprovenLockError extends StorageError {
  constructor(file: string, pid: number) {
    super('LOCKED', `process ${pid} is alive and holds the lock`, { file, pid });
    this.message += '. If that process is not logdrive, delete this file';
  }
}

export function isStorageError(error: unknown, code?: StorageErrorCode): error is StorageError {
  return error instanceof StorageError && (code === undefined || error.code === code);
}

/** The disk cannot read bytes that exist (EIO). They are as lost as bytes with a wrong checksum. False for other failed
 *  reads, such as too many open files, which say nothing about the bytes. */
export function isUnreadable(error: unknown): boolean {
  return isStorageError(error, 'IO') && (error.cause as { readonly code?: unknown } | undefined)?.code === 'EIO';
}

/** Repeats work once after EIO. A single error, which may stem from any call, does not prove that bytes are lost. */
export function withSecondTry<T>(work: () => Promise<T>): Promise<T> {
  return work().catch((error: unknown) => {
    if (!isUnreadable(error)) throw error;
    return work();
  });
}

/** The file does not exist (ENOENT). */
export function isMissing(error: unknown): boolean {
  return isStorageError(error, 'IO') && (error.cause as { readonly code?: unknown } | undefined)?.code === 'ENOENT';
}

/** The result of work that opens a file by its path, or undefined if that file does not exist. */
export async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

const MEANINGS: Readonly<Record<string, string>> = {
  EACCES: 'permission denied',
  EDQUOT: 'the quota is used up',
  EFBIG: 'the file would exceed the file size limit',
  EIO: 'the disk failed',
  EMFILE: 'this process has too many open files; raise its limit (ulimit -n)',
  ENFILE: 'the system has too many open files',
  ENOSPC: 'no space or no inode is left on the device',
  EROFS: 'the file system is read-only, perhaps after an error: see the kernel log',
};

/** Writes fail with these codes for a reason that may be temporary, and without damage. */
const TRANSIENT_CODES: readonly (string | undefined)[] = ['ENOSPC', 'EDQUOT', 'EFBIG', 'EROFS'];

/**
 * Converts an error of the operating system. FULL when the disk accepts no writes at present: a full disk or quota, a
 * file size limit, a read-only file system, or too many open files to open one for writing. IO for the rest. The
 * original error is the cause.
 */
export function diskError(error: unknown, action: string, file: string): StorageError {
  const code = codeOf(error);
  const isFull = TRANSIENT_CODES.includes(code) || (action === 'open to write' && isOutOfHandles(error));
  const meaning = MEANINGS[code ?? ''];
  const what = `${action} failed: ${code ?? String(error)}${meaning === undefined ? '' : ` (${meaning})`}`;
  return new StorageError(isFull ? 'FULL' : 'IO', what, { file, cause: error });
}

/** Whether too many files are open. The condition is temporary, and says nothing about the file. */
export function isOutOfHandles(error: unknown): boolean {
  const code = error instanceof StorageError ? codeOf(error.cause) : codeOf(error);
  return code === 'EMFILE' || code === 'ENFILE';
}

/**
 * The caller may repeat its work later: there was no space or no free file handle, a file was in use, or obsolete files
 * have stayed.
 */
export function isTransient(error: unknown): error is StorageError {
  if (error instanceof RemovalError || error instanceof InUseError) return true;
  return isStorageError(error) && (error.code === 'FULL' || isOutOfHandles(error));
}

function codeOf(error: unknown): string | undefined {
  const code = (error as { readonly code?: unknown } | undefined)?.code;
  return typeof code === 'string' ? code : undefined;
}
