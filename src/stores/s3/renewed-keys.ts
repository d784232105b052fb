/** Keeps temporary keys, and renews them before they expire. */
import { StoreError } from '../../base/store.ts';
import type { Credentials, KeySource } from './credentials.ts';

/** Keys last for hours, but a changed role should take effect sooner. */
const RENEW_MS_MAX = 300_000;

export interface TemporaryKeys {
  readonly keys: Credentials;
  readonly expiresAtMs: number;
}

export interface KeyIssuer {
  /** Names the issuer in messages. */
  readonly name: string;
  issue(signal?: AbortSignal): Promise<TemporaryKeys>;
}

/** Concurrent calls of the result share one request. They throw StoreError. */
export function renewedKeys(issuer: KeyIssuer): KeySource {
  let current: TemporaryKeys | undefined;
  let renewAtMs = 0;
  let renewal: Promise<Credentials> | undefined;
  const renew = async (signal?: AbortSignal): Promise<Credentials> => {
    try {
      current = await issuer.issue(signal);
    } catch (cause) {
      // Keys that are still valid bridge an outage of the issuer.
      if (current === undefined || Date.now() >= current.expiresAtMs) {
        const { code, message } = cause as NodeJS.ErrnoException;
        const what = `got no keys from ${issuer.name}: ${message || code}`;
        throw new StoreError(cause instanceof StoreError ? cause.kind : 'unavailable', what, { cause });
      }
    }
    renewAtMs = Date.now() + Math.min(RENEW_MS_MAX, (current.expiresAtMs - Date.now()) / 2);
    return current.keys;
  };
  return (signal) => {
    if (current !== undefined && Date.now() < renewAtMs) return current.keys;
    renewal ??= renew(signal).finally(() => {
      renewal = undefined;
    });
    return renewal;
  };
}
