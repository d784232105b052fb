import type { GroupLag } from '../../features/groups/index.ts';
import type { NodeOverview, QueueOverview, TopicOverview } from '../../protocol/index.ts';

/** What a node reports about itself. */
export interface NodeReport extends NodeOverview {
  readonly isDiskLow: boolean;
  /** The busiest topics. */
  readonly topics: readonly TopicOverview[];
  /** The consumer groups with the highest lag. */
  readonly lags: readonly GroupLag[];
  readonly queues: readonly QueueOverview[];
}
