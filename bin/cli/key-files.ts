/** Reads public keys in the common formats: a JSON Web Key, a key set, PEM or DER. */
import { createPublicKey, type KeyObject } from 'node:crypto';
import { UsageError } from '../../src/base/usage-error.ts';
import { pemParts } from '../../src/config/pem.ts';
import { readPemFile } from '../../src/config/text-file.ts';
import type { PublicKey } from '../../src/protocol/index.ts';
import { parseEditedJson } from './edited-json.ts';

/** Returns only the public part of each key. @throws UsageError that does not quote the file's content. */
export function readPublicKeys(flag: string, file: string): readonly PublicKey[] {
  const text = readPemFile(file, flag);
  const keys = text.includes('-----BEGIN') ? keysOfPem(text) : keysOfJson(parseEditedJson(`${flag} ${file}`, text));
  if (keys.length > 0) return keys;
  const forms = 'It must be a JSON Web Key, a set of them ({"keys": [...]}), or PEM';
  throw new UsageError(`${flag} ${file}: this is no public key. ${forms}`);
}

function keysOfPem(text: string): readonly PublicKey[] {
  return pemParts(text).flatMap((part) => jwkOf(() => createPublicKey(part.text)));
}

function keysOfJson(given: unknown): readonly PublicKey[] {
  const { keys = [given] } = Object(given) as { readonly keys?: readonly unknown[] };
  return [keys].flat().flatMap((key) => {
    const named = Object.entries(Object(key)).filter(([member]) => ['kid', 'alg', 'use'].includes(member));
    const known = jwkOf(() => createPublicKey({ key: key as JsonWebKey, format: 'jwk' }));
    return known.map((jwk) => ({ ...jwk, ...Object.fromEntries(named) }) as PublicKey);
  });
}

/**
 * Returns an empty list for a key of unknown type, because a set may have keys for other uses (RFC 7517, section 5).
 */
function jwkOf(read: () => KeyObject): readonly PublicKey[] {
  try {
    return [read().export({ format: 'jwk' }) as PublicKey];
  } catch {
    return [];
  }
}
