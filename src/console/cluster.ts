/** Polls the cluster's nodes. */
import type { Client, ClusterInfo } from '../client/browser.ts';
import { type Polled, usePolled } from './query.ts';
import { outage } from './session.ts';

const AGAIN_MS = 5_000;

/** The value has a problem as soon as no node responds, without waiting for a request to fail. */
export function useCluster({ admin }: Client): Polled<ClusterInfo> {
  const { value, problem } = usePolled(['cluster'], (signal) => admin.cluster({ signal }), AGAIN_MS);
  return { value, problem: outage.value === undefined ? problem : 'The state of the nodes is unknown.' };
}
