/**
 * Producers that fill a topic as fast as they can. They run on a thread of their own, because filling their buffers
 * blocks an event loop, and the appends beside them would measure that wait.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { Cleanup } from '../cleanup.ts';
import { repositoryRoot } from '../machine.ts';

export interface BulkSettings {
  readonly servers: readonly string[];
  readonly clients: number;
}

export interface BulkResult {
  /** The number of acknowledged records. */
  readonly records: number;
  readonly megabytesPerSecond: number;
}

/** Fills `topic` until `measure` has ended. It is called once the initial burst of full buffers has passed. */
export type BulkLoad = (topic: string, measure: () => Promise<void>) => Promise<BulkResult>;

export async function startBulkLoad(cleanup: Cleanup, settings: BulkSettings): Promise<BulkLoad> {
  const thread = new Worker(join(repositoryRoot(), 'dist/bench/delays/bulk-thread.js'), { workerData: settings });
  cleanup.defer('the bulk load', async () => void (await thread.terminate()));
  await once(thread, 'message');
  return async (topic, measure) => {
    thread.postMessage(topic);
    await once(thread, 'message');
    const measured = measure().finally(() => thread.postMessage('stop'));
    const [[result]] = await Promise.all([once(thread, 'message'), measured]);
    return result as BulkResult;
  };
}
