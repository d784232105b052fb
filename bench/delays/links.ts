/** Relays on loopback that delay all data. They run on a thread of their own, so that a busy client adds no delay. */
import { once } from 'node:events';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { Cleanup } from '../cleanup.ts';
import { repositoryRoot } from '../machine.ts';

export interface Link {
  /** The port of the server. */
  readonly port: number;
  readonly roundTripMs: number;
}

/** @returns the port of each link's relay. */
export async function startLinks(cleanup: Cleanup, links: readonly Link[]): Promise<number[]> {
  const thread = new Worker(join(repositoryRoot(), 'dist/bench/delays/links-thread.js'), { workerData: links });
  thread.unref();
  cleanup.defer('the relays', async () => void (await thread.terminate()));
  const [ports] = await once(thread, 'message');
  return ports as number[];
}
