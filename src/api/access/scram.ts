/**
 * The server's side of one SCRAM login (RFC 5802), with a user's token as the password. The challenge depends only on
 * the name that the client gives, so it does not reveal whether that user exists.
 */
import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import type { Random } from '../../base/env.ts';
import { LogError, type StoredToken } from '../../protocol/index.ts';
import { SCRAM_ITERATIONS, saltOf } from './tokens.ts';

const NONCE_BYTES = 18;
const CLIENT_FIRST = /^(?<header>[ny],(?:a=[^,]*)?,)(?<bare>n=(?<user>[^,]*),r=(?<nonce>[^,]+)(?:,.*)?)$/;
const CLIENT_FINAL = /^(?<signed>c=(?<header>[^,]*),r=(?<nonce>[^,]+)(?:,.*)?),p=(?<proof>[^,]+)$/;

/** Evidence that a client knows one of a user's tokens. */
export interface TokenProof {
  readonly user: string;
  matches(token: StoredToken): boolean;
}

export class ScramExchange {
  /** The server's first message. */
  readonly challenge: string;
  /** The server's final message. It is set when the proof has matched a token. */
  confirmation: string | undefined;
  readonly #hash: 'sha256' | 'sha512';
  readonly #first: Readonly<Record<'header' | 'bare' | 'user' | 'nonce', string>>;
  readonly #nonce: string;

  /** @param message The client's first message. @throws LogError UNAUTHENTICATED */
  constructor(hash: 'sha256' | 'sha512', message: string, random: Random) {
    this.#hash = hash;
    this.#first = fieldsOf(CLIENT_FIRST, message);
    this.#nonce = this.#first.nonce + Buffer.from(random.bytes(NONCE_BYTES)).toString('hex');
    this.challenge = `r=${this.#nonce},s=${saltOf(this.#first.user).toString('base64')},i=${SCRAM_ITERATIONS}`;
  }

  /** @param message The client's final message. @throws LogError UNAUTHENTICATED */
  proofIn(message: string): TokenProof {
    const [first, hash] = [this.#first, this.#hash];
    const { signed, header, nonce, proof } = fieldsOf<'signed' | 'header' | 'nonce' | 'proof'>(CLIENT_FINAL, message);
    // librdkafka before 2.6.1 repeats its own nonce in front.
    const isOwnNonce = nonce === this.#nonce || nonce === first.nonce + this.#nonce;
    if (!isOwnNonce || header !== Buffer.from(first.header).toString('base64')) throw malformed();
    const sign = (key: string): Buffer =>
      createHmac(hash, Buffer.from(key, 'base64')).update(`${first.bare},${this.challenge},${signed}`).digest();
    const matches = ({ scram }: StoredToken): boolean => {
      const { storedKey, serverKey } = scram[hash];
      const signature = sign(storedKey);
      const clientKey = Buffer.from(proof, 'base64').map((byte, at) => byte ^ (signature[at] ?? 0));
      const [actual, expected] = [createHash(hash).update(clientKey).digest(), Buffer.from(storedKey, 'base64')];
      if (actual.length !== expected.length || !timingSafeEqual(actual, expected)) return false;
      this.confirmation = `v=${sign(serverKey).toString('base64')}`;
      return true;
    };
    return { user: first.user, matches };
  }
}

function fieldsOf<Name extends string>(pattern: RegExp, message: string): Readonly<Record<Name, string>> {
  const fields = pattern.exec(message)?.groups;
  if (fields === undefined) throw malformed();
  return fields as Record<Name, string>;
}

function malformed(): LogError {
  return new LogError('UNAUTHENTICATED', 'The SCRAM message is malformed.');
}
