/** Runs many tasks at once, within limits. */
import { mapBounded } from '../../base/map-bounded.ts';
import { SerialQueue } from '../../base/serial-queue.ts';

/** With this many requests in flight, 500 topics take about one second per request if the clusters are 50 ms apart. */
const TASKS_AT_ONCE = 32;

/** mapBounded() with the tools' limit, for tasks without a result. */
export async function concurrently<T>(
  items: Iterable<T>,
  task: (item: T) => Promise<void>,
  atOnce: number = TASKS_AT_ONCE,
): Promise<void> {
  await mapBounded(items, task, atOnce);
}

/**
 * Like concurrently(), but the costs of the running tasks stay within a budget. A task that exceeds it runs alone.
 * @param task Its signal aborts with the error of the first task that fails.
 */
export async function withinBudget<T>(
  items: Iterable<T>,
  budget: number,
  costOf: (item: T) => number,
  task: (item: T, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const starts = new SerialQueue();
  const failed = new AbortController();
  let free = budget;
  let ended = Promise.withResolvers<void>();
  await concurrently(items, async (item) => {
    const cost = Math.min(Math.ceil(costOf(item)), budget);
    await starts.run(async () => {
      while (free < cost) await ended.promise;
      free -= cost;
    });
    try {
      if (!failed.signal.aborted) await task(item, failed.signal);
    } catch (error) {
      failed.abort(error);
      throw failed.signal.reason;
    } finally {
      free += cost;
      ended.resolve();
      ended = Promise.withResolvers();
    }
  });
}

/**
 * Yields the results of a task in the order of the items, while it runs for up to `ahead` later items. When the caller
 * stops, those tasks are awaited, and their outcomes are dropped.
 */
export async function* inOrder<T, Result>(
  items: Iterable<T>,
  ahead: number | (() => number),
  task: (item: T) => Promise<Result>,
): AsyncGenerator<Result> {
  const running: Promise<[PromiseSettledResult<Result>]>[] = [];
  const next = async (): Promise<Result> => {
    const [outcome] = await running.shift()!;
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  };
  try {
    for (const item of items) {
      running.push(Promise.allSettled([task(item)]));
      while (running.length > (typeof ahead === 'number' ? ahead : ahead())) yield await next();
    }
    while (running.length > 0) yield await next();
  } finally {
    await Promise.all(running);
  }
}
