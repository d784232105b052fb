/**
 * Measures the minimum time of one small append through three nodes in plain Node.js: the same number of bytes takes
 * the same path (client, leader, two followers, with a durable write on each, and a response after a majority), but
 * without protocol, checks and Raft.
 */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { repositoryRoot } from './machine.ts';

export interface AppendLimitNode {
  /** Path of the file that the node creates. */
  readonly path: string;
  readonly isDurable: boolean;
  readonly appendBytes: number;
  /** Ports of the followers. */
  readonly followers: readonly number[];
}

/** Size of a record of 100 B with its batch, entry and frame. */
const APPEND_BYTES = 300;

/** @param measure Receives the port of the leader and the size of an append. */
export async function throughBareNodes<T>(
  dir: string,
  isDurable: boolean,
  measure: (port: number, appendBytes: number) => Promise<T>,
): Promise<T> {
  const home = await mkdtemp(join(dir, 'append-limit-'));
  const threads: Worker[] = [];
  const start = async (name: string, followers: readonly number[]): Promise<number> => {
    const workerData: AppendLimitNode = { path: join(home, name), isDurable, appendBytes: APPEND_BYTES, followers };
    const thread = new Worker(join(repositoryRoot(), 'dist/bench/append-limit-node.js'), { workerData });
    threads.push(thread);
    const [port] = (await once(thread, 'message')) as [number];
    return port;
  };
  try {
    const followers = [await start('n2', []), await start('n3', [])];
    return await measure(await start('n1', followers), APPEND_BYTES);
  } finally {
    await Promise.all(threads.map((thread) => thread.terminate()));
    await rm(home, { recursive: true, force: true });
  }
}
