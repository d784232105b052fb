/**
 * Appends existing record batches to one partition, byte for byte and in order, for tools that move records without
 * decoding them. It has a producer id, so that retries do not duplicate a batch.
 */
import { type AckMessage, LogError, PRODUCER_WINDOW_BATCHES, readBatchHeader } from '../../protocol/index.ts';
import { closedError } from '../connection/operation.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import { PartitionSender, type SenderHost, type SenderIdentity } from './partition-sender.ts';

/** Batches in flight to a copy: enough that the leader always has the next ones before it ends a flush. */
const IN_FLIGHT_MAX = 32;

export interface BatchAppenderOptions {
  /**
   * The epoch of the mirror, if the topic is its copy. A batch is then appended at its own base offset, or fails with
   * OUT_OF_RANGE.
   */
  readonly mirrorEpoch?: number | undefined;
  /** The id that the topic must have. */
  readonly topicId?: number | undefined;
  /** Appends as a named producer, which fences its lower epochs. See ProducerOptions. */
  readonly producer?: { readonly id: string; readonly epoch: number } | undefined;
}

/** Appends encoded record batches to one partition. */
export class BatchAppender {
  readonly #sender: PartitionSender;
  readonly #mirrorEpoch: number | undefined;

  /** @internal Declaring it would add the types of the whole connection layer to the client package. */
  constructor(host: SenderHost, ref: PartitionRef, identity: SenderIdentity, mirrorEpoch: number | undefined) {
    this.#mirrorEpoch = mirrorEpoch;
    // In any other topic, only the leader knows the offset of a resent batch, and only within its window.
    const inFlightMax = mirrorEpoch === undefined ? PRODUCER_WINDOW_BATCHES : IN_FLIGHT_MAX;
    this.#sender = new PartitionSender(host, ref, identity, inFlightMax, () => {});
  }

  /** The number of unacknowledged batches. The caller must limit it. */
  get pendingCount(): number {
    return this.#sender.pendingCount;
  }

  /**
   * Appends one batch, and resolves with its first offset. Batches are appended in call order, and a failed one leaves
   * no gap.
   * @param bytes One record batch, which must not change before the promise settles.
   */
  append(bytes: Uint8Array, recordCount: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const mirrorEpoch = this.#mirrorEpoch;
      const onAck = ({ baseOffset }: AckMessage): void => {
        // The leader remembers fewer offsets than batches can be resent. A copy is appended only at its own offset.
        const offset = baseOffset ?? (mirrorEpoch === undefined ? undefined : readBatchHeader(bytes).baseOffset);
        if (offset !== undefined) resolve(offset);
        else reject(new LogError('INTERNAL', 'The batch was appended, but its offset is not known any more.'));
      };
      this.#sender.submit({ bytes, recordCount, isAnywhere: true, mirrorEpoch, onAck, onFailure: reject });
    });
  }

  /** Closes the appender. */
  close(): void {
    this.#sender.close(closedError('producer'));
  }
}
