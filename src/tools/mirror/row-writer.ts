/**
 * Appends the rows of a mirror so that a late or repeated request never replaces a newer row.
 *
 * All mirrors of a source append as one named producer, one batch at a time. The leader drops a batch that it already
 * has, and refuses those of an earlier epoch. A mirror begins a new epoch before its first write and after every failed
 * one, so each earlier write is by then either in the log or refused forever.
 *
 * The token of the lock cannot be the epoch, because it may exceed 32 bits. Instead, the first row of each epoch is a
 * claim that names the epoch and the token:
 *
 *   - A mirror claims the epoch after the last one that it knows to be taken, unless that claim has a later token.
 *   - If two mirrors claim the same epoch, the leader takes the second claim for a repetition of the first. So each one
 *     reads the claim back, and the loser starts over.
 */

import { crc32c } from '../../../storage/index.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import type { BatchAppender, Client } from '../../client/index.ts';
import { encodeRecordBatch, LogError } from '../../protocol/index.ts';
import { isRefusal } from '../copy/refusal.ts';
import type { MirrorEnv } from './timing.ts';

export interface RowRecord {
  readonly isNull?: boolean;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A mirror that has the lock of its source. */
export interface LockHolder {
  readonly env: MirrorEnv;
  readonly sourceId: string;
  readonly targetId: string;
  readonly token: number;
  /** Aborts when the mirror is stopped or has lost the lock. */
  readonly signal: AbortSignal;
}

export interface RowWriterParts extends LockHolder {
  readonly client: Client;
  readonly topic: string;
  readonly claimKey: Uint8Array;
  /** Creates the topic if it is missing, and reads the value of the last claim. */
  readClaim(): Promise<Buffer | undefined>;
}

interface Claim {
  readonly token: number;
  readonly epoch: number;
}

export class RowWriter {
  readonly #parts: RowWriterParts;
  readonly #queue = new SerialQueue();
  /** The appender of the current epoch, or of the one that is being claimed. */
  #appender: BatchAppender | undefined;
  #isClaimed = false;
  /** The highest epoch that the leader is known to have seen. */
  #takenEpoch = 0;

  constructor(parts: RowWriterParts) {
    this.#parts = parts;
    parts.signal.addEventListener('abort', () => this.#appender?.close(), { once: true });
  }

  /** Resolves once no write that has failed, and none of an earlier mirror, can still take effect. */
  fence(): Promise<void> {
    return this.#queue.run(() => this.#claim());
  }

  /** @returns the offset of the last record. @throws LogError PRODUCER_FENCED if a later mirror has written. */
  append(records: readonly RowRecord[]): Promise<number> {
    return this.#queue.run(async () => {
      await this.#claim();
      return await this.#append(records);
    });
  }

  /** Makes the next write claim a new epoch. */
  endEpoch(): void {
    this.#isClaimed = false;
  }

  async #claim(): Promise<void> {
    const { client, topic, sourceId, token, claimKey } = this.#parts;
    if (this.#isClaimed) return;
    for (let last = await this.#lastClaim(); !this.#isClaimed;) {
      if (last.token > token) throw new LogError('PRODUCER_FENCED', 'Another mirror stores the state now.');
      const epoch = Math.max(last.epoch, this.#takenEpoch) + 1;
      this.#appender?.close();
      this.#appender = await client.topic(topic).batchAppender(0, { producer: { id: `mirror ${sourceId}`, epoch } });
      try {
        await this.#append([{ key: claimKey, value: Buffer.from(JSON.stringify({ token, epoch } satisfies Claim)) }]);
      } catch (error) {
        // A trim may have removed the claim of an epoch that is in use. INTERNAL reports a duplicate without an offset.
        if (isRefusal(error, 'PRODUCER_FENCED', 'INTERNAL')) this.#takenEpoch = error.details.epoch ?? epoch;
        if (!isRefusal(error, 'PRODUCER_FENCED')) throw error;
      }
      this.#takenEpoch = Math.max(this.#takenEpoch, epoch);
      last = await this.#lastClaim();
      this.#isClaimed = last.token === token && last.epoch === epoch && epoch === this.#takenEpoch;
    }
  }

  async #lastClaim(): Promise<Claim> {
    const value = await this.#parts.readClaim();
    return value === undefined ? { token: 0, epoch: 0 } : (JSON.parse(value.toString()) as Claim);
  }

  async #append(records: readonly RowRecord[]): Promise<number> {
    const { env, signal } = this.#parts;
    const appender = this.#appender!;
    if (signal.aborted) appender.close();
    try {
      const batch = encodeRecordBatch(records, { nowMs: env.clock.nowMs(), crc32c });
      return (await appender.append(batch, records.length)) + records.length - 1;
    } catch (error) {
      this.endEpoch();
      throw error;
    }
  }
}
