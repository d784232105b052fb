/** Reports the events of a node's logs as metrics and log lines. */
import { entriesIn, type LogEvent } from '../partition/index.ts';
import type { BrokerDependencies } from './options.ts';

export function reportLogEvent(
  { env, metrics }: Pick<BrokerDependencies, 'env' | 'metrics'>,
  groupId: number,
  event: LogEvent,
): void {
  if (event.kind === 'flush') {
    metrics.add('logdrive_wal_flushes_total');
    metrics.add('logdrive_wal_flush_bytes_total', event.bytes);
    if (event.entries > 0) metrics.observe('logdrive_wal_flush_entries', event.entries);
    return;
  }
  const fields = { group: groupId, ...event };
  switch (event.kind) {
    case 'torn-end':
      metrics.add('logdrive_wal_torn_ends_total');
      env.logger.warn(fields, 'removed an incomplete write at the end of a log');
      return;
    case 'lost-end':
      metrics.add('logdrive_wal_lost_entries_total', entriesIn(event));
      env.logger.error({ ...fields, entries: entriesIn(event) }, 'a log has lost flushed entries at its end');
      return;
    case 'repaired':
      env.logger.warn(fields, 'repaired a damaged file from data on the same disk');
      return;
    case 'missing-segment':
      env.logger.error(fields, 'a segment file is missing: its entries are repaired from other replicas');
      return;
    case 'deletion-failed':
      env.logger.error(fields, 'an obsolete file of a log cannot be deleted; retrying later');
      return;
    case 'damage':
      metrics.add('logdrive_wal_damage_total');
      env.logger.error(fields, 'stored entries are damaged: they are repaired from other replicas');
      return;
    default:
      event satisfies never;
  }
}
