/**
 * Appends existing record batches to one partition, byte for byte and in order, for tools that move records without
 * decoding them. It has a producer id, so that retries do not duplicate a batch.
 */
import { baseOffsetOf } from '../../protocol/copied-batch.ts';
import { type AckMessage, LogError, PRODUCER_WINDOW_BATCHES } from '../../protocol/index.ts';
import { closedError } from '../connection/operation.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import { Changes } from '../waiting/changes.ts';
import { PartitionSender, type SenderIdentity } from './partition-sender.ts';
import type { OpenProducer, ProducerHost } from './topic-producer.ts';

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

/** @internal */
interface AppenderHost extends ProducerHost {
  checkOpen(): void;
}

/** Appends encoded record batches to one partition. */
export class BatchAppender {
  readonly #host: AppenderHost;
  readonly #sender: PartitionSender;
  readonly #mirrorEpoch: number | undefined;
  readonly #changes = new Changes();
  /** drain() only waits for the calls of append(), because each reports its own failure. */
  readonly #producer: OpenProducer = {
    flush: () => this.#changes.until(() => this.#calls === 0),
    close: () => this.#producer.flush(),
    abort: (cause) => {
      this.#sender.close(closedError('producer', cause));
      this.#host.onProducerClosed(this.#producer);
    },
  };
  #calls = 0;

  /** @internal Declaring it would add the types of the whole connection layer to the client package. */
  constructor(host: AppenderHost, ref: PartitionRef, identity: SenderIdentity, mirrorEpoch: number | undefined) {
    this.#host = host;
    this.#mirrorEpoch = mirrorEpoch;
    // In any other topic, only the leader knows the offset of a resent batch, and only within its window.
    const inFlightMax = mirrorEpoch === undefined ? PRODUCER_WINDOW_BATCHES : IN_FLIGHT_MAX;
    this.#sender = new PartitionSender(host, ref, identity, inFlightMax, () => {});
    host.onProducerOpened(this.#producer);
  }

  /** The number of unacknowledged batches. The caller must limit it. */
  get pendingCount(): number {
    return this.#sender.pendingCount;
  }

  /**
   * Appends one batch, and resolves with its first offset. Batches are appended in call order, and a failed one leaves
   * no gap.
   * @param bytes A record batch, or for a copy a bundle of them. It must not change before the promise settles.
   * @param appendTimes For a copy: when its source appended each of these batches, or 0 for a gap.
   */
  async append(bytes: Uint8Array, recordCount: number, appendTimes?: readonly number[]): Promise<number> {
    this.#host.checkOpen();
    this.#calls++;
    try {
      return await this.#submit(bytes, recordCount, appendTimes);
    } finally {
      this.#calls--;
      this.#changes.notify();
    }
  }

  #submit(bytes: Uint8Array, recordCount: number, appendTimes: readonly number[] | undefined): Promise<number> {
    return new Promise((resolve, reject) => {
      const mirrorEpoch = this.#mirrorEpoch;
      const onAck = ({ baseOffset }: AckMessage): void => {
        // The leader remembers fewer offsets than batches can be resent. A copy is appended only at its own offset.
        const offset = baseOffset ?? (mirrorEpoch === undefined ? undefined : baseOffsetOf(bytes));
        if (offset !== undefined) resolve(offset);
        else reject(new LogError('INTERNAL', 'The batch was appended, but its offset is not known any more.'));
      };
      this.#sender.submit({ bytes, recordCount, isAnywhere: true, mirrorEpoch, appendTimes, onAck, onFailure: reject });
    });
  }

  /** Closes the appender. */
  close(): void {
    this.#producer.abort();
  }
}
