/** Records that are appended later: when, and the handle to cancel them. */

import { momentOf } from '../base/times.ts';
import { type AckMessage, LATER_MS_MAX, LogError, laterId, shown } from '../protocol/index.ts';
import { checkOptions, integer } from './connection/options.ts';
import type { Requests } from './connection/requests.ts';
import type { When } from './producer/send-queue.ts';

/** After a delay, or at a time. At most 90 days from now. */
export type LaterOptions = (
  | { readonly afterMs: number; readonly at?: undefined }
  | { readonly at: Date | number; readonly afterMs?: undefined }
) & {
  /** Aborting it ends the waiting for the answer; records that were sent may still be appended. */
  readonly signal?: AbortSignal | undefined;
};

/** One call: a record, or a batch of them. It is safe, and waits. */
export interface Later {
  /** For `logdrive later rm`. */
  readonly id: string;
  readonly topic: string;
  readonly partition: number;
  /** When it will be appended, in ms since the epoch. */
  readonly dueMs: number;
  /** Resolves with false when it was too late: the records are in the topic, or will be at once. */
  cancel(): Promise<boolean>;
}

/** @throws LogError INVALID */
export function whenOf(options: LaterOptions): When {
  checkOptions<{ afterMs?: unknown; at?: unknown; signal?: AbortSignal | undefined }>('appendLater()', options, {
    afterMs: true,
    at: true,
    signal: true,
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

/** @param ack With the place where the records wait. */
export function laterOf(requests: Requests, topic: string, ack: AckMessage): Later {
  const { topicId, partition, baseOffset, dueMs = 0 } = ack;
  const id = laterId(partition, baseOffset!, dueMs);
  const cancel = async (): Promise<boolean> => {
    try {
      // A topic that was deleted and created again may have another record with this id.
      return (await requests.run('cancelLater', { topic, id, topicId })).cancelled;
    } catch (error) {
      // A node of version 0.3.0 refuses the field.
      if (!LogError.is(error) || error.code !== 'INVALID') throw error;
      return (await requests.run('cancelLater', { topic, id })).cancelled;
    }
  };
  return { id, topic, partition, dueMs, cancel };
}
