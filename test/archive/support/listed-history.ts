/** The reads of a replica whose records are all in the archive, without a cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Store, StoreError } from '../../../src/base/store.ts';
import { Downloads } from '../../../src/partition/archive/downloads.ts';
import { ObjectList } from '../../../src/partition/archive/object-list.ts';
import { TieredLog } from '../../../src/partition/archive/tiered-log.ts';
import { Reads, type ReadsParts } from '../../../src/partition/reads.ts';
import { CacheBudget, TailCache } from '../../../src/partition/state/tail-cache.ts';
import { createLogger, nodeEnv } from '../../../src/server/index.ts';
import { nameOf, writeObject } from '../../../storage/archive/index.ts';
import { type Log, type LogEntry, StorageError } from '../../../storage/index.ts';
import { batchOf, entriesAfter, follow } from '../../partition/support/entries.ts';
import { MemoryObjects } from '../../support/memory-store.ts';

export const MiB: number = 1024 * 1024;
export const LATENCY_MS = 50;
const OWNER = { groupId: 1, topicId: 1 };

export interface Shape {
  readonly objects: number;
  /** Each entry has one record. Its append time is ten times its offset, and its term the number of its object. */
  readonly entriesPerObject: number;
  readonly valueBytes: number;
}

export interface ReplicaOptions {
  readonly cacheBytes?: number;
  readonly requestsMax?: number;
  /** How many objects the replica has applied the rows of. Default: all. */
  readonly listed?: number;
  readonly isArchived?: boolean;
  readonly hasStore?: boolean;
}

export interface ListedReplica {
  readonly downloads: Downloads;
  readonly state: { logStart: number; archive: ObjectList };
  readonly log: Log;
  readonly reads: Reads;
}

export class ListedHistory {
  readonly store: MemoryObjects = new MemoryObjects();
  readonly warnings: string[] = [];
  /** The list after each number of objects. */
  readonly lists: ObjectList[] = [ObjectList.EMPTY];
  tail = 0;
  gets = 0;
  isAway = false;
  onGet: () => void = () => undefined;

  static async of({ objects, entriesPerObject, valueBytes }: Shape): Promise<ListedHistory> {
    const made = new ListedHistory();
    const payload = batchOf(['x'.repeat(valueBytes)]);
    let last: LogEntry | undefined;
    for (let term = 1; term <= objects; term++) {
      const key = { firstOffset: made.tail, generation: 0, id: String(term).padStart(16, '0') };
      const rows = Array.from({ length: entriesPerObject }, () => ({ payload, term, appendTimeMs: 10 * made.tail++ }));
      const entries = entriesAfter(follow(last), ...rows);
      last = entries.at(-1);
      const place = { ...key, nextOffset: made.tail };
      const writer = await made.store.through().create(nameOf(OWNER, place));
      const object = await writeObject(writer, place, { topic: 't', partition: 0 }, eachOf(entries));
      await writer.commit();
      made.lists.push(made.lists.at(-1)!.with({ ...object, listedAt: term }, 0));
    }
    return made;
  }

  replica({
    cacheBytes = 64 * MiB,
    requestsMax = 32,
    listed,
    isArchived = true,
    hasStore = true,
  }: ReplicaOptions = {}): ListedReplica {
    const env = nodeEnv(
      createLogger({ level: 'warn', isPretty: false, stream: { write: (l) => this.warnings.push(l) } }),
    );
    const downloads = new Downloads(env, () => this.#slowStore(), { cacheBytes, requestsMax });
    const { tail } = this;
    const trimmed = (): Promise<never> => Promise.reject(new StorageError('TRIMMED', 'below the first entry'));
    const log = {
      firstOffset: tail,
      firstIndex: tail + 1,
      termAt: () => this.lists.length - 1,
      offsetOfTime: async () => tail,
      readFrom: trimmed,
      indexOfOffset: trimmed,
    } as unknown as Log;
    const archive = this.lists.at(listed ?? -1)!;
    const state = { logStart: 0, archive, highWatermark: tail, appliedIndex: tail, compactedByAll: 0 };
    const parts = { log, state, owner: OWNER, isArchived: () => isArchived };
    const history = new TieredLog({ ...parts, downloads: hasStore ? downloads : undefined });
    const cache = new TailCache(new CacheBudget(0));
    const repair: ReadsParts['repair'] = async () => false;
    return { downloads, state, log, reads: new Reads({ log, history, state, cache, timers: env.timers, repair }) };
  }

  #slowStore(): Store {
    return this.store.through(async (_, effect) => {
      this.gets += 1;
      this.onGet();
      await sleep(LATENCY_MS);
      if (this.isAway) throw new StoreError('unavailable', 'memory/ is away');
      return effect();
    });
  }
}

async function* eachOf<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}
