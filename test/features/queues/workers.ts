/** Workers of a queue, as requests to the broker of a simulated node. */
import { decodeRecords, type JobSettlement, type TakenRange } from '../../../src/protocol/index.ts';
import { append, started, THREE } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

export const A: string = 'a'.repeat(32);
export const B: string = 'b'.repeat(32);

export async function withQueue(records: number, settings = {}, options = {}): Promise<SimCluster> {
  const cluster = await started(THREE, options);
  await cluster.createTopic('mails');
  const values = Array.from({ length: records }, (_, at) => `m${at}`);
  if (records > 0) await cluster.wait(append(cluster, 'mails', values));
  await cluster.wait(
    cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'send', holdMs: 2_000, ...settings }),
  );
  return cluster;
}

export async function leaderOf(cluster: SimCluster): Promise<string> {
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
  return partitions[0]!.leader!;
}

export interface Taken {
  readonly taken: readonly TakenRange[];
  readonly notHeld: readonly object[];
  readonly values: readonly string[];
}

export async function take(
  cluster: SimCluster,
  worker: string,
  options: {
    on?: string;
    held?: readonly TakenRange[];
    settle?: readonly JobSettlement[];
    max?: number;
    waitMs?: number;
    isLeaving?: boolean;
    ahead?: number;
    workerName?: string;
    partition?: number;
    sequence?: number;
  } = {},
): Promise<Taken> {
  const {
    on = 'n1',
    held = [],
    settle = [],
    max = 10,
    waitMs = 0,
    isLeaving = false,
    ahead,
    workerName,
    partition = 0,
    sequence,
  } = options;
  const request = {
    topic: { name: 'mails' },
    partition,
    queue: 'send',
    worker,
    held,
    settle,
    recordsMax: max,
    bytesMax: 1_000_000,
    waitMs,
    isLeaving,
    ahead,
    workerName,
    sequence,
  };
  const { batches, taken, notHeld } = await cluster.broker(on).take(request);
  const values = batches.flatMap((batch) => decodeRecords(batch)).map(({ value }) => Buffer.from(value).toString());
  return { taken, notHeld, values };
}

export const acked = (taken: readonly TakenRange[]): JobSettlement[] =>
  taken.map((range) => ({ ...range, how: 'ack' }));
