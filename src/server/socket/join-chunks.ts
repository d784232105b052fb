/** Copies runs of small chunks together: a checksum call or an entry in a writev list costs more than the copy. */
const COPY_BELOW_BYTES = 2 * 1024;

/** Returns the same bytes in fewer chunks, none of them empty. Large chunks are not copied. */
export function joinSmallChunks(chunks: readonly Uint8Array[]): Uint8Array[] {
  if (chunks.length === 1 && chunks[0]!.length > 0) return [chunks[0]!];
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

function join(chunks: readonly Uint8Array[], start: number, end: number, bytes: number): Uint8Array {
  if (end - start === 1) return chunks[start]!;
  const run = Buffer.allocUnsafe(bytes);
  for (let at = start, filled = 0; at < end; at++) {
    run.set(chunks[at]!, filled);
    filled += chunks[at]!.length;
  }
  return run;
}
