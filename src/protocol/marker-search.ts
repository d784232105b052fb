/** A quick search for the markers of streams. It needs Node.js, so index.ts leaves it out. */
import { MARKER_HEADER } from './streams.ts';

/** Searches the bytes for the marker header. Few batches have it, so most need not be decoded. */
export function mayHaveMarkers(batch: Uint8Array): boolean {
  return Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(MARKER_HEADER);
}
