/** Binary WebSocket frames (RFC 6455, 5.2), for the sockets that write them without `ws`. */

const MASKED = 0x80;
const MASK_BYTES = 4;

/** The length of the header of an unmasked frame. */
export function frameHeadBytes(payloadBytes: number): number {
  return payloadBytes < 126 ? 2 : payloadBytes < 65_536 ? 4 : 10;
}

/** Writes the header of a final, binary, unmasked frame, and returns its end. */
export function writeFrameHead(frame: Uint8Array, payloadBytes: number): number {
  const end = frameHeadBytes(payloadBytes);
  frame[0] = 0x82;
  frame[1] = end === 2 ? payloadBytes : end === 4 ? 126 : 127;
  for (let at = end - 1, rest = payloadBytes; at >= 2; at--, rest >>>= 8) frame[at] = rest;
  return end;
}

export function maskedFrameBytes(payloadBytes: number): number {
  return frameHeadBytes(payloadBytes) + MASK_BYTES + payloadBytes;
}

/** Fills `frame`, which has maskedFrameBytes(), with a client's message. @param key The 32 bits of the mask. */
export function writeMaskedFrame(frame: Uint8Array, chunks: readonly Uint8Array[], bytes: number, key: number): void {
  const maskAt = writeFrameHead(frame, bytes);
  frame[1]! |= MASKED;
  for (let at = 0; at < MASK_BYTES; at++) frame[maskAt + at] = key >>> (8 * at);
  let at = maskAt + MASK_BYTES;
  copyChunks(chunks, frame, at);
  if (key === 0) return;
  const words = new DataView(frame.buffer, frame.byteOffset, frame.length);
  for (; at + 4 <= frame.length; at += 4) words.setInt32(at, words.getInt32(at, true) ^ key, true);
  for (let rest = key; at < frame.length; at++, rest >>>= 8) frame[at]! ^= rest;
}

export function copyChunks(chunks: readonly Uint8Array[], target: Uint8Array, start: number): void {
  let at = start;
  for (const chunk of chunks) {
    target.set(chunk, at);
    at += chunk.length;
  }
}
