/** Reads the headers of a zstd frame and of its blocks (RFC 8878), because decoders ignore what follows a frame. */
const MAGIC = 0xfd2fb528;
const FLAGS = { dictionary: 0x03, checksum: 0x04, singleSegment: 0x20 } as const;
const BLOCK_KINDS = { repeated: 1, compressed: 2 } as const;
const BLOCK_HEADER_BYTES = 3;
const BLOCK_BYTES_MAX = 128 * 1024;
const WINDOW_AT = 5;

export interface ZstdFrame {
  /** How far a copy may reach back. Undefined if it may reach the whole output. */
  readonly windowBytes: number | undefined;
  /** The size of the output, if the frame declares it. */
  readonly contentBytes: number | undefined;
}

/** Returns undefined unless the bytes are exactly one frame, without a dictionary. */
export function zstdFrameOf(bytes: Buffer): ZstdFrame | undefined {
  if (bytes.length < 6 || bytes.readUInt32LE() !== MAGIC) return undefined;
  const [flags, window] = [bytes[4]!, bytes[WINDOW_AT]!];
  if (flags & FLAGS.dictionary) return undefined;
  const hasWindow = (flags & FLAGS.singleSegment) === 0;
  const windowBytes = hasWindow ? 2 ** (7 + (window >> 3)) * (8 + (window & 7)) : undefined;
  const sizeAt = WINDOW_AT + (hasWindow ? 1 : 0);
  const sizeBytes = [hasWindow ? 0 : 1, 2, 4, 8][flags >> 6]!;
  const end = bytes.length - (flags & FLAGS.checksum ? 4 : 0);
  for (let at = sizeAt + sizeBytes; at + BLOCK_HEADER_BYTES <= end;) {
    const header = bytes.readUIntLE(at, BLOCK_HEADER_BYTES);
    const [isLast, kind, size] = [header & 1, (header >> 1) & 3, header >> 3];
    if (size > Math.min(BLOCK_BYTES_MAX, windowBytes ?? BLOCK_BYTES_MAX)) return undefined;
    // Only streaming decoders skip such a block.
    if (size === 0 && kind === BLOCK_KINDS.compressed) return undefined;
    at += BLOCK_HEADER_BYTES + (kind === BLOCK_KINDS.repeated ? 1 : size);
    if (!isLast) continue;
    const contentBytes = contentBytesIn(bytes.subarray(sizeAt, sizeAt + sizeBytes));
    return at === end ? { windowBytes, contentBytes } : undefined;
  }
  return undefined;
}

/** Copies a frame that has a window, and enlarges the window to at least `windowBytes`. */
export function withWindow(frame: Buffer, windowBytes: number): Buffer {
  const copy = Buffer.from(frame);
  copy[WINDOW_AT] = (Math.ceil(Math.log2(windowBytes)) - 10) << 3;
  return copy;
}

function contentBytesIn(field: Buffer): number | undefined {
  if (field.length === 0) return undefined;
  if (field.length === 8) return Number(field.readBigUInt64LE());
  return field.readUIntLE(0, field.length) + (field.length === 2 ? 256 : 0);
}
