/**
 * Public keys that issuers publish at a URL. Each node fetches them for itself: when no known key has signed a token,
 * and every ten minutes, so that a withdrawn key stops being accepted. If a fetch fails, the last key set stays in use.
 */
import type { Env } from '../../base/env.ts';
import type { FetchKeySet } from '../../node/index.ts';
import { FIELD_CHECKS, type IssuerSettings, LogError, type PublicKey } from '../../protocol/index.ts';
import { algorithmsOf } from './signatures.ts';

/** The shortest interval between two requests to a URL, because any caller can name an unknown key. */
const PAUSE_MS = 30_000;
const FRESH_MS = 600_000;
const SOUGHT_KEYS_MAX = 64;

export class IssuerKeys {
  readonly #env: Env;
  readonly #fetchKeySet: FetchKeySet;
  readonly #published = new Map<string, PublishedKeys>();
  #version = 0;

  constructor(env: Env, fetchKeySet: FetchKeySet) {
    this.#env = env;
    this.#fetchKeySet = fetchKeySet;
  }

  /** Increases with each fetched key set, so that permissions are evaluated again. */
  get version(): number {
    return this.#version;
  }

  /** Called at every tick of the node. @param issuers The issuers in the current catalog. */
  tick(issuers: readonly IssuerSettings[]): void {
    for (const [url, published] of this.#published) {
      if (issuers.some(({ jwksUrl }) => jwksUrl === url)) published.renew();
      else this.#published.delete(url);
    }
  }

  /** Returns the keys that this node has now, without fetching any. */
  known({ keys, jwksUrl }: IssuerSettings): readonly PublicKey[] {
    return jwksUrl === undefined ? keys : (this.#published.get(jwksUrl)?.keys ?? []);
  }

  /**
   * @param keyId The key that a token names, or undefined for any key.
   * @throws LogError TIMEOUT if this node has no usable key of the issuer, or has not yet looked for this one.
   */
  async find({ name, keys, jwksUrl }: IssuerSettings, keyId?: string): Promise<readonly PublicKey[]> {
    if (jwksUrl === undefined) return keys;
    const onAnswer = (): void => {
      this.#version += 1;
    };
    const published =
      this.#published.get(jwksUrl) ?? new PublishedKeys(jwksUrl, this.#env, this.#fetchKeySet, onAnswer);
    this.#published.set(jwksUrl, published);
    const isSettled = await published.lookFor(keyId);
    if (published.keys.length > 0) {
      if (isSettled) return published.keys;
      const advice = `It fetches the keys of issuer "${name}" at most every ${PAUSE_MS / 1_000} s. Try again.`;
      const options = { outcome: 'none', details: { retryAfterMs: 1_000 } } as const;
      throw new LogError('TIMEOUT', `This node does not know the token's key yet. ${advice}`, options);
    }
    const what = `This node has no keys of issuer "${name}": ${published.failure}.`;
    throw new LogError('TIMEOUT', `${what} Check the URL, or add the issuer with a key file.`, { outcome: 'none' });
  }

  /** The keys after fetching them again, unless that was tried a moment ago. */
  async refreshed(issuer: IssuerSettings): Promise<readonly PublicKey[]> {
    if (issuer.jwksUrl !== undefined) await this.#published.get(issuer.jwksUrl)?.refresh();
    return this.known(issuer);
  }
}

class PublishedKeys {
  keys: readonly PublicKey[] = [];
  failure: string | undefined;
  readonly #url: string;
  readonly #env: Env;
  readonly #fetchKeySet: FetchKeySet;
  readonly #onAnswer: () => void;
  /** The monotonic times of the last attempt and the last success. */
  #triedAtMs = Number.NEGATIVE_INFINITY;
  #fetchedAtMs = Number.NEGATIVE_INFINITY;
  #fetching: Promise<void> | undefined;
  /** The ids of the latest keys that tokens have named, and that were known or looked for. */
  readonly #sought = new Set<string | undefined>();

  constructor(url: string, env: Env, fetchKeySet: FetchKeySet, onAnswer: () => void) {
    this.#url = url;
    this.#env = env;
    this.#fetchKeySet = fetchKeySet;
    this.#onAnswer = onAnswer;
  }

  /** Fetches the keys again, if they are no longer fresh. */
  renew(): void {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs - this.#fetchedAtMs >= FRESH_MS) this.#begin(nowMs);
  }

  /** @returns false if the key may be new, and its fetch is postponed. */
  async lookFor(keyId: string | undefined): Promise<boolean> {
    const isKnown = this.keys.some(({ kid }) => keyId === undefined || kid === undefined || kid === keyId);
    if (isKnown) this.renew();
    else if (!(await this.refresh())) return this.#sought.has(keyId);
    this.#sought.add(keyId);
    if (this.#sought.size > SOUGHT_KEYS_MAX) this.#sought.delete(this.#sought.values().next().value);
    return true;
  }

  /** @returns false if it is too early for another fetch. */
  async refresh(): Promise<boolean> {
    this.#begin(this.#env.clock.monotonicMs());
    if (this.#fetching === undefined) return false;
    await this.#fetching;
    return true;
  }

  #begin(nowMs: number): void {
    if (this.#fetching !== undefined || nowMs - this.#triedAtMs < PAUSE_MS) return;
    this.#triedAtMs = nowMs;
    this.#fetching = this.#fetch().finally(() => {
      this.#fetching = undefined;
    });
  }

  async #fetch(): Promise<void> {
    // A query may hold a secret.
    const url = this.#url.split('?', 1)[0];
    try {
      this.keys = usableKeys(await this.#fetchKeySet(this.#url));
      this.#fetchedAtMs = this.#env.clock.monotonicMs();
      this.failure = `${url} has none for EdDSA, ES256 or RS256`;
      this.#onAnswer();
    } catch (error) {
      const failure = `${url}: ${(error as Error).message}`;
      if (failure === this.failure) return;
      this.failure = failure;
      this.#env.logger.warn({ url, reason: (error as Error).message }, 'the keys of an issuer could not be fetched');
    }
  }
}

/** Skips encryption keys and keys of other algorithms. An empty result means that all keys were withdrawn. */
function usableKeys(keySet: unknown): readonly PublicKey[] {
  const { keys } = (keySet ?? {}) as { readonly keys?: unknown };
  if (!Array.isArray(keys)) throw new Error('the response is not a key set: it has no list `keys`');
  return keys.flatMap((key) => {
    try {
      return FIELD_CHECKS.publicKeys([key], 'keys').filter((known) => algorithmsOf(known).length > 0);
    } catch {
      return [];
    }
  });
}
