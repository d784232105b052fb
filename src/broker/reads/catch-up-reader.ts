/**
 * The reader of a subscription that begins on a lagging replica. It polls with bounded reads, which report the leader's
 * tail. When the replica has caught up, a LocalReader takes over.
 *
 * Records from the leader share a link with the replica's entries. So only a few readers of a node poll beyond their
 * replica's tail at a time, and the others wait for the replica.
 */
import { onLogError } from '../../base/background.ts';
import type { Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { Reader, ReadResult, ReadStamp, Reserve, TakeShared } from '../api.ts';
import type { RemoteReader } from './readers.ts';

export const REMOTE_POLLS_MAX = 8;
/** The pause of a reader that may not poll. */
const PAUSE_MS = 500;

/** What the readers of one node share. */
export interface CatchUpReaders {
  readonly timers: Timers;
  remotePolls: number;
  /** The readers that are opening, or have not been taken over yet. */
  polling: number;
}

export interface LaggingReplica {
  /** Whether the replica is far behind, and has not reached this offset. */
  isFarBelow(offset: number): boolean;
  isStranded(): boolean;
  /** Returns a reader that continues after `polling`, or undefined while the replica lags. */
  takeOver(polling: Reader, hasMoved: boolean): Promise<Reader | undefined>;
}

export class CatchUpReader implements Reader {
  readonly #polling: RemoteReader;
  readonly #replica: LaggingReplica;
  readonly #shared: CatchUpReaders;
  readonly #startOffset: number;
  #reader: Reader;
  #isClosed = false;

  static async open(
    begin: () => Promise<RemoteReader>,
    replica: LaggingReplica,
    shared: CatchUpReaders,
  ): Promise<Reader> {
    shared.polling += 1;
    try {
      return new CatchUpReader(await begin(), replica, shared);
    } catch (error) {
      shared.polling -= 1;
      throw error;
    }
  }

  private constructor(polling: RemoteReader, replica: LaggingReplica, shared: CatchUpReaders) {
    this.#startOffset = polling.position;
    this.#shared = shared;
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

  get leaderTail(): number | undefined {
    return this.#reader.leaderTail;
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
      const local = await this.#replica.takeOver(this.#polling, this.position > this.#startOffset);
      if (local !== undefined && !this.#isClosed) {
        this.#reader = local;
        this.#shared.polling -= 1;
      } else {
        const result = await this.#poll(bytesMax, onWaiting, reserve).catch(unlessTimeout);
        if (result !== undefined) return result;
      }
    }
    return await this.#reader.next(bytesMax, onWaiting, reserve);
  }

  async #poll(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult | undefined> {
    const poll = (): Promise<ReadResult | undefined> => this.#polling.poll(bytesMax, onWaiting, reserve);
    if (this.#isClosed || !this.#replica.isFarBelow(this.position)) return await poll();
    if (this.#shared.remotePolls >= REMOTE_POLLS_MAX) {
      onWaiting?.();
      await sleep(this.#shared.timers, PAUSE_MS);
      return undefined;
    }
    this.#shared.remotePolls += 1;
    try {
      return await poll();
    } finally {
      this.#shared.remotePolls -= 1;
    }
  }

  follow(take: TakeShared): Promise<void> | undefined {
    return this.#reader.follow(take);
  }

  close(): void {
    if (!this.#isClosed && this.#reader === this.#polling) this.#shared.polling -= 1;
    this.#isClosed = true;
    this.#reader.close();
  }
}

/** On a slow link, the leader's answer waits behind the entries for the replica. The reader then asks again. */
const unlessTimeout = onLogError((error) => {
  if (error.code !== 'TIMEOUT') throw error;
  return undefined;
});
