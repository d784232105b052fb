/** All mutants, in the order of ledger.jsonl. */
import { ARCHIVE_MUTANTS } from './list/archive.ts';
import { ARCHIVE_STALL_MUTANTS } from './list/archive-stalls.ts';
import { ATTEMPT_MUTANTS } from './list/attempts.ts';
import { BALANCING_MUTANTS } from './list/balancing.ts';
import { BROKER_MUTANTS } from './list/broker.ts';
import { CATALOG_MUTANTS } from './list/catalog.ts';
import { COMPACTION_MUTANTS } from './list/compaction.ts';
import { COMPRESSION_MUTANTS } from './list/compression.ts';
import { CONTROL_MUTANTS } from './list/controls.ts';
import { CURSOR_MUTANTS } from './list/cursors.ts';
import { DEFAULT_MUTANTS } from './list/defaults.ts';
import { DELIVERY_MUTANTS } from './list/delivery.ts';
import { DIVERGENCE_MUTANTS } from './list/divergence.ts';
import { FAILOVER_MUTANTS } from './list/failover.ts';
import { FORK_MUTANTS } from './list/forks.ts';
import { GROUP_MUTANTS } from './list/groups.ts';
import { HISTORY_MUTANTS } from './list/history.ts';
import { IMPORT_MUTANTS } from './list/imports.ts';
import { JOB_MUTANTS } from './list/jobs.ts';
import { JOURNAL_MUTANTS } from './list/journal.ts';
import { KAFKA_MUTANTS } from './list/kafka.ts';
import { KAFKA_TRANSACTION_MUTANTS } from './list/kafka-transactions.ts';
import { LAG_MUTANTS } from './list/lag.ts';
import { LEVEL_MUTANTS } from './list/levels.ts';
import { LOG_END_MUTANTS } from './list/log-end.ts';
import { MEMBERSHIP_MUTANTS } from './list/membership.ts';
import { NAME_MUTANTS } from './list/names.ts';
import { OPEN_JOB_MUTANTS } from './list/open-jobs.ts';
import { OPTION_MUTANTS } from './list/options.ts';
import { PARTITION_MUTANTS } from './list/partition.ts';
import { PROJECTION_MUTANTS } from './list/projections.ts';
import { PROVEN_LOSS_MUTANTS } from './list/proven-loss.ts';
import { QUEUE_MUTANTS } from './list/queues.ts';
import { RAFT_MUTANTS } from './list/raft.ts';
import { READ_MUTANTS } from './list/reads.ts';
import { RECLAIMING_MUTANTS } from './list/reclaiming.ts';
import { REGION_MUTANTS } from './list/regions.ts';
import { REPOSITORY_MUTANTS } from './list/repository.ts';
import { RESTORE_MUTANTS } from './list/restores.ts';
import { SLOW_DISK_MUTANTS } from './list/slow-disks.ts';
import { STORAGE_MUTANTS } from './list/storage.ts';
import { STREAM_MUTANTS } from './list/streams.ts';
import { TRANSACTION_MUTANTS } from './list/transactions.ts';
import { WAIT_MUTANTS } from './list/waits.ts';
import type { Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...STORAGE_MUTANTS,
  ...JOURNAL_MUTANTS,
  ...RAFT_MUTANTS,
  ...SLOW_DISK_MUTANTS,
  ...LOG_END_MUTANTS,
  ...PROVEN_LOSS_MUTANTS,
  ...CURSOR_MUTANTS,
  ...FAILOVER_MUTANTS,
  ...FORK_MUTANTS,
  ...MEMBERSHIP_MUTANTS,
  ...BALANCING_MUTANTS,
  ...LEVEL_MUTANTS,
  ...READ_MUTANTS,
  ...LAG_MUTANTS,
  ...DEFAULT_MUTANTS,
  ...PARTITION_MUTANTS,
  ...BROKER_MUTANTS,
  ...IMPORT_MUTANTS,
  ...CATALOG_MUTANTS,
  ...COMPACTION_MUTANTS,
  ...DIVERGENCE_MUTANTS,
  ...GROUP_MUTANTS,
  ...PROJECTION_MUTANTS,
  ...KAFKA_MUTANTS,
  ...TRANSACTION_MUTANTS,
  ...KAFKA_TRANSACTION_MUTANTS,
  ...COMPRESSION_MUTANTS,
  ...QUEUE_MUTANTS,
  ...STREAM_MUTANTS,
  ...DELIVERY_MUTANTS,
  ...JOB_MUTANTS,
  ...OPEN_JOB_MUTANTS,
  ...NAME_MUTANTS,
  ...OPTION_MUTANTS,
  ...CONTROL_MUTANTS,
  ...ATTEMPT_MUTANTS,
  ...WAIT_MUTANTS,
  ...RECLAIMING_MUTANTS,
  ...HISTORY_MUTANTS,
  ...REGION_MUTANTS,
  ...RESTORE_MUTANTS,
  ...REPOSITORY_MUTANTS,
  ...ARCHIVE_MUTANTS,
  ...ARCHIVE_STALL_MUTANTS,
];
