/** Copies runs of small chunks together: a checksum call or an entry in a writev list costs more than the copy. */
const COPY_BELOW_BYTES = 2 * 1024;

/** Among this many chunks, it pays to look for neighbors in one buffer, such as the batches of a cached page. */
const MANY_CHUNKS = 64;

/** Returns the same bytes in fewer chunks, none of them empty. Large chunks are not copied. */
export function joinSmallChunks(given: readonly Uint8Array[]): Uint8Array[] {
  if (given.length === 1 && given[0]!.length > 0) return [given[0]!];
  const chunks = given.length < MANY_CHUNKS ? given : withNeighborsMerged(given);
  const joined: Uint8Array[] = [];
  let start = 0;
  let runBytes = 0;
  for (let at = 0; at < chunks.length; at++) {
    const chunk = chunks[at]!;
    if (chunk.length < COPY_BELOW_BYTES) {
      runBytes += chunk.length;
      continue;
    }
    if (runBytes > 0) joined.push(join(chunks, start, at, runBytes));
    joined.push(chunk);
    start = at + 1;
    runBytes = 0;
  }
  if (runBytes > 0) joined.push(join(chunks, start, chunks.length, runBytes));
  return joined;
}

function withNeighborsMerged(chunks: readonly Uint8Array[]): Uint8Array[] {
  const merged: Uint8Array[] = [];
  for (let at = 0; at < chunks.length;) {
    const first = chunks[at++]!;
    let end = first.byteOffset + first.length;
    // The offsets are compared first: asking a small array for its buffer allocates one.
    while (at < chunks.length && chunks[at]!.byteOffset === end && chunks[at]!.buffer === first.buffer) {
      end += chunks[at++]!.length;
    }
    const bytes = end - first.byteOffset;
    merged.push(bytes === first.length ? first : new Uint8Array(first.buffer, first.byteOffset, bytes));
  }
  return merged;
}

function join(chunks: readonly Uint8Array[], start: number, end: number, bytes: number): Uint8Array {
  if (end - start === 1) return chunks[start]!;
  const run = Buffer.allocUnsafe(bytes);
  for (let at = start, filled = 0; at < end; at++) {
    run.set(chunks[at]!, filled);
    filled += chunks[at]!.length;
  }
  return run;
}
