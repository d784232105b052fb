/**
 * The only code that touches private fields of Node.js. An engine of zlib has a native handle, so only a full
 * collection frees the engine and the output that it refers to. No public option avoids that.
 *
 * Both functions check the fields first. If a version of Node.js has other fields, they leave the engine alone, which
 * costs only time. A test fails on such a version.
 */
import zlib from 'node:zlib';

export interface Inflated {
  readonly buffer: Buffer;
  readonly engine: zlib.Zlib;
}

export type InflateOptions = Pick<zlib.ZlibOptions, 'maxOutputLength' | 'info'> & { readonly chunkSize: number };

interface Internals {
  _outBuffer?: Buffer | undefined;
  _outOffset?: number;
  _chunkSize?: number;
  readonly _finishFlushFlag?: number;
  _processChunk?(bytes: Buffer, flushFlag: number): Buffer;
  buffers?: Buffer[] | null | undefined;
  cb?: unknown;
}

/** Grows to the largest chunk. */
let scratch = Buffer.alloc(0);

/**
 * Like zlib.gunzipSync() with the option `info`, but the first chunk of output is a buffer that the next call reuses.
 * @returns undefined if the engine has unknown fields.
 */
export function inflateIntoScratch(
  create: (options: InflateOptions) => zlib.Zlib,
  bytes: Buffer,
  options: InflateOptions,
): Inflated | undefined {
  const { Z_MIN_CHUNK } = zlib.constants;
  const engine: zlib.Zlib & Internals = create({ ...options, chunkSize: Z_MIN_CHUNK });
  const { _outBuffer, _outOffset, _chunkSize, _finishFlushFlag } = engine;
  const isKnown = _outBuffer?.length === Z_MIN_CHUNK && _outOffset === 0 && _chunkSize === Z_MIN_CHUNK;
  if (!isKnown || _finishFlushFlag === undefined || engine._processChunk === undefined) {
    engine.close();
    return undefined;
  }
  if (scratch.length < options.chunkSize) scratch = Buffer.allocUnsafeSlow(2 * options.chunkSize);
  engine._outBuffer = scratch;
  engine._chunkSize = options.chunkSize;
  return { buffer: engine._processChunk(bytes, _finishFlushFlag), engine };
}

/**
 * Makes the engine of a finished asynchronous call forget its output, so that a minor collection can free the output.
 * @returns false if the engine has unknown fields.
 */
export function releaseOutput(engine: object & Internals): boolean {
  if (!Buffer.isBuffer(engine._outBuffer) || !Array.isArray(engine.buffers) || typeof engine.cb !== 'function') {
    return false;
  }
  engine._outBuffer = undefined;
  engine.buffers = undefined;
  engine.cb = undefined;
  return true;
}
