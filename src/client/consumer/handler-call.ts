/**
 * One call of a handler with `exactlyOnce`. The call has ended when the handler's result has settled, and so have the
 * promises that the callbacks of forEach() have returned. Its output does not change after that.
 */
import { LogError } from '../../protocol/index.ts';
import type { BatchOutput } from './batch-output.ts';
import { ForEachWatch } from './for-each-watch.ts';
import type { ExactlyOnceBatch, ExactlyOnceHandler, RunningBatch } from './subscription.ts';

export class HandlerCall<V, K> {
  readonly #output: BatchOutput;
  readonly #onLoss: () => void;

  /** @param onLoss Called before append() refuses a record that is too late for the commit of this call. */
  constructor(output: BatchOutput, onLoss: () => void) {
    this.#output = output;
    this.#onLoss = onLoss;
  }

  /** @throws the error of the handler, or of one of its callbacks. */
  async run(handler: ExactlyOnceHandler<V, K>, batch: RunningBatch<V, K>): Promise<void> {
    const callbacks = new ForEachWatch(batch.records);
    let hasSucceeded = false;
    const append: ExactlyOnceBatch<V, K>['append'] = (record) => {
      // The report cannot wait for the outcome of the commit, because the refusal may end the process.
      if (hasSucceeded) this.#onLoss();
      this.#output.append(record);
    };
    try {
      await completionOf(handler({ ...batch, append }));
      await callbacks.completion();
      hasSucceeded = true;
    } finally {
      callbacks.close();
      this.#output.close();
    }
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
