/**
 * Passes records to the producer and reports a failure when it happens, not at the end of the input, which
 * `tail -f | logdrive produce` never reaches. The producer reports failures of enqueue() only in flush(); send()
 * reports the failure of its own record but costs a promise. So the first record of each chunk of input uses send(),
 * all others use enqueue().
 *
 * In the first chunk every record uses send(), and the second chunk waits for an acknowledgement: only then does the
 * producer know the limits of the cluster, so that enqueue() can reject a record that is too large.
 *
 * In a topic with streams every record uses send(), because a record for a closed stream fails on its own.
 */
import { LogError, type Producer } from '../../../src/client/index.ts';
import type { LineRecord, RecordSink } from './line-records.ts';

export interface FailFastProducerEvents {
  /** The cluster rejected the record because of its size. */
  onRejected(record: LineRecord, lineNumber: number, error: LogError): void;
  /** The producer has failed; the input should end. Called once. */
  onFailure(error: unknown): void;
}

export class FailFastProducer implements RecordSink {
  /** Offset of the first appended record; undefined until it is acknowledged. */
  firstOffset: number | undefined;
  /** The first error that is not about a single record. */
  failure: unknown;
  readonly #producer: Producer<Uint8Array>;
  readonly #events: FailFastProducerEvents;
  readonly #hasStreams: boolean;
  #hasAck = false;
  /** Resolves when the first record of this chunk is acknowledged or has failed; undefined before the first record. */
  #firstResult: Promise<void> | undefined;

  constructor(producer: Producer<Uint8Array>, hasStreams: boolean, events: FailFastProducerEvents) {
    this.#producer = producer;
    this.#hasStreams = hasStreams;
    this.#events = events;
  }

  enqueue(record: LineRecord, lineNumber: number): boolean {
    if (!this.#hasStreams && this.#hasAck && this.#firstResult !== undefined) return this.#producer.enqueue(record);
    const result = this.#producer.send(record).then(
      (ack) => {
        if (!this.#hasAck) this.firstOffset = ack.offset;
        this.#hasAck = true;
      },
      (error: unknown) => this.#onError(record, lineNumber, error),
    );
    this.#firstResult ??= result;
    // False makes the caller wait for drained() at the end of this chunk.
    return false;
  }

  async drained(): Promise<void> {
    if (!this.#hasAck) await this.#firstResult;
    this.#firstResult = undefined;
    await this.#producer.drained();
  }

  /** Resolves when all records are acknowledged. @throws the first failure. */
  async flush(): Promise<void> {
    await this.#producer.flush();
    if (this.failure !== undefined) throw this.failure;
  }

  #onError(record: LineRecord, lineNumber: number, error: unknown): void {
    if (LogError.is(error) && error.code === 'TOO_LARGE') {
      this.#events.onRejected(record, lineNumber, error);
    } else if (this.failure === undefined) {
      this.failure = error;
      this.#events.onFailure(error);
    }
  }
}
