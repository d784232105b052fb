import { LogError } from '../protocol/index.ts';

/**
 * Returns the error for a request that would exceed a limit on a count.
 * @param holder What has reached the limit, such as `Topic "orders"`.
 * @param remedy What the caller can do, in the imperative.
 */
export function limitReached(holder: string, limit: number, what: string, remedy: string): LogError {
  return new LogError('INVALID', `${holder} has ${limit} ${what}, and no more are allowed: ${remedy}.`);
}
