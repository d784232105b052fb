/** The web streams of a producer, `writable` and `acks`, which are created on first use. */

import type { AckMessage, LogError } from '../../protocol/index.ts';
import type { Ack, NewRecord } from '../records/record.ts';
import type { TimeSlicer } from '../waiting/time-slicer.ts';
import { ackOf } from './open-batch.ts';

/** The methods of the producer that the sink uses. */
export interface SinkProducer<V, K> {
  /** Accepts a record; if it cannot be appended, flush() reports that, as for one that a node refuses. */
  accept(record: NewRecord<V, K>): void;
  drained(): Promise<void>;
  flush(): Promise<void>;
}

/** A sink with the back-pressure of the producer. */
export function recordSink<V, K>(producer: SinkProducer<V, K>, slicer: TimeSlicer): WritableStream<NewRecord<V, K>> {
  return new WritableStream<NewRecord<V, K>>({
    async write(record) {
      await slicer.next();
      producer.accept(record);
      await producer.drained();
    },
    close: () => producer.flush(),
  });
}

/** The maximum number of acks that one pull enqueues. */
const ACKS_AT_ONCE = 100;

interface UnreadAcks {
  readonly topic: string;
  readonly ack: AckMessage;
  readonly bytes: number;
  /** How many of the batch's acks the reader has received. */
  read: number;
}

/**
 * The acks as a stream. Unread acks are stored by batch, and its bytes still count as buffered. So a reader that stops
 * also stops the producer, and memory stays limited.
 */
export class AckFeed {
  readonly readable: ReadableStream<Ack>;
  readonly #release: (bytes: number) => void;
  readonly #unread: UnreadAcks[] = [];
  #controller: ReadableStreamDefaultController<Ack> | undefined;
  /** The reader waits for an ack. */
  #isWanted = false;
  #isClosed = false;
  /** The error at the end of the stream, after all acks; undefined: none. */
  #failure: LogError | undefined;

  constructor(release: (bytes: number) => void, slicer: TimeSlicer) {
    this.#release = release;
    this.readable = new ReadableStream<Ack>(
      {
        start: (controller) => {
          this.#controller = controller;
        },
        pull: async () => {
          await slicer.next();
          this.#isWanted = true;
          this.#deliver();
        },
        cancel: () => {
          this.#isClosed = true;
          for (const { bytes } of this.#unread.splice(0)) this.#release(bytes);
        },
      },
      { highWaterMark: 0 },
    );
  }

  push(topic: string, ack: AckMessage, bytes: number): void {
    if (this.#isClosed) {
      this.#release(bytes);
      return;
    }
    this.#unread.push({ topic, ack, bytes, read: 0 });
    this.#deliver();
  }

  /** Unread acks can still be read. @param failure Why some records have no ack. */
  close(failure: LogError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#failure = failure;
    if (this.#unread.length === 0) this.#end();
  }

  #end(): void {
    if (this.#failure === undefined) this.#controller?.close();
    else this.#controller?.error(this.#failure);
  }

  #deliver(): void {
    if (!this.#isWanted) return;
    const [next] = this.#unread;
    if (next === undefined) {
      if (this.#isClosed) this.#end();
      return;
    }
    this.#isWanted = false;
    const end = Math.min(next.ack.recordCount, next.read + ACKS_AT_ONCE);
    for (; next.read < end; next.read++) this.#controller?.enqueue(ackOf(next.topic, next.ack, next.read));
    if (end < next.ack.recordCount) return;
    this.#unread.shift();
    this.#release(next.bytes);
  }
}
