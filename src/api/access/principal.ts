/**
 * Who calls, and what it may do now. A listener makes one for each credential of a connection (authenticator.ts); the
 * guard reads its rights before each operation. The rights are looked up again only when users, issuers or their keys
 * changed.
 */
import type { Identity } from '../../broker/api.ts';
import type { AccessState, StoredSession, StoredToken } from '../../machines/index.ts';
import { type CallerInfo, LogError, NO_RIGHTS, type Rights } from '../../protocol/index.ts';

/** The token that a client presents, and the connection on which it does. */
export interface Credential extends Omit<Identity, 'name'> {
  readonly token: string | undefined;
  /** A proxy has passed it on: the client may be on another machine than the address says. */
  readonly isForwarded: boolean;
}

/** Whose a credential is. */
export interface Holder {
  readonly name: string;
  readonly kind: CallerInfo['kind'];
  /** Absent: the credential does not expire. */
  readonly expiresAtMs?: number | undefined;
  /** The stored token or session, if the holder is a user. */
  readonly token?: StoredToken | StoredSession;
  /** Returns undefined if the credential is no longer accepted. */
  rightsIn(access: AccessState): Rights | undefined;
}

/** The current state that a principal depends on. */
export interface Present {
  readonly access: AccessState;
  /** Grows when keys of issuers come or go that are not in `access`. */
  readonly keysVersion: number;
  nowMs(): number;
  /** Why a credential is refused that `access` does not know. */
  refusal(holder: Holder): LogError;
  /** Calls `onChange` when rights may have changed. @returns a function that ends it. */
  watch(principal: Principal, onChange: () => void): () => void;
}

export class Principal {
  readonly identity: Identity;
  readonly #present: Present;
  #holder: Holder;
  #seen: AccessState | undefined;
  #seenKeys = 0;
  #rights: Rights = NO_RIGHTS;

  constructor(holder: Holder, { token: _, isForwarded: __, ...from }: Credential, present: Present) {
    this.identity = { ...from, name: holder.name };
    this.#holder = holder;
    this.#present = present;
  }

  get kind(): CallerInfo['kind'] {
    return this.#holder.kind;
  }

  get expiresAtMs(): number | undefined {
    return this.#holder.expiresAtMs;
  }

  /** Undefined if the caller is not a user. */
  get token(): StoredToken | StoredSession | undefined {
    return this.#holder.token;
  }

  /** Undefined if the credential does not expire. */
  get expiresInMs(): number | undefined {
    const { expiresAtMs } = this.#holder;
    return expiresAtMs === undefined ? undefined : Math.max(1, Math.floor(expiresAtMs - this.#present.nowMs()));
  }

  /** Its rights now. @throws LogError UNAUTHENTICATED when its credential has expired or is not accepted any more. */
  get rights(): Rights {
    const { access, keysVersion } = this.#present;
    if (access !== this.#seen || keysVersion !== this.#seenKeys) {
      const rights = this.#holder.rightsIn(access);
      // Not kept: a node that has just started may yet learn of the user.
      if (rights === undefined) throw this.#present.refusal(this.#holder);
      this.#rights = rights;
      this.#seen = access;
      this.#seenKeys = keysVersion;
    }
    const { expiresAtMs } = this.#holder;
    if (expiresAtMs !== undefined) this.#expectBefore(expiresAtMs);
    return this.#rights;
  }

  /** Its credential is that of `holder` from now on. @throws LogError UNAUTHENTICATED unless it is the same caller. */
  renew(holder: Holder): void {
    const { name, kind } = this.#holder;
    if (holder.name !== name || holder.kind !== kind) {
      const what = `The new token belongs to "${holder.name}", and this connection to "${name}".`;
      throw new LogError('UNAUTHENTICATED', `${what} Open another connection for it.`);
    }
    const rights = holder.rightsIn(this.#present.access);
    if (rights === undefined) throw this.#present.refusal(holder);
    this.#holder = holder;
    this.#seen = undefined;
  }

  /** The result of `whoami`. */
  info(): CallerInfo {
    const { name, kind, expiresAtMs } = this.#holder;
    return { name, kind, expiresAtMs, ...this.rights };
  }

  /** Calls `onChange` when its rights may have changed, or its credential expired. @returns a function that ends it. */
  watch(onChange: () => void): () => void {
    return this.#present.watch(this, onChange);
  }

  #expectBefore(expiresAtMs: number): void {
    const nowMs = this.#present.nowMs();
    if (nowMs < expiresAtMs) return;
    const [expiry, now] = [expiresAtMs, nowMs].map((ms) => new Date(ms).toISOString());
    throw new LogError('UNAUTHENTICATED', `The token expired at ${expiry}; the clock of this node shows ${now}.`);
  }
}
