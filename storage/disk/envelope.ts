/**
 * The common wrapper of small files and blocks: type, version, length and checksum.
 *
 *   byte  0  8B   magic, ASCII
 *         8  u32  format version
 *        12  u32  body bytes
 *        16  u32  CRC-32C over bytes 0..15 and the body
 *        20       body
 *
 * An unknown version is refused, and the file stays as it is, but only when the checksum is right. Otherwise the
 * version itself may be damaged.
 */
import assert from 'node:assert/strict';
import { crc32c } from './checksum.ts';
import { StorageError } from './errors.ts';

export const ENVELOPE_BYTES = 20;
export const SUM_AT = 16;

export interface EnvelopeKind {
  /** Exactly eight ASCII characters. */
  readonly magic: string;
  readonly version: number;
  /** The oldest version that a reader accepts, if there are several. */
  readonly oldestVersion?: number;
  /** Maximum length that a reader accepts. */
  readonly bodyBytesMax: number;
}

export function encodeEnvelope(kind: EnvelopeKind, body: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(ENVELOPE_BYTES + body.length);
  const start = envelopeStart(kind, body.length);
  bytes.set(start, 0);
  bytes.set(body, ENVELOPE_BYTES);
  sealEnvelope(bytes, crc32c(body, envelopeSum(start)));
  return bytes;
}

/** The part before a body of `bodyBytes`, still without checksum. */
export function envelopeStart(kind: EnvelopeKind, bodyBytes: number): Uint8Array {
  const magic = new TextEncoder().encode(kind.magic);
  if (magic.length !== 8) assert.fail(`magic ${kind.magic}`);
  if (bodyBytes > kind.bodyBytesMax) assert.fail(`${kind.magic}: body of ${bodyBytes} bytes`);
  const start = new Uint8Array(ENVELOPE_BYTES);
  start.set(magic, 0);
  const view = new DataView(start.buffer);
  view.setUint32(8, kind.version, true);
  view.setUint32(12, bodyBytes, true);
  return start;
}

/** The checksum of the start; continue it with the body. */
export function envelopeSum(start: Uint8Array): number {
  return crc32c(start.subarray(0, SUM_AT));
}

/** Stores the checksum over start and body. */
export function sealEnvelope(start: Uint8Array, sum: number): void {
  new DataView(start.buffer, start.byteOffset, start.byteLength).setUint32(SUM_AT, sum, true);
}

/**
 * The body of the envelope at the start of `bytes` (more may follow), or undefined when it is missing or damaged.
 * Throws UNSUPPORTED for an intact envelope of an unknown version.
 */
export function decodeEnvelope(kind: EnvelopeKind, bytes: Uint8Array, file: string): Uint8Array | undefined {
  const end = claimedEnd(kind, bytes);
  if (end === undefined || end > bytes.length) return undefined;
  const body = bytes.subarray(ENVELOPE_BYTES, end);
  return isIntactEnvelope(kind, bytes, crc32c(body, envelopeSum(bytes)), file) ? body : undefined;
}

/** The end of the envelope that begins with `start`, by its unchecked length; undefined when it is not of this kind. */
export function claimedEnd(kind: EnvelopeKind, start: Uint8Array): number | undefined {
  if (start.length < ENVELOPE_BYTES) return undefined;
  for (let i = 0; i < 8; i++) if (start[i] !== kind.magic.charCodeAt(i)) return undefined;
  const length = new DataView(start.buffer, start.byteOffset, start.byteLength).getUint32(12, true);
  return length > kind.bodyBytesMax ? undefined : ENVELOPE_BYTES + length;
}

/** The unchecked version of the envelope that begins with `start`. */
export function versionOf(start: Uint8Array): number | undefined {
  return start.length < ENVELOPE_BYTES ? undefined : new DataView(start.buffer, start.byteOffset).getUint32(8, true);
}

/** Whether the envelope that begins with `start` has the checksum `sum`. Throws UNSUPPORTED as decodeEnvelope does. */
export function isIntactEnvelope(kind: EnvelopeKind, start: Uint8Array, sum: number, file: string): boolean {
  const view = new DataView(start.buffer, start.byteOffset, start.byteLength);
  if (sum !== view.getUint32(SUM_AT, true)) return false;
  const version = view.getUint32(8, true);
  if (version > kind.version || version < (kind.oldestVersion ?? kind.version)) {
    throw new StorageError(
      'UNSUPPORTED',
      `${kind.magic.trim()} format version ${version} is not supported (this build reads version ${kind.version})`,
      {
        file,
      },
    );
  }
  return true;
}
