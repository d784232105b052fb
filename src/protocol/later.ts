/** Delayed records, which are appended to their topic when they are due. */
import { LogError } from './errors.ts';
import type { MissingPartition } from './topics.ts';

/** A delayed record or batch. */
export interface LaterInfo {
  /** The id for cancelLater(). */
  readonly id: string;
  /** The partition that it was accepted for. */
  readonly partition: number;
  /** The partitions that receive the records after partitions were added. Listed only with `destinations`. */
  readonly destinations?: readonly number[] | undefined;
  /** When it will be appended, in ms since the epoch. */
  readonly dueMs: number;
  /** The number of records. */
  readonly records: number;
  /** The key of the first record, if it is text. */
  readonly key?: string | undefined;
  /** Why the records are overdue. */
  readonly trouble?: string | undefined;
  /** The record batch in base64, if it was requested. */
  readonly batch?: string | undefined;
  /** Whether the keys of the batch chose its partition. Only with `batch`, and only if it has keys. */
  readonly isByKey?: boolean | undefined;
}

export interface LaterList {
  /** The delayed records in due order. */
  readonly later: readonly LaterInfo[];
  /** `after` of the request for the next page. Absent: this is the last one. */
  readonly next?: string | undefined;
  /** Partitions of `.later` that could not be asked, with `partial`. */
  readonly missing?: readonly MissingPartition[] | undefined;
}

const ID = /^(\d{1,3})-(\d{1,16})-(\d{1,10})$/;
const MINUTE_MS = 60_000;

export interface LaterIdParts {
  readonly partition: number;
  /** The offset at which the record was stored in the cluster's log of delayed records. */
  readonly offset: number;
  /** The minute in which the record is due, counted from the epoch. */
  readonly minute: number;
}

export function laterId(partition: number, offset: number, dueMs: number): string {
  return `${partition}-${offset}-${Math.floor(dueMs / MINUTE_MS)}`;
}

/** @throws LogError INVALID */
export function parseLaterId(id: string): LaterIdParts {
  const [partition, offset, minute] = (ID.exec(id) ?? []).slice(1).map(Number);
  if (minute !== undefined && Number.isSafeInteger(offset)) {
    return { partition: partition!, offset: offset!, minute };
  }
  const what = `${JSON.stringify(id.slice(0, 64))} is not the id of a delayed record, such as 0-1042-29775000.`;
  throw new LogError('INVALID', what);
}
