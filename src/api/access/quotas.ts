/**
 * Per-user quotas on this node. A caller above its rate is served, and the response carries a throttle time, which the
 * client library respects. A caller that ignores it is refused, or delayed by the Kafka listener. Settlements, saved
 * positions and requests of consumer groups are never refused, because that would only make others repeat work.
 */
import type { Clock } from '../../base/env.ts';
import type { AccessState } from '../../machines/index.ts';
import { type Fields, LogError, type Quota } from '../../protocol/index.ts';

/** Long polls for results have a second allowance of `requestsPerSecond`, so that they leave the first to steps. */
export type QuotaRate = Exclude<keyof Quota, 'connectionsMax'> | 'resultWaits';

/** The allowance that an operation is charged to. */
export function requestRateOf(operation: string, { waitMs }: Fields): QuotaRate {
  return operation === 'jobResult' && Number(waitMs) > 0 ? 'resultWaits' : 'requestsPerSecond';
}

/** The burst window: unused quota of this period can be spent at once, and as much debt is tolerated. */
const BURST_SECONDS = 2;
const CONNECTION_RETRY_MS = 1_000;

interface Bucket {
  /** The balance of the token bucket; negative while the user is in debt. */
  left: number;
  atMs: number;
}

export interface QuotasParts {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  access(): AccessState;
}

/** The quota that all connections of a user share. */
export class UserQuota {
  readonly #name: string;
  readonly #parts: QuotasParts;
  readonly #buckets = new Map<QuotaRate, Bucket>();
  #seen: AccessState | undefined;
  #quota: Quota = {};
  #connections = 0;

  constructor(name: string, parts: QuotasParts) {
    this.#name = name;
    this.#parts = parts;
  }

  get isIdle(): boolean {
    return this.#connections === 0;
  }

  /** Charges an amount. @throws LogError OVERLOADED if the caller has ignored its throttle time. */
  use(rate: QuotaRate, amount: number): void {
    const perSecond = this.#limits()[settingOf(rate)];
    if (perSecond === undefined) return;
    const bucket = this.#filled(rate, perSecond);
    if (bucket.left <= -BURST_SECONDS * perSecond) {
      const what = `User "${this.#name}" has used more than its quota of ${perSecond} (${settingOf(rate)}).`;
      const retryAfterMs = Math.ceil((-bucket.left / perSecond) * 1_000);
      throw new LogError('OVERLOADED', what, { details: { retryAfterMs } });
    }
    bucket.left -= amount;
  }

  /** Charges an amount that is known only after the request, without refusing it. */
  useAnyway(rate: QuotaRate, amount: number): void {
    const perSecond = this.#limits()[settingOf(rate)];
    if (perSecond !== undefined) this.#filled(rate, perSecond).left -= amount;
  }

  /** Returns the caller's throttle time, or undefined if it is within the quota. */
  waitMs(rate: QuotaRate): number | undefined {
    const perSecond = this.#limits()[settingOf(rate)];
    if (perSecond === undefined) return undefined;
    const { left } = this.#filled(rate, perSecond);
    return left >= 0 ? undefined : Math.ceil((-left / perSecond) * 1_000);
  }

  /** Counts a connection. @returns a function that releases it. @throws LogError OVERLOADED */
  connect(): () => void {
    const { connectionsMax = Number.POSITIVE_INFINITY } = this.#limits();
    if (this.#connections >= connectionsMax) {
      const what = `User "${this.#name}" has as many connections to this node as its quota allows: ${connectionsMax}.`;
      throw new LogError('OVERLOADED', what, { details: { retryAfterMs: CONNECTION_RETRY_MS } });
    }
    this.#connections += 1;
    let isReleased = false;
    return () => {
      if (!isReleased) this.#connections -= 1;
      isReleased = true;
    };
  }

  #limits(): Quota {
    const access = this.#parts.access();
    if (access !== this.#seen) {
      this.#quota = access.users.find(({ name }) => name === this.#name)?.quota ?? {};
      this.#seen = access;
    }
    return this.#quota;
  }

  #filled(rate: QuotaRate, perSecond: number): Bucket {
    const nowMs = this.#parts.clock.monotonicMs();
    let bucket = this.#buckets.get(rate);
    if (bucket === undefined) {
      bucket = { left: BURST_SECONDS * perSecond, atMs: nowMs };
      this.#buckets.set(rate, bucket);
    }
    const earned = ((nowMs - bucket.atMs) / 1_000) * perSecond;
    bucket.left = Math.min(BURST_SECONDS * perSecond, bucket.left + earned);
    bucket.atMs = nowMs;
    return bucket;
  }
}

export type CallerQuota = Pick<UserQuota, 'use' | 'useAnyway' | 'waitMs' | 'connect'>;

/** The quota of a caller whose listener enforces the throttle time. A refusal would reorder its pipelined appends. */
export function withoutRefusals(quota: UserQuota): CallerQuota {
  const use = quota.useAnyway.bind(quota);
  return { use, useAnyway: use, waitMs: quota.waitMs.bind(quota), connect: quota.connect.bind(quota) };
}

function settingOf(rate: QuotaRate): keyof Quota {
  return rate === 'resultWaits' ? 'requestsPerSecond' : rate;
}

export class Quotas {
  readonly #parts: QuotasParts;
  readonly #users = new Map<string, UserQuota>();

  constructor(parts: QuotasParts) {
    this.#parts = parts;
  }

  of(name: string): UserQuota {
    let quota = this.#users.get(name);
    if (quota === undefined) {
      this.#forget();
      quota = new UserQuota(name, this.#parts);
      this.#users.set(name, quota);
    }
    return quota;
  }

  /** Drops the quotas of deleted users. */
  #forget(): void {
    const names = new Set(this.#parts.access().users.map(({ name }) => name));
    for (const [name, quota] of this.#users) if (quota.isIdle && !names.has(name)) this.#users.delete(name);
  }
}
