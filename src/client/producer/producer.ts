/** The interface of a producer, implemented by topic-producer.ts. */
import type { Ack, NewRecord } from '../records/record.ts';

export interface AppendOptions {
  /** Aborting it stops waiting. A record that was already sent may still be appended. */
  readonly signal?: AbortSignal | undefined;
}

/** An idempotent producer, which batches records and keeps their order in each partition. */
export interface Producer<V, K = Uint8Array> extends AsyncDisposable {
  /**
   * Sends a record, and resolves when a majority has flushed it.
   * @throws a LogError whose `outcome` says whether the record may have been appended.
   */
  send(record: NewRecord<V, K>, options?: AppendOptions): Promise<Ack>;
  /**
   * Buffers a record without creating a promise; flush() reports failures.
   * @returns false above `maxBufferedBytes`; wait for drained() then.
   * @throws LogError OVERLOADED at twice that size, INVALID, TOO_LARGE, CLOSED, or the failure that stopped the
   * producer.
   */
  enqueue(record: NewRecord<V, K>): boolean;
  /** Resolves when fewer than `maxBufferedBytes` are buffered. */
  drained(): Promise<void>;
  /**
   * Sends open batches, and resolves when all records accepted before are acknowledged. @throws the first failure since
   * the last flush().
   */
  flush(): Promise<void>;
  /**
   * Continues after an unknown outcome, in the next epoch. A producer with an `id` needs it after any failure. After
   * TOPIC_NOT_FOUND, a producer without `id` continues in the topic that has the name now. Otherwise it does nothing.
   * @throws the failure, if a producer with an `id` was fenced or has `replay`.
   */
  resume(): void;
  /** Records written to it are enqueued, with back-pressure. Closing it flushes. */
  readonly writable: WritableStream<NewRecord<V, K>>;
  /** The acks of all records, in order per partition. Once it is used, unread acks count toward the buffer. */
  readonly acks: ReadableStream<Ack>;
  /** The size that counts toward `maxBufferedBytes`. */
  readonly bufferedBytes: number;
  /** The number of unacknowledged batches in all partitions. */
  readonly inFlight: number;
  readonly lastAck: Ack | undefined;
  /** Stops accepting records, flushes, and closes the producer. @throws the same errors as flush(). */
  close(): Promise<void>;
}
