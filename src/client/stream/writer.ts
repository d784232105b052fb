/**
 * Writes many small values to a stream: values written within a short time are appended together, one append at a time.
 * No reader has to be connected: readers resume from their positions.
 */
import type { TimerHandle, Timers } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';

export interface WriterOptions {
  /** How long values are collected before they are appended. Default: 20. */
  readonly lingerMs?: number;
}

export interface StreamWriter<V> {
  /** Buffers a value. @throws LogError TOO_LARGE, or the error of an earlier append, whose values are lost. */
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
  /** The record that closes the stream. */
  readonly end: R;
  /** @throws LogError TOO_LARGE */
  encode(value: V): R;
  /** Appends as many of the first records as fit into one batch. @returns their number. */
  appendFirst(records: readonly R[]): Promise<number>;
}

export class WriterOfStream<V, R> implements StreamWriter<V> {
  readonly #stream: WrittenStream<V, R>;
  readonly #timers: Pick<Timers, 'after'>;
  readonly #lingerMs: number;
  #waiting: R[] = [];
  #timer: TimerHandle | undefined;
  #isClosing = false;
  #failure: LogError | undefined;
  /** Settles when the append in flight and those queued after it have ended. */
  #last: Promise<void> = Promise.resolve();

  constructor(stream: WrittenStream<V, R>, timers: Pick<Timers, 'after'>, options: WriterOptions) {
    checkOptions('writer()', options, { lingerMs: true });
    this.#lingerMs = integer('lingerMs', options.lingerMs ?? LINGER_MS, 0, LINGER_MS_MAX);
    this.#stream = stream;
    this.#timers = timers;
  }

  write(value: V): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isClosing) throw new LogError('CLOSED', 'This writer was closed.', { outcome: 'none' });
    if (this.#waiting.length >= WAITING_MAX) {
      throw new LogError('OVERLOADED', `${WAITING_MAX} values are buffered: await flush() more often.`);
    }
    this.#waiting.push(this.#stream.encode(value));
    this.#timer ??= this.#timers.after(this.#lingerMs, () => {
      this.flush().catch(() => undefined);
    });
  }

  flush(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#last = this.#last.then(() => this.#send());
    // The failure is not lost: the callers of flush() get it, and write() throws it.
    this.#last.catch(() => undefined);
    return this.#last;
  }

  async close(): Promise<void> {
    if (!this.#isClosing) this.#waiting.push(this.#stream.end);
    this.#isClosing = true;
    await this.flush();
  }

  async #send(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    try {
      while (this.#waiting.length > 0) {
        this.#waiting.splice(0, await this.#stream.appendFirst(this.#waiting.slice(0, VALUES_MAX)));
      }
    } catch (error) {
      this.#failure = asLogError(error);
      throw this.#failure;
    }
  }
}
