/** Finds the fast paths of the codecs that a runtime cannot take. It also runs as a bundle in other runtimes. */
import { crc32cPortable } from '../../../src/protocol/crc32c.ts';
import { CODECS, decompress } from '../../../src/protocol/decompress.ts';
import { newWorkspace } from '../../../src/protocol/fast-loops.ts';
import { releaseOutput } from '../../../src/protocol/zlib-internals.ts';
import { pooledCoder } from '../../../storage/archive/coder.ts';
import { crc32c } from '../../../storage/disk/checksum.ts';
import { FRAMES, PLAIN } from '../../support/compressed-batches.ts';

export interface FastPaths {
  /** Every codec and the checksum have given the right result. */
  readonly isIntact: boolean;
  readonly missing: readonly string[];
}

export async function fastPathsIn(): Promise<FastPaths> {
  const missing = newWorkspace(1).loops === undefined ? ['WebAssembly'] : [];
  const large = Buffer.alloc(100_000, PLAIN);
  let isIntact = crc32c(large) === crc32cPortable(large);
  for (const codec of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
    const expand = (): Uint8Array => decompress(CODECS[codec], FRAMES[codec], 1 << 20);
    const first = expand();
    isIntact &&= PLAIN.equals(first);
    if (expand().buffer !== first.buffer) missing.push(`one buffer for ${codec}`);
  }
  const engines: object[] = [];
  const coder = pooledCoder(1, (engine) => void engines.push(engine));
  const compressed = await coder.compress(large);
  const plain = await coder.decompress(compressed, large.length);
  isIntact &&= large.equals(plain);
  const holdsOutput = (field: unknown): boolean =>
    field instanceof Uint8Array && [compressed.buffer, plain.buffer].includes(field.buffer);
  if (!engines.every((engine) => releaseOutput(engine) && !Object.values(engine).flat().some(holdsOutput))) {
    missing.push('released output');
  }
  return { isIntact, missing };
}
