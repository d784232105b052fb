/** Appends single records through a given node, and counts the records that a node serves. */
import type { AppendResult } from '../../../src/api/index.ts';
import { batchOf, type SimCluster } from './sim-cluster.ts';

export function append(
  cluster: SimCluster,
  on: string,
  value: string,
  topic = 't',
  partition = 0,
): Promise<AppendResult> {
  const request = { topic: { name: topic }, partition, producer: undefined };
  return cluster.wait(cluster.broker(on).append({ ...request, batch: batchOf([value]), redirect: false }));
}

/** Reads from offset `from` to the tail, one entry at a time. @returns the final offset. */
export async function readToTail(cluster: SimCluster, on: string, from = 0): Promise<number> {
  let offset = from;
  for (;;) {
    const start = { kind: 'offset', offset } as const;
    const request = { topic: { name: 't' }, partition: 0, start, bytesMax: 1, waitMs: 0, level: 'any' } as const;
    const { nextOffset } = await cluster.wait(cluster.broker(on).read(request));
    if (nextOffset === offset) return offset;
    offset = nextOffset;
  }
}
