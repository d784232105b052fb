/** Finds the user of a token, or of a session in a browser. */
import type { AccessState, StoredSession, StoredToken, StoredUser } from '../../machines/index.ts';
import type { Holder } from './principal.ts';
import type { TokenProof } from './scram.ts';
import { isToken, tokenId } from './tokens.ts';

interface Found {
  readonly user: StoredUser;
  readonly token: StoredToken | StoredSession;
}

export class UserTokens {
  #seen: AccessState | undefined;
  #byId: ReadonlyMap<string, Found> = new Map();
  readonly #usedAtMs = new Map<string, number>();

  /** When each token was last used on this node, by its id. It is kept in memory only, so a login writes nothing. */
  get uses(): ReadonlyMap<string, number> {
    return this.#usedAtMs;
  }

  /** Using a session counts as using the token from which it was created. */
  noteUse(token: StoredToken | StoredSession, nowMs: number): void {
    this.#usedAtMs.set('madeWith' in token ? token.madeWith : token.id, nowMs);
  }

  /** Returns undefined if no user has this token. */
  holderOf(token: string, access: AccessState): Holder | undefined {
    const id = tokenId(token);
    if (id === undefined) return undefined;
    const found = this.#find(id, access);
    return isToken(token, found?.token) && found !== undefined ? this.#holder(found) : undefined;
  }

  /** Returns undefined unless the proof matches a token of its user. */
  holderByProof(proof: TokenProof, access: AccessState): Holder | undefined {
    const user = access.users.find(({ name }) => name === proof.user);
    const token = user?.tokens.find(proof.matches);
    return user && token && this.#holder({ user, token });
  }

  #holder(found: Found): Holder {
    const { id, hash, expiresAtMs } = found.token;
    return {
      name: found.user.name,
      kind: 'user',
      expiresAtMs,
      token: found.token,
      rightsIn: (now) => {
        const known = this.#find(id, now);
        return known?.token.hash === hash ? known.user.rights : undefined;
      },
    };
  }

  #find(id: string, access: AccessState): Found | undefined {
    if (access !== this.#seen) {
      this.#byId = new Map(
        access.users.flatMap((user) =>
          [...user.tokens, ...(user.sessions ?? [])].map((token) => [token.id, { user, token }] as const),
        ),
      );
      this.#seen = access;
      for (const id of this.#usedAtMs.keys()) if (!this.#byId.has(id)) this.#usedAtMs.delete(id);
    }
    return this.#byId.get(id);
  }
}
