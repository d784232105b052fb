/** A simulated cluster with the topic `t`, whose disks can be slowed down. */
import { endLater } from './endings.ts';
import { batchOf, SimCluster } from './sim-cluster.ts';
import { SlowDisk } from './slow-disk.ts';

export const IDS: string[] = ['n1', 'n2', 'n3'];
export const NEVER: number = Number.POSITIVE_INFINITY;

export interface Slow {
  readonly cluster: SimCluster;
  /** How long flushes of a node take, from now on. With NEVER, its reads hang too. */
  readonly flushMs: Map<string, number>;
}

interface Shape {
  readonly ids?: readonly string[];
  readonly seed?: number;
  readonly partitions?: number;
  readonly quiesceTicks?: number;
}

export function unstartedCluster(shape: Shape = {}): Slow {
  const { ids = IDS, seed = 1, quiesceTicks = 0 } = shape;
  const space = { warnBelowBytes: 2_000, warnBelowPercent: 50, rejectBelowBytes: 1_000, rejectBelowPercent: 20 };
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks };
  // A server with its default thread pool allows as many flushes at once.
  const cluster = new SimCluster(ids, { space, timing }, { seed, flushesInFlightMax: 8 });
  endLater(cluster);
  const flushMs = new Map<string, number>();
  for (const id of ids) {
    const takes = (): Promise<void> =>
      new Promise((resolve) => {
        const ms = flushMs.get(id) ?? 0;
        if (ms === 0) resolve();
        else if (ms !== NEVER) cluster.time.add(ms, undefined, resolve);
      });
    const pace = { flushTakes: takes, isTorn: () => false, isReadHanging: () => flushMs.get(id) === NEVER };
    cluster.node(id).disk = new SlowDisk(cluster.node(id).disk, pace);
  }
  return { cluster, flushMs };
}

export async function slowCluster(shape: Shape = {}): Promise<Slow> {
  const { cluster, flushMs } = unstartedCluster(shape);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: shape.partitions ?? 1, replicas: cluster.nodes.size });
  await cluster.time.advance(200);
  return { cluster, flushMs };
}

export function append(cluster: SimCluster, on: string, value: string): Promise<unknown> {
  const request = { topic: { name: 't' }, partition: 0, producer: undefined };
  return cluster.broker(on).append({ ...request, batch: batchOf([value]), redirect: false });
}
