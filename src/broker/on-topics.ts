import type { Env } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import type { Peers } from '../cluster/index.ts';
import type { Host, Routes } from '../node/index.ts';
import type { Topics } from './topics.ts';

/** What groups, queues, outboxes and records for later need: they keep their state in topics. */
export interface OnTopics {
  readonly nodeId: string;
  readonly env: Env;
  readonly metrics: Metrics;
  readonly peers: Peers;
  readonly host: Host;
  readonly routes: Routes;
  readonly topics: Topics;
}
