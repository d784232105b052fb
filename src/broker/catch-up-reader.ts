/**
 * The reader of a subscription that begins on a lagging replica. It polls with bounded reads, which report the leader's
 * tail and get from the leader what the replica lacks. When the replica has caught up, a LocalReader takes over.
 */
import { onLogError } from '../base/background.ts';
import type { Reader, ReadResult, ReadStamp, Reserve, TakeShared } from './api.ts';
import type { RemoteReader } from './readers.ts';

export interface LaggingReplica {
  isStranded(): boolean;
  /** Returns a reader that continues after `polling`, or undefined while the replica lags. */
  takeOver(polling: Reader): Promise<Reader | undefined>;
}

export class CatchUpReader implements Reader {
  readonly #polling: RemoteReader;
  readonly #replica: LaggingReplica;
  #reader: Reader;
  #isClosed = false;

  constructor(polling: RemoteReader, replica: LaggingReplica) {
    this.#polling = polling;
    this.#replica = replica;
    this.#reader = polling;
  }

  get topicId(): number {
    return this.#reader.topicId;
  }

  get position(): number {
    return this.#reader.position;
  }

  get earliest(): number {
    return this.#reader.earliest;
  }

  get tail(): number {
    return this.#reader.tail;
  }

  get restsAt(): number | undefined {
    return this.#reader.restsAt;
  }

  get isStranded(): boolean {
    return this.#reader === this.#polling ? this.#replica.isStranded() : this.#reader.isStranded;
  }

  stamp(): ReadStamp {
    return this.#reader.stamp();
  }

  async next(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult> {
    while (this.#reader === this.#polling) {
      const local = await this.#replica.takeOver(this.#polling);
      if (local !== undefined && !this.#isClosed) this.#reader = local;
      else {
        const result = await this.#polling.poll(bytesMax, onWaiting, reserve).catch(unlessTimeout);
        if (result !== undefined) return result;
      }
    }
    return await this.#reader.next(bytesMax, onWaiting, reserve);
  }

  follow(take: TakeShared): Promise<void> | undefined {
    return this.#reader.follow(take);
  }

  close(): void {
    this.#isClosed = true;
    this.#reader.close();
  }
}

/** On a slow link, the leader's answer waits behind the entries for the replica. The reader then asks again. */
const unlessTimeout = onLogError((error) => {
  if (error.code !== 'TIMEOUT') throw error;
  return undefined;
});
