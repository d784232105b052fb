/** Small files that people write: configuration, tokens, certificates, lists of users. */
import type { X509Certificate } from 'node:crypto';
import { closeSync, openSync, readSync, statSync } from 'node:fs';
import { LogError } from '../protocol/index.ts';
import { certificatesIn, pemTextOf } from './pem.ts';
import { decodeText, pathProblem } from './text.ts';

/** A larger file cannot be the one that was meant. */
const FILE_BYTES_MAX = 64 * 2 ** 20;
const CHUNK_BYTES = 64 * 2 ** 10;

/**
 * The text of a file in UTF-8 or UTF-16, without a byte order mark.
 * @param owner The variable or flag that names the file, for the message.
 * @throws LogError INVALID if it cannot be read.
 */
export function readTextFile(path: string, owner?: string): string {
  return read(path, owner, (bytes) => {
    try {
      return decodeText(bytes);
    } catch (cause) {
      throw new Error('is not text in UTF-8 or UTF-16', { cause });
    }
  });
}

/** Like readTextFile(), but for certificates and keys. Those in DER format are returned as PEM. */
export function readPemFile(path: string, owner?: string): string {
  return read(path, owner, pemTextOf);
}

/** All certificates of a file, at least one. @throws LogError INVALID */
export function readCertificates(path: string, owner?: string): readonly X509Certificate[] {
  return read(path, owner, (bytes) => certificatesIn(pemTextOf(bytes)));
}

/**
 * Returns a function that reads the current certificates of a file as PEM text. While the file is missing or invalid,
 * as in the middle of a replacement, it returns the last valid ones.
 * @throws LogError INVALID if the file is not valid now.
 */
export function certificateReader(path: string, owner: string): () => string {
  let parsed: Buffer | undefined;
  let pem = '';
  const parseIfChanged = (bytes: Buffer): void => {
    if (parsed?.equals(bytes) !== true) pem = certificatesIn(pemTextOf(bytes)).join('');
    parsed = bytes;
  };
  read(path, owner, parseIfChanged);
  return () => {
    try {
      // A pipe can be read only once.
      if (statSync(path).isFile()) parseIfChanged(bytesOf(path));
    } catch {
      // If the last certificates are outdated, the handshake fails with an error that names the CA file.
    }
    return pem;
  };
}

/** @param parse Throws errors that continue the name of the file. */
function read<T>(path: string, owner: string | undefined, parse: (bytes: Buffer) => T): T {
  try {
    return parse(bytesOf(path));
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    // The message of a system error already has the path.
    const what = code === undefined ? `${path} ${message}` : message;
    const problem = code === 'ENOENT' ? pathProblem(path) : undefined;
    const hint = problem === undefined ? '' : `; it ${problem}`;
    throw new LogError('INVALID', `${owner === undefined ? '' : `${owner}: `}${what}${hint}.`, { cause });
  }
}

/** Reads until the end instead of relying on the size, which a pipe lacks, as in `--token-file <(command)`. */
function bytesOf(path: string): Buffer {
  const file = openSync(path, 'r');
  try {
    const chunks: Buffer[] = [];
    for (let total = 0; total <= FILE_BYTES_MAX; ) {
      const chunk = Buffer.allocUnsafe(CHUNK_BYTES);
      const length = readSync(file, chunk);
      if (length === 0) return Buffer.concat(chunks);
      chunks.push(chunk.subarray(0, length));
      total += length;
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EISDIR') throw new Error('is a folder, not a file');
    throw error;
  } finally {
    closeSync(file);
  }
  throw new Error(`has more than ${FILE_BYTES_MAX / 2 ** 20} MiB; it cannot be the right file`);
}
