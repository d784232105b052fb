/**
 * Measures durable writes on a disk with the same calls that a node uses: sequential writes into a file that was filled
 * beforehand, like a recycled segment. Used by `bench fsync` and `doctor`.
 */
import { randomBytes } from 'node:crypto';
import type { File } from '../../../storage/index.ts';

export const TIMED_FILE_BYTES: number = 64 * 1024 * 1024;

/** Measured durations in ascending order. The list is never empty. */
export type Samples = readonly number[];

/** Writes every block once, because the blocks of a log are allocated in advance as well. */
export async function fillFile(file: File, bytes: number = TIMED_FILE_BYTES): Promise<void> {
  const chunk = randomBytes(1024 * 1024);
  for (let at = 0; at < bytes; at += chunk.length) await file.write(at, [chunk]);
  await file.flush();
}

export interface TimedWrites {
  /** Size of one write. */
  readonly bytes: number;
  /** Size of the file. Writing continues at its start when it is full. */
  readonly fileBytes: number;
  readonly durationMs: number;
  write(position: number, chunk: Uint8Array): Promise<void>;
}

/** Duration of each write, in milliseconds. */
export async function timeWrites({ bytes, fileBytes, durationMs, write }: TimedWrites): Promise<Samples> {
  const chunk = randomBytes(bytes);
  const samples: number[] = [];
  const begunMs = performance.now();
  let nowMs = begunMs;
  for (
    let position = 0;
    samples.length === 0 || nowMs - begunMs < durationMs;
    position = (position + bytes) % fileBytes
  ) {
    await write(position, chunk);
    const doneMs = performance.now();
    samples.push(doneMs - nowMs);
    nowMs = doneMs;
  }
  return samples.sort((a, b) => a - b);
}

/** The nearest-rank percentile. `share` is between 0 and 1. */
export function percentile(sorted: Samples, share: number): number {
  return sorted[Math.ceil(sorted.length * share) - 1]!;
}
