/** Reads every replica to its end through its own broker, for the history checker. */
import { isDeepStrictEqual } from 'node:util';
import type { Broker } from '../../../src/api/index.ts';
import { ArchiveAway } from '../../../src/partition/index.ts';
import { decodeRecords, LogError } from '../../../src/protocol/index.ts';
import type { Recorder, Sighting } from '../../../src/tools/crash-lab/history/index.ts';
import type { SimTopic } from '../clients/client-world.ts';
import { sightingOf } from '../clients/records.ts';
import type { SimCluster } from '../world/cluster.ts';

const READ_BYTES = 64 * 1024;
const RETRY_MS = 1_000;

export async function compareReplicas(
  cluster: SimCluster,
  topics: readonly SimTopic[],
  recorder: Recorder,
  isLost: (node: string) => boolean,
  isDamaged: (node: string) => boolean,
): Promise<void> {
  for (const { name, compaction } of topics) {
    const read = compaction === undefined ? readAll : readSettled;
    for (const { id, broker } of cluster.running()) {
      const description = await broker.api.run('describeTopic', { topic: name });
      if (!description.partitions[0]!.replicas.includes(id) || isLost(id)) continue;
      const replica = await retryBusy(cluster, () => read(broker, name)).catch((error: unknown) => {
        // The other replicas may have trimmed what was damaged here, so it cannot be repaired.
        if (!isDamaged(id)) throw error;
        return undefined;
      });
      if (replica !== undefined) recorder.note({ kind: 'replica', partition: name, node: id, ...replica });
    }
  }
}

/**
 * After the faults have ended, a node may still shed load, or have a queue of downloads from the archive. The history
 * checker's deadline bounds the retries.
 */
async function retryBusy<T>({ scheduler }: SimCluster, read: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await read();
    } catch (error) {
      const isBusy = error instanceof ArchiveAway || (LogError.is(error) && error.code === 'OVERLOADED');
      if (!isBusy) throw error;
      await new Promise<void>((resolve) => scheduler.in(RETRY_MS, 'world', undefined, resolve));
    }
  }
}

interface Contents {
  readonly earliest: number;
  readonly tail: number;
  readonly records: readonly Sighting[];
}

/** Reads until two results are equal, because a compaction pass may remove records during a read. */
async function readSettled(broker: Broker, name: string): Promise<Contents> {
  let before: Contents | undefined;
  for (;;) {
    const now = await readAll(broker, name);
    if (before !== undefined && isDeepStrictEqual(before, now)) return now;
    before = now;
  }
}

async function readAll(broker: Broker, name: string): Promise<Contents> {
  const records: Sighting[] = [];
  let offset: number | undefined;
  for (;;) {
    const start = offset === undefined ? ({ kind: 'earliest' } as const) : ({ kind: 'offset', offset } as const);
    const request = { topic: { name }, partition: 0, start, bytesMax: READ_BYTES, waitMs: 0, level: 'any' } as const;
    const { batches, fromOffset, nextOffset, earliest, tail } = await broker.api.read(request);
    for (const batch of batches) {
      for (const record of decodeRecords(batch)) {
        if (record.offset >= fromOffset) records.push(sightingOf(record));
      }
    }
    const isAtEnd = batches.length === 0 && nextOffset === tail;
    offset = nextOffset;
    if (isAtEnd) return { earliest, tail, records };
  }
}
