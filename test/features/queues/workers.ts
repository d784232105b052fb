/** Workers of a queue, as requests to the broker of a simulated node. */
import { TICK_MS } from '../../../src/broker/nodes/running-time.ts';
import { decodeRecords, type JobSettlement, type TakenRange } from '../../../src/protocol/index.ts';
import { append, started, THREE } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

export const A: string = 'a'.repeat(32);
export const B: string = 'b'.repeat(32);

export async function withQueue(
  records: number,
  settings = {},
  options = {},
  nodes: readonly string[] = THREE,
): Promise<SimCluster> {
  const cluster = await started(nodes, options);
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

export async function changeLeader(cluster: SimCluster): Promise<void> {
  const leader = await leaderOf(cluster);
  const to = THREE.find((id) => id !== leader)!;
  await cluster.wait(cluster.broker('n1').run('transferLeader', { topic: 'mails', partition: 0, to }));
}

/** Keeps the entries of the partition's leader from being committed for a tick, which is too short for an election. */
export async function withSlowCommit<T>(cluster: SimCluster, request: (on: string) => Promise<T>): Promise<T> {
  const leader = await leaderOf(cluster);
  const links = THREE.filter((id) => id !== leader).map((id) => `${id}>${leader}`);
  for (const link of links) cluster.cut.add(link);
  const answer = request(leader);
  await cluster.time.advance(TICK_MS + 50);
  for (const link of links) cluster.cut.delete(link);
  return await cluster.wait(answer);
}

export interface Taken {
  readonly taken: readonly TakenRange[];
  readonly notHeld: readonly object[];
  readonly values: readonly string[];
  readonly needsHandler?: boolean | undefined;
}

export async function take(
  cluster: SimCluster,
  worker: string,
  options: {
    on?: string;
    queue?: string;
    held?: readonly TakenRange[];
    settle?: readonly JobSettlement[];
    max?: number;
    bytesMax?: number;
    waitMs?: number;
    isLeaving?: boolean;
    ahead?: number;
    workerName?: string;
    partition?: number;
    sequence?: number;
    mayResend?: boolean;
    mayDefer?: boolean;
  } = {},
): Promise<Taken> {
  const {
    on = 'n1',
    queue = 'send',
    held = [],
    settle = [],
    max = 10,
    bytesMax = 1_000_000,
    waitMs = 0,
    isLeaving = false,
    ahead,
    workerName,
    partition = 0,
    sequence,
    mayResend = true,
  } = options;
  const request = {
    topic: { name: 'mails' },
    partition,
    queue,
    worker,
    held,
    settle,
    recordsMax: max,
    bytesMax,
    waitMs,
    isLeaving,
    ahead,
    workerName,
    sequence,
    mayResend,
    mayDefer: options.mayDefer,
  };
  const { batches, taken, notHeld, needsHandler } = await cluster.broker(on).take(request);
  const values = batches.flatMap((batch) => decodeRecords(batch)).map(({ value }) => Buffer.from(value).toString());
  return { taken, notHeld, values, needsHandler };
}

export const acked = (taken: readonly TakenRange[]): JobSettlement[] =>
  taken.map((range) => ({ ...range, how: 'ack' }));
