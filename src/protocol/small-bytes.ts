/**
 * Short-lived small buffers that share slabs, because a typed array of more than 64 bytes costs a malloc, a free and an
 * entry in the collector's list. No part of a slab is handed out twice.
 */
const SLAB_BYTES = 8 * 1024;
const SHARED_BYTES_MAX = 1024;

let slab = new ArrayBuffer(0);
let used = SLAB_BYTES;

/** Returns zeroed bytes. Their buffer may hold other data, so they must not reach the application. */
export function smallBytes(length: number): Uint8Array {
  if (length > SHARED_BYTES_MAX) return new Uint8Array(length);
  if (used + length > SLAB_BYTES) {
    slab = new ArrayBuffer(SLAB_BYTES);
    used = 0;
  }
  const bytes = new Uint8Array(slab, used, length);
  used += length;
  return bytes;
}

/** Whether the bytes may keep a whole slab in memory. A cache must store a copy of them. */
export function mayShareSlab(bytes: Uint8Array): boolean {
  return bytes.length <= SHARED_BYTES_MAX && bytes.buffer.byteLength === SLAB_BYTES;
}
