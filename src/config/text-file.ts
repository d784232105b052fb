/** Small files that people write: configuration, tokens, certificates, lists of users. */
import type { X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { LogError } from '../protocol/index.ts';
import { certificatesIn, pemTextOf } from './pem.ts';
import { decodeText, pathProblem } from './text.ts';

/**
 * The text of a file in UTF-8 or UTF-16, without a byte order mark.
 * @param owner The variable or flag that names the file, for the message.
 * @throws LogError INVALID if it cannot be read.
 */
export function readTextFile(path: string, owner?: string): string {
  return read(path, owner, decodeText);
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
      if (statSync(path).isFile()) parseIfChanged(readFileSync(path));
    } catch {
      // If the last certificates are outdated, the handshake fails with an error that names the CA file.
    }
    return pem;
  };
}

/** @param parse Throws errors that continue the name of the file. */
function read<T>(path: string, owner: string | undefined, parse: (bytes: Buffer) => T): T {
  try {
    return parse(readFileSync(path));
  } catch (cause) {
    const { code, message, syscall } = cause as NodeJS.ErrnoException;
    const reason = code === 'EISDIR' ? 'is a folder, not a file' : message;
    // The message of an error from opening the file already has the path.
    const what = syscall === 'open' ? message : `${path} ${reason}`;
    const problem = code === 'ENOENT' ? pathProblem(path) : undefined;
    const hint = problem === undefined ? '' : `; it ${problem}`;
    throw new LogError('INVALID', `${owner === undefined ? '' : `${owner}: `}${what}${hint}.`, { cause });
  }
}
