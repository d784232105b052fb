/** Binary WebSocket frames (RFC 6455, 5.2), for the sockets that write them without `ws`. */

const MASKED = 0x80;

/** The header of a final, binary, unmasked frame. */
export function frameHead(payloadBytes: number): Uint8Array {
  if (payloadBytes < 126) return Uint8Array.of(0x82, payloadBytes);
  if (payloadBytes < 65_536) return Uint8Array.of(0x82, 126, payloadBytes >>> 8, payloadBytes & 0xff);
  const head = new Uint8Array(10);
  head[0] = 0x82;
  head[1] = 127;
  // The length has 64 bits; ours fit 32.
  new DataView(head.buffer).setUint32(6, payloadBytes);
  return head;
}

/** Masks the payload in place with a 32-bit key, and returns the header of its frame. */
export function maskFrame(payload: Uint8Array, key: number): Uint8Array {
  const { length } = payload;
  const mask = [key, key >>> 8, key >>> 16, key >>> 24];
  const words = new DataView(payload.buffer, payload.byteOffset, length);
  let at = 0;
  for (; at + 4 <= length; at += 4) words.setInt32(at, words.getInt32(at, true) ^ key, true);
  for (; at < length; at++) payload[at]! ^= mask[at % 4]!;
  const head = Uint8Array.of(...frameHead(length), ...mask);
  head[1]! |= MASKED;
  return head;
}
