/** A distant bucket on loopback. A real store would take the cores from the nodes, and answer sooner than a cloud. */
import { once } from 'node:events';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { Cleanup } from '../cleanup.ts';
import { repositoryRoot } from '../machine.ts';

export interface BucketData {
  readonly delayMs: number;
  /** Its only element counts the GET requests for objects. */
  readonly reads: Int32Array;
}

export interface Bucket {
  /** The flags and variables by which a node uses the bucket. */
  readonly flags: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** @returns the number of GET requests for objects while `work` ran. */
  readsDuring(work: () => Promise<unknown>): Promise<number>;
}

export async function startBucket(cleanup: Cleanup, delayMs: number): Promise<Bucket> {
  const reads = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const workerData: BucketData = { delayMs, reads };
  const thread = new Worker(join(repositoryRoot(), 'dist/bench/archive/bucket-thread.js'), { workerData });
  thread.unref();
  cleanup.defer('the bucket', async () => void (await thread.terminate()));
  const [port] = await once(thread, 'message');
  return {
    flags: ['--archive-url', 's3://bench/archive/', '--archive-endpoint', `http://127.0.0.1:${port}`],
    env: { AWS_ACCESS_KEY_ID: 'bench', AWS_SECRET_ACCESS_KEY: 'bench' },
    async readsDuring(work) {
      const before = Atomics.load(reads, 0);
      await work();
      return Atomics.load(reads, 0) - before;
    },
  };
}
