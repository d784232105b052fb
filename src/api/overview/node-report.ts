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
  /** The setting `topics.protected`. Nodes up to 0.7.0 protect nothing. */
  readonly protectedTopics?: readonly string[] | undefined;
  /** The busiest topics. */
  readonly topics: readonly TopicOverview[];
  /** The consumer groups with the highest lag, and those that are late. */
  readonly lags: readonly GroupLag[];
  /** The lasting failures of groups, one for each topic. Present if the call asks for them. */
  readonly groupFailures?: readonly GroupFailure[] | undefined;
  readonly queues: readonly QueueUse[];
  /** The oldest stalled commit of each home that the node leads. Nodes up to 0.8.0 have no transactions. */
  readonly stalledCommits?: readonly TransactionInfo[] | undefined;
  /** Only the leaders of `.schedules` and of the stored schedules report them, from version 0.4.0 on. */
  readonly schedules?: ScheduleReport | undefined;
  /** Present if the archive is in use. No node of 0.9.0 is a member then, which would pass it on to callers. */
  readonly archive?: ArchiveReport | undefined;
}

interface ArchiveReport extends ArchiveHealth {
  readonly hasStore: boolean;
  /** Nodes of 0.10.0 do not report them. */
  readonly stalls?: readonly ArchiveStall[] | undefined;
}
