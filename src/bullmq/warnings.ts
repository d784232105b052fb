/** Warns of setups that work differently than on Redis, but are not always wrong. */

import * as bullmq from 'bullmq';
import { nodePlatform } from '../client/index.ts';
import type { BackendOptions } from './lifecycle.ts';
import { numberOf } from './numbers.ts';

interface RedisAddress {
  readonly url?: string;
  readonly path?: string;
  readonly host?: string;
  readonly port?: number | string;
  readonly db?: number | string;
}

const TESTED_MAJOR = 6;
const REMEMBERED_QUEUES_MAX = 10_000;

export function warnOfVersion(): void {
  // BullMQ does not export its version, and a bundle has no package.json.
  const version = String(Reflect.get(bullmq.Queue.prototype, 'metaValues', {})?.version).replace(/.*:/, '');
  if (Number.parseInt(version, 10) === TESTED_MAJOR) return;
  nodePlatform.warn(
    `logdrive: The back end is tested with BullMQ ${TESTED_MAJOR}, but version ${version} is installed.`,
  );
}

export function warnOfLimiter(queue: string, { limiter }: BackendOptions): void {
  if (!limiter || (numberOf(limiter.max) !== undefined && Number(limiter.duration) > 0)) return;
  nodePlatform.warn(
    `logdrive: The limiter of queue "${queue}" needs a number as \`max\`, and milliseconds as \`duration\`. It has no effect.`,
  );
}

/** Warns once if queues may differ only in their `connection`. It prints no address, which may contain a password. */
export class ConnectionWarning {
  readonly #addresses = new Map<string, string>();
  #hasWarned = false;

  check(queue: string, { connection = {}, prefix }: BackendOptions): void {
    if (this.#hasWarned) return;
    const { server, db } = addressOf((connection as { options?: RedisAddress } | null)?.options ?? connection ?? {});
    const [key, address] = [`${prefix ?? 'bull'}:${queue}`, `${server}/${db}`];
    const first = this.#addresses.get(key) ?? address;
    if (this.#addresses.size < REMEMBERED_QUEUES_MAX) this.#addresses.set(key, first);
    // The other user of such a database is usually another process.
    const isSeparatedByDb = db !== 0 && prefix === undefined;
    if (first === address && !isSeparatedByDb) return;
    this.#hasWarned = true;
    const cause = first === address ? `Redis database ${db}` : 'different Redis servers or databases';
    nodePlatform.warn(
      `logdrive: Queue "${queue}" is configured for ${cause}, but all queues with its name and prefix share their ` +
        'jobs on logdrive. To separate them, give each its own `prefix`. This may apply to other queues too.',
    );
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
