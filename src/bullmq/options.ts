/** Refuses the options of a Queue, Worker or QueueEvents that would work differently than on Redis. */

import type { QueueEventsOptions, QueueOptions, WorkerOptions } from 'bullmq';
import { LogError } from '../client/index.ts';
import { unsupported } from './errors.ts';
import { numberOf } from './numbers.ts';
import { HOUR_MS } from './timing.ts';

export type BackendOptions = Partial<
  WorkerOptions & Pick<QueueOptions, 'streams' | 'skipMetasUpdate'> & Pick<QueueEventsOptions, 'lastEventId'>
>;

interface RedisAddress {
  readonly url?: string;
  readonly path?: string;
  readonly host?: string;
  readonly port?: number | string;
  readonly db?: number | string;
}

/** A client relies on 90% of a lease, and its last heartbeat can be a quarter of it ago. */
export const USABLE_SHARE = 0.625;
/** The longest lock that fits into the longest lease of a node. */
const LOCK_MS_MAX = HOUR_MS * USABLE_SHARE;
const REMEMBERED_QUEUES_MAX = 10_000;

/** @throws LogError UNSUPPORTED */
export function checkOptions({ skipStalledCheck, lockDuration, limiter, lastEventId }: BackendOptions): void {
  if (skipStalledCheck) {
    throw unsupported('the option skipStalledCheck. To keep a stalled job from running again, pass maxStalledCount: 0');
  }
  if (Number(lockDuration) > LOCK_MS_MAX) {
    throw unsupported(
      `a lockDuration of more than ${LOCK_MS_MAX} ms. A worker renews its locks, so a job can still run longer`,
    );
  }
  if (limiter) checkLimit(limiter);
  if (lastEventId && !/^(\$|\d+(-\d+){0,2})$/.test(lastEventId)) {
    throw unsupported(`the lastEventId "${lastEventId}". Pass the id of an event, or a time in milliseconds`);
  }
}

/** @throws LogError UNSUPPORTED if the rate limit would have no effect. */
export function checkLimit({ max, duration }: { readonly max?: unknown; readonly duration?: unknown }): void {
  if (numberOf(max) !== undefined && Number(duration) > 0) return;
  throw unsupported(`a rate limit of ${max} per ${duration}. Pass a number as max, and milliseconds as duration`);
}

/** Refuses queues that may differ only in their `connection`. It prints no address, which may contain a password. */
export class ConnectionCheck {
  readonly #addresses = new Map<string, string>();

  /** @throws LogError INVALID */
  check(queue: string, { connection = {}, prefix }: BackendOptions): void {
    const { server, db } = addressOf((connection as { options?: RedisAddress } | null)?.options ?? connection ?? {});
    const refusal = (cause: string, remedy: string): LogError =>
      new LogError(
        'INVALID',
        `Queue "${queue}" is configured for ${cause}, but on logdrive all queues with one name and prefix share ` +
          `their jobs. To separate them, give each its own \`prefix\`. ${remedy}.`,
      );
    // The other user of such a database is usually another process.
    if (db !== 0 && prefix === undefined) {
      throw refusal(`Redis database ${db}`, 'To use the jobs that were added without a prefix, pass the prefix "bull"');
    }
    const key = `${prefix ?? 'bull'}:${queue}`;
    const address = `${server}/${db}`;
    if ((this.#addresses.get(key) ?? address) !== address) {
      throw refusal('different Redis servers or databases', 'If they are one queue, give them the same `connection`');
    }
    if (this.#addresses.size < REMEMBERED_QUEUES_MAX) this.#addresses.set(key, address);
  }
}

function addressOf(options: object): { readonly server: string; readonly db: number } {
  const { url = '', path, host, port, db } = options as RedisAddress;
  const parsed = URL.canParse(url) ? new URL(url) : undefined;
  const hostname = (parsed?.hostname || host || 'localhost').replace(/^127\.0\.0\.1$/, 'localhost');
  return {
    server: path || `${hostname}:${parsed?.port || port || 6379}`,
    db: Number(parsed?.pathname.slice(1) || db) || 0,
  };
}
