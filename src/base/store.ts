/**
 * The place that holds a repository of backups, or a cluster's archive: a flat set of immutable objects. An object
 * appears only when it is complete and durable, and is never overwritten. Names consist of letters, digits, `.` and
 * `-`.
 *
 * A call that fails may still take effect, even later. A store retries what it can for a short time; its user tries
 * again later.
 */

export interface StoredObject {
  readonly name: string;
  readonly bytes: number;
}

/** An object that is being written. Its calls do not overlap, and its memory does not grow with the object. */
export interface ObjectWriter {
  /** The caller does not change `bytes` afterward, so the store may keep them until they are sent. */
  write(bytes: Uint8Array): Promise<void>;
  /**
   * Makes the object visible.
   * @throws StoreError `exists` if the name is taken. That may be the effect of an earlier attempt of this same call.
   */
  commit(): Promise<void>;
  /** Discards what was written, also after a failed write() or commit(). It never removes a visible object. */
  abort(): Promise<void>;
}

/** What a writer leaves behind until it commits or aborts: a temporary file, or a multipart upload. */
export interface PartialObject {
  /** The name that the object would have got. */
  readonly name: string;
  /** Makes the commit of its writer fail, if that still runs. Succeeds if the partial object is gone. */
  remove(): Promise<void>;
}

/** Every call throws StoreError if it fails. */
export interface Store {
  /** The folder or URL for messages, without credentials. It ends with a slash. */
  readonly location: string;
  create(name: string): Promise<ObjectWriter>;
  /**
   * Reads a range of at least one byte.
   * @returns fewer bytes only at the end of the object, and none beyond it.
   * @throws StoreError `missing` if there is no such object.
   */
  read(name: string, position: number, bytes: number): Promise<Buffer>;
  /**
   * Lists objects in ascending order of their names, including those of other programs, but none in subfolders.
   * A folder or prefix that does not exist has no objects.
   * @param after Only names that sort after this one are listed.
   * @param prefix Only names that begin with this text are listed.
   */
  list(after?: string, prefix?: string): AsyncIterable<StoredObject>;
  /** Lists the partial objects in any order, including those whose writers still run. */
  listPartial(): AsyncIterable<PartialObject>;
  /** Succeeds if there is no such object. */
  remove(name: string): Promise<void>;
  /** Releases connections. */
  close(): Promise<void>;
}

/** `unavailable` may pass by itself. `refused` needs an operator: wrong keys, no permission, or no such bucket. */
export type StoreErrorKind = 'exists' | 'missing' | 'unavailable' | 'refused';

export class StoreError extends Error {
  override readonly name = 'StoreError';
  readonly kind: StoreErrorKind;

  /** @param message Names the object or the location. */
  constructor(kind: StoreErrorKind, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/** The store has no room for a write, or has reached its quota. */
export class StoreFullError extends StoreError {}

export function isRefusedByStore(error: unknown): error is StoreError {
  return error instanceof StoreError && error.kind === 'refused';
}
