/** Delayed records on simulated nodes. */
import type { AppendResult, Delay } from '../../../../src/broker/api.ts';
import { laterId } from '../../../../src/protocol/index.ts';
import { batchOf, type SimCluster } from '../../../broker/support/sim-cluster.ts';
import { onlineIn, recordsOf } from '../../queues/dead-letters/support/queue-cluster.ts';

export interface LaterOptions {
  readonly topic?: string;
  readonly partition?: number;
  readonly on?: string;
  readonly producer?: { readonly id: string; readonly epoch: number; readonly sequence: number };
}

export function later(
  cluster: SimCluster,
  values: readonly string[],
  when: Delay,
  { topic = 'orders', partition = 0, on = onlineIn(cluster), producer }: LaterOptions = {},
): Promise<AppendResult> {
  const where = { topic: { name: topic }, partition, redirect: false } as const;
  const accepted = cluster.broker(on).append({ ...where, batch: batchOf(values), producer, later: when });
  accepted.catch(() => undefined);
  return accepted;
}

export function cancel(cluster: SimCluster, { topic, partition, baseOffset, dueMs }: AppendResult): Promise<boolean> {
  const id = laterId(partition, baseOffset!, dueMs!);
  return cluster
    .broker(onlineIn(cluster))
    .run('cancelLater', { topic, id })
    .then(({ cancelled }) => cancelled);
}

export async function valuesIn(cluster: SimCluster, topic = 'orders', partition = 0): Promise<readonly string[]> {
  return (await recordsOf(cluster, topic, partition)).map(({ value }) => Buffer.from(value).toString());
}
