/** Lets callers wait for a condition, which is checked again after each change. */
export class Changes {
  #watchers: (() => void)[] = [];

  /** Resolves when `isReached` returns true; rejects with what it throws. */
  until(isReached: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const watch = (): void => {
        try {
          if (isReached()) resolve();
          else this.#watchers.push(watch);
        } catch (error) {
          reject(error);
        }
      };
      watch();
    });
  }

  notify(): void {
    if (this.#watchers.length === 0) return;
    const watchers = this.#watchers;
    this.#watchers = [];
    for (const watch of watchers) watch();
  }
}
