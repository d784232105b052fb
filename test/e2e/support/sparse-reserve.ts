/** A new node writes and flushes a space reserve of 32 MiB, which takes longer than most tests. */
import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RESERVE_NAME } from '../../../storage/disk/space-reserve.ts';

const RESERVE_BYTES = 32 * 1024 * 1024;

/** Gives a data directory a sparse file, which its node takes for a filled reserve. @returns the directory. */
export function withSparseReserve(dataDir: string): string {
  const path = join(dataDir, RESERVE_NAME);
  mkdirSync(dataDir, { recursive: true });
  writeFileSync(path, '');
  truncateSync(path, RESERVE_BYTES);
  return dataDir;
}
