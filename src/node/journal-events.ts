/** Reports the events of a node's journal as metrics and log lines. */

import type { Logger } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import type { JournalEvent } from '../partition/index.ts';

export function reportJournalEvent(logger: Logger, metrics: Metrics, event: JournalEvent): void {
  switch (event.kind) {
    case 'block':
      metrics.add('logdrive_wal_flushes_total');
      metrics.add('logdrive_wal_journal_bytes_total', event.bytes);
      metrics.observe('logdrive_wal_flush_entries', event.entries);
      return;
    case 'checkpoint':
      metrics.add('logdrive_wal_checkpoints_total');
      return;
    case 'checkpoint-failed':
      logger.warn({ err: event.error }, 'a checkpoint failed; the journal stays on disk until one succeeds');
      return;
    case 'damage':
      metrics.add('logdrive_wal_torn_ends_total');
      logger.warn({ ...event }, 'the journal has an incomplete or damaged write: the ends of its logs are in doubt');
      return;
    default:
      event satisfies never;
  }
}
