/** Keeps temporary keys, and renews them before they expire. A request waits for that only if its keys are too old. */
import { StoreError } from '../../base/store.ts';
import type { Credentials, KeySource } from './credentials.ts';

/** Keys last for hours, but a changed role should take effect sooner. */
const RENEW_MS_MAX = 300_000;
/** Keys might expire under a request in the last part of their life: a tenth of it, and at most this long. */
const MARGIN_MS_MAX = 60_000;
const MARGIN_SHARE = 0.1;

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
  let waitAtMs = 0;
  let renewal: Promise<Credentials> | undefined;
  const renew = async (signal?: AbortSignal): Promise<Credentials> => {
    try {
      current = await issuer.issue(signal);
      waitAtMs = current.expiresAtMs - Math.min(MARGIN_MS_MAX, MARGIN_SHARE * (current.expiresAtMs - Date.now()));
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
    if (current === undefined || Date.now() >= waitAtMs) return renewal;
    // It fails only after the keys have expired. The next call then asks again, and gets the error.
    renewal.catch(() => undefined);
    return current.keys;
  };
}
