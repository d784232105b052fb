/** One partition of `.transactions`, as its leader sees it during one term: the state, the log and the parcels. */
import { expectAppended } from '../../broker/leader-requests.ts';
import { unreadable } from '../../broker/stored-records.ts';
import { type CatalogPartition, encode } from '../../machines/index.ts';
import type { StreamLog } from '../../node/index.ts';
import { COMMAND, type Command, type Outcome, type Part, type TransactionMachine } from './machine/index.ts';

const CACHE_BYTES_MAX = 4 * 1024 * 1024;

export class Home {
  readonly groupId: number;
  readonly partition: number;
  readonly machine: TransactionMachine;
  /** The leadership has ended, so no further step may begin. */
  isEnded = false;
  readonly #log: StreamLog;
  /** The latest parcels, by index. */
  readonly #cache = new Map<number, readonly Uint8Array[]>();
  #cacheBytes = 0;

  constructor(placed: Pick<CatalogPartition, 'groupId' | 'partition'>, machine: TransactionMachine, log: StreamLog) {
    this.groupId = placed.groupId;
    this.partition = placed.partition;
    this.machine = machine;
    this.#log = log;
  }

  async propose(command: Command, batches: readonly Uint8Array[] = []): Promise<Outcome> {
    const bytes = encode(COMMAND, command);
    const proposed = batches.length === 0 ? this.#log.propose(bytes) : this.#log.proposeParcel(bytes, batches);
    const outcome = expectAppended(await proposed).result as Outcome;
    const index = (outcome.part ?? outcome.commit?.parts[0])?.index;
    if (batches.length > 0 && index !== undefined && outcome.isRepeat !== true) {
      this.#cache.set(index, batches);
      for (const { length } of batches) this.#cacheBytes += length;
      while (this.#cacheBytes > CACHE_BYTES_MAX) this.uncache(this.#cache.keys().next().value!);
    }
    return outcome;
  }

  uncache(index: number): void {
    for (const { length } of this.#cache.get(index) ?? []) this.#cacheBytes -= length;
    this.#cache.delete(index);
  }

  /** Returns a copy, because the target writes into it. */
  async read({ index, at }: Part): Promise<Uint8Array> {
    const batches = this.#cache.get(index) ?? (await this.#log.parcelAt(index));
    if ('kind' in batches) throw unreadable(index, batches.kind);
    return new Uint8Array(batches[at]!);
  }
}
