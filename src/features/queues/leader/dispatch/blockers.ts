/** Why a waiting job is held back, and the texts that explain it to operators. */
import type { JobBlocker } from '../../../../protocol/index.ts';
import type { QueueLimits } from '../limits.ts';

export interface Block {
  readonly blockedBy: JobBlocker;
  /** With `'order'`, the offset of the job that holds the key. */
  readonly behind?: number | undefined;
}

export function blockBy(blocker: JobBlocker | undefined): Block | undefined {
  return blocker && { blockedBy: blocker };
}

export function reasonOf(blocker: JobBlocker, limits: QueueLimits): string {
  switch (blocker) {
    case 'paused':
      return 'the queue is paused';
    case 'order':
      return 'an earlier job of its key is not settled';
    case 'per-key':
      return 'its key has reached the limit of running jobs';
    case 'name':
      return 'a replaced job of its name is still running';
    case 'concurrency':
      return 'the queue has reached its limit of running jobs';
    case 'rate':
      return 'the queue has reached its rate limit';
    case 'rate-per-key':
      return 'its key has reached the rate limit';
    case 'added-partition':
      return 'partitions were added, and its key may have older jobs in another partition';
    case 'demoted':
      return 'the topic is demoted';
    case 'history':
      return 'the history of finished jobs waits to be written';
    case 'dead-letter':
      return 'redriven jobs wait until their dead letters can be read';
    case 'isolation':
      return 'it may have crashed a worker, and each worker runs one such job at a time';
    case 'unknown-key':
      return 'a dropped or trimmed job whose key is unknown may still be running';
    case 'open-limit':
      return `${limits.open} records are open: only these are delivered`;
    case 'read-ahead':
      return `the read-ahead of ${limits.indexed} jobs is full, and earlier jobs must run first`;
  }
}
