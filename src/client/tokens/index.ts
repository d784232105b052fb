/** Tokens that an application signs for its browser tabs, for Node.js: `logdrive/tokens`. */
import { nodePlatform } from '../connection/platform-node.ts';
import { type SigningKey, type TokenMinter, tokenMinterIn } from './minter.ts';

export type { SigningKey, TokenMinter, TokenOptions } from './minter.ts';

/**
 * Returns a function that signs tokens locally, with the key from `logdrive issuer add --key-out`.
 * @throws LogError INVALID for any other key.
 */
export function tokenMinter(key: SigningKey): TokenMinter {
  return tokenMinterIn(nodePlatform.clock, key);
}
