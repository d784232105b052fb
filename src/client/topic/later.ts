/** Delayed records: their due time, and the handle that cancels them. */

import { momentOf } from '../../base/times.ts';
import { type AckMessage, LATER_MS_MAX, LogError, laterId, shown } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';
import type { Requests } from '../connection/requests.ts';
import type { When } from '../connection/when.ts';

/** When to append: after a delay or at a time, at most 90 days from now. */
export type LaterOptions = (
  | { readonly afterMs: number; readonly at?: undefined }
  | { readonly at: Date | number; readonly afterMs?: undefined }
) & {
  /** Aborting it stops waiting for the response; records that were sent may still be appended. */
  readonly signal?: AbortSignal | undefined;
};

/** A delayed record or batch that is stored durably and waits until it is due. */
export interface Later {
  /** The id for admin.cancelLater() and `logdrive later rm`. */
  readonly id: string;
  readonly topic: string;
  readonly partition: number;
  /** When it will be appended, in ms since the epoch. */
  readonly dueMs: number;
  /** Cancels the records. @returns false if it was too late: they are in the topic, or about to be. */
  cancel(): Promise<boolean>;
}

/** @param others The names of further options. @throws LogError INVALID */
export function whenOf(options: LaterOptions, others?: Readonly<Record<string, true>>): When {
  checkOptions<{ afterMs?: unknown; at?: unknown; signal?: AbortSignal | undefined }>('appendLater()', options, {
    afterMs: true,
    at: true,
    signal: true,
    ...others,
  });
  const { afterMs, at } = options;
  if ((afterMs === undefined) === (at === undefined)) {
    throw new LogError('INVALID', 'appendLater() takes either afterMs or at.');
  }
  if (afterMs !== undefined) return { delayMs: integer('afterMs', afterMs, 0, LATER_MS_MAX) };
  const atMs = momentOf(at) as number;
  if (Number.isSafeInteger(atMs) && atMs > 0) return { delayMs: 0, atMs };
  throw new LogError('INVALID', `at is a Date, or a time in ms since the epoch, not ${shown(at)}.`);
}

/** @param ack Has the partition and offset at which the records wait. */
export function laterOf(requests: Requests, topic: string, ack: AckMessage): Later {
  const { topicId, partition, baseOffset, dueMs = 0 } = ack;
  const id = laterId(partition, baseOffset!, dueMs);
  const cancel = async (): Promise<boolean> => {
    // A topic that was deleted and created again may have another record with this id.
    return (await requests.run('cancelLater', { topic, id, topicId })).cancelled;
  };
  return { id, topic, partition, dueMs, cancel };
}
