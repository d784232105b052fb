/**
 * One call of a handler with `exactlyOnce`. The call has ended when the handler's result has settled, and so have the
 * promises that the callbacks of `records.forEach()` have returned. Its output does not change after that.
 */
import { LogError } from '../../protocol/index.ts';
import type { BatchOutput } from './batch-output.ts';
import type { ExactlyOnceBatch, ExactlyOnceHandler, RunningBatch } from './subscription.ts';

export class HandlerCall<V, K> {
  readonly #output: BatchOutput;
  /** The promises of forEach() that the call has yet to await. */
  readonly #started: Promise<unknown>[] = [];
  #hasEnded = false;
  #hasLateRecord = false;
  #onLateRecord: (() => void) | undefined;
  /** The topics, as the handler has named them, for which it has appended a record with a delay. */
  readonly delayedTopics: Set<Parameters<ExactlyOnceBatch<V, K>['append']>[0]['topic']> = new Set();

  constructor(output: BatchOutput) {
    this.#output = output;
  }

  /** @throws the error of the handler, or of one of its callbacks. */
  async run(handler: ExactlyOnceHandler<V, K>, batch: RunningBatch<V, K>): Promise<void> {
    this.#watchForEach(batch.records);
    const append: ExactlyOnceBatch<V, K>['append'] = (record) => {
      this.#hasLateRecord ||= this.#hasEnded;
      this.#onLateRecord?.();
      this.#output.append(record);
      if (record.afterMs || record.at) this.delayedTopics.add(record.topic);
    };
    try {
      await completionOf(handler({ ...batch, append }));
      while (this.#started.length > 0) await Promise.all(this.#started.splice(0));
    } finally {
      this.#hasEnded = true;
      this.#output.close();
    }
  }

  /** Calls the listener if append() was called after the end, and at each such call from now on. */
  onLateRecord(listener: () => void): void {
    this.#onLateRecord = listener;
    if (this.#hasLateRecord) listener();
  }

  #watchForEach<T>(records: readonly T[]): void {
    const forEach: (typeof records)['forEach'] = (callback, thisArg) => {
      Array.prototype.forEach.call(records, (record: T, at) => {
        const result: unknown = callback.call(thisArg, record, at, records);
        if (this.#hasEnded || typeof Object(result).then !== 'function') return;
        const started = Promise.resolve(result);
        // run() throws this error, unless another one has failed the batch first.
        started.catch(() => undefined);
        this.#started.push(started);
      });
    };
    // The property is not enumerable, so that the list can still be cloned and compared.
    Object.defineProperty(records, 'forEach', { value: forEach, configurable: true, writable: true });
  }
}

/**
 * Awaits a handler's result, and the promises in its arrays. Any other object, such as an iterator, can hide work whose
 * output the commit would lose. @throws LogError INVALID
 */
async function completionOf(result: unknown): Promise<void> {
  const value = await result;
  if (Array.isArray(value)) await Promise.all(value.map(completionOf));
  else if (Object(value) === value) {
    throw new LogError('INVALID', 'The exactlyOnce handler returned an object. Await its work, and return nothing.');
  }
}
