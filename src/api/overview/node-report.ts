import type { GroupLag } from '../../features/groups/index.ts';
import type { NodeOverview, QueueOverview, TopicOverview } from '../../protocol/index.ts';

/** What a node knows of itself. */
export interface NodeReport extends NodeOverview {
  readonly isDiskLow: boolean;
  /** The busiest ones. */
  readonly topics: readonly TopicOverview[];
  /** The furthest ones. */
  readonly lags: readonly GroupLag[];
  readonly queues: readonly QueueOverview[];
}
