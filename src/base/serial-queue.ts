/** Runs asynchronous tasks one at a time, in the order of their calls. A failure does not affect later tasks. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(task: () => Promise<T>): Promise<T> {
    const done = this.#last.then(task);
    this.#last = done.catch(() => undefined);
    return done;
  }

  /** Resolves when the tasks queued so far have ended. It never rejects. */
  settled(): Promise<unknown> {
    return this.#last;
  }
}
