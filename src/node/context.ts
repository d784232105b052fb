import type { Env } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import type { Peers } from '../cluster/index.ts';
import type { CatalogLag } from './catalog-lag.ts';
import type { Host } from './host.ts';
import type { Routes } from './routes.ts';

/** The dependencies that most parts of a node share. A part that needs few of them takes `Pick<NodeContext, ...>`. */
export interface NodeContext {
  readonly nodeId: string;
  readonly env: Env;
  readonly metrics: Metrics;
  readonly peers: Peers;
  readonly host: Host;
  readonly routes: Routes;
  readonly lag: CatalogLag;
}
