/** What the nodes tell each other for the overview. */
import type { GroupFailure, GroupLag } from '../../features/groups/index.ts';
import type { QueueUse } from '../../features/queues/index.ts';
import type { ArchiveHealth, ArchiveStall } from '../../node/index.ts';
import type { NodeOverview, TopicOverview, TransactionInfo } from '../../protocol/index.ts';
import type { ScheduleReport } from './schedule-health.ts';

/** What a node reports about itself. */
export interface NodeReport extends NodeOverview {
  readonly isDiskLow: boolean;
  /** The check `partitions` reports damaged, waiting or stopped replicas. */
  readonly hasDamage?: boolean;
  /** The setting `topics.protected`. */
  readonly protectedTopics?: readonly string[] | undefined;
  /** The busiest topics. */
  readonly topics: readonly TopicOverview[];
  /** The consumer groups with the highest lag, and those that are late. */
  readonly lags: readonly GroupLag[];
  /** The lasting failures of groups, one for each topic. */
  readonly groupFailures?: readonly GroupFailure[] | undefined;
  readonly queues: readonly QueueUse[];
  /** The oldest stalled commit of each home that the node leads. */
  readonly stalledCommits?: readonly TransactionInfo[] | undefined;
  /** Only the leaders of `.schedules` and of the stored schedules report them. */
  readonly schedules?: ScheduleReport | undefined;
  /** Present if the archive is in use. */
  readonly archive?: ArchiveReport | undefined;
}

interface ArchiveReport extends ArchiveHealth {
  readonly hasStore: boolean;
  /** Absent on a node without a store. */
  readonly stalls?: readonly ArchiveStall[] | undefined;
}
