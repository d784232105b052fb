/**
 * Writes many small values to a stream: values written within a short time are appended together, one append at a time.
 * No reader has to be connected: readers resume from their positions.
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';
import type { Failures } from '../callbacks/failures.ts';
import { closedError } from '../connection/operation.ts';
import { checkOptions, integer } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import type { OpenProducer, ProducerHost } from '../producer/topic-producer.ts';

export interface WriterOptions {
  /** How long values are collected before they are appended. Default: 20. */
  readonly lingerMs?: number;
}

export interface StreamWriter<V> {
  /** Buffers a value. @throws LogError TOO_LARGE, CLOSED, or the error of an earlier append, whose values are lost. */
  write(value: V): void;
  /** Resolves when all written values are durable. */
  flush(): Promise<void>;
  /** Appends the remaining values, and closes the stream. */
  close(): Promise<void>;
}

const LINGER_MS = 20;
const LINGER_MS_MAX = 60_000;
/** The maximum number of values in one append. */
const VALUES_MAX = 1_000;
/** The maximum number of buffered values. Beyond it, the writer is too fast for the cluster. */
const WAITING_MAX = 100_000;

/** A stream, as its writer uses it. `R` is the type of an encoded record. */
export interface WrittenStream<V, R> {
  /** Names the stream in a warning. */
  readonly label: string;
  /** The record that closes the stream. */
  readonly end: R;
  /** @throws LogError TOO_LARGE */
  encode(value: V): R;
  /** Appends as many of the first records as fit into one batch. @returns their number. */
  appendFirst(records: readonly R[]): Promise<number>;
}

export interface WriterHost extends Pick<ProducerHost, 'platform' | 'onProducerOpened' | 'onProducerClosed'> {
  readonly failures: Failures;
  checkOpen(): void;
  /** Whether drain() was called, even if it still waits for handlers. */
  hasDrainBegun(): boolean;
}

export class WriterOfStream<V, R> implements StreamWriter<V> {
  readonly #host: WriterHost;
  readonly #stream: WrittenStream<V, R>;
  readonly #lingerMs: number;
  /**
   * The client knows the writer while it holds values, and after a failure during drain() that no call has received. So
   * drain() stores the values or fails, and a writer that is dropped without close() can be collected as garbage.
   */
  readonly #producer: OpenProducer = {
    flush: () => this.flush(),
    // A shutdown leaves the stream open.
    close: () => this.flush(),
    abort: (cause) => {
      this.#failure ??= closedError('client', cause);
      if (this.#timer !== undefined) this.#sendUnawaited();
    },
  };
  #waiting: R[] = [];
  #timer: TimerHandle | undefined;
  #isClosing = false;
  #failure: LogError | undefined;
  /** Settles when the append in flight and those queued after it have ended. */
  #last: Promise<void> = Promise.resolve();
  /** Calls of flush() that are in progress or have failed. */
  #flushes = 0;

  constructor(host: WriterHost, stream: WrittenStream<V, R>, options: WriterOptions) {
    checkOptions('writer()', options, { lingerMs: true });
    this.#lingerMs = integer('lingerMs', options.lingerMs ?? LINGER_MS, 0, LINGER_MS_MAX);
    this.#host = host;
    this.#stream = stream;
  }

  write(value: V): void {
    if (this.#failure !== undefined) {
      this.#host.onProducerClosed(this.#producer);
      throw this.#failure;
    }
    if (this.#isClosing) throw new LogError('CLOSED', 'This writer was closed.', { outcome: 'none' });
    this.#host.checkOpen();
    if (this.#waiting.length >= WAITING_MAX) {
      throw new LogError('OVERLOADED', `${WAITING_MAX} values are buffered: await flush() more often.`);
    }
    this.#hold(this.#stream.encode(value));
    this.#timer ??= this.#host.platform.timers.after(this.#lingerMs, () => this.#sendUnawaited());
  }

  flush(): Promise<void> {
    const sent = this.#sendNext();
    this.#flushes++;
    sent.then(
      () => this.#flushes--,
      () => this.#host.onProducerClosed(this.#producer),
    );
    return sent;
  }

  async close(options?: never): Promise<void> {
    // A caller may expect the `ifVersion` of the stream's close().
    if (options !== undefined) throw new LogError('INVALID', "A writer's close() takes no options.");
    if (!this.#isClosing) this.#hold(this.#stream.end);
    this.#isClosing = true;
    await this.flush();
  }

  #hold(record: R): void {
    if (this.#waiting.push(record) === 1) this.#host.onProducerOpened(this.#producer);
  }

  /** The application may never call the writer again, so a failure that no flush() receives causes a warning. */
  #sendUnawaited(): void {
    this.#sendNext().catch((error: LogError) => {
      if (this.#flushes > 0) return;
      this.#host.failures.warn(`The writer of ${this.#stream.label} could not store its values: ${error.message}`);
      if (!this.#host.hasDrainBegun()) this.#host.onProducerClosed(this.#producer);
    });
  }

  #sendNext(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#last = this.#last.then(() => this.#send());
    return this.#last;
  }

  async #send(): Promise<void> {
    try {
      while (this.#waiting.length > 0) {
        if (this.#failure !== undefined) throw this.#failure;
        this.#waiting.splice(0, await this.#stream.appendFirst(this.#waiting.slice(0, VALUES_MAX)));
      }
      this.#host.onProducerClosed(this.#producer);
    } catch (error) {
      this.#waiting = [];
      this.#failure = asLogError(error);
      throw this.#failure;
    }
  }
}
