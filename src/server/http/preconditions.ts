/** If-Match and If-None-Match (RFC 9110, 13.1). A request whose condition is false gets 412 and changes nothing. */
import type { IncomingHttpHeaders } from 'node:http';
import { type ErrorDetails, LogError } from '../../protocol/index.ts';

/** Whether an entity tag, without its quotes, names the current state of the resource. */
export type IsCurrent = (tag: string) => boolean;

export class Preconditions {
  readonly #ifMatch: readonly string[] | undefined;
  readonly #ifNoneMatch: readonly string[] | undefined;

  private constructor(ifMatch: string | undefined, ifNoneMatch: string | undefined) {
    this.#ifMatch = ifMatch?.split(',').map((tag) => tag.trim());
    // Only If-None-Match compares weakly.
    this.#ifNoneMatch = ifNoneMatch?.split(',').map((tag) => tag.trim().replace(/^W\//, ''));
  }

  /** Undefined: the request has none. On a read, If-None-Match only validates a cache and is left to the route. */
  static of(method: string, headers: IncomingHttpHeaders): Preconditions | undefined {
    const ifMatch = headers['if-match'];
    const ifNoneMatch = method === 'GET' || method === 'HEAD' ? undefined : headers['if-none-match'];
    return ifMatch === undefined && ifNoneMatch === undefined ? undefined : new Preconditions(ifMatch, ifNoneMatch);
  }

  /**
   * The refusal of the request; undefined if its conditions hold.
   * @param isCurrent Undefined: the resource does not exist.
   */
  failure(isCurrent: IsCurrent | undefined, details: ErrorDetails = {}): LogError | undefined {
    const matches = (tag: string): boolean => isCurrent !== undefined && (tag === '*' || isCurrent(unquoted(tag)));
    const refusal = (what: string): LogError => new LogError('VERSION_CONFLICT', what, { details });
    if (this.#ifMatch?.some(matches) === false) return refusal('If-Match does not match the current version');
    if (this.#ifNoneMatch?.some(matches) === true) return refusal('If-None-Match matches the current version');
    return undefined;
  }

  /** Whether If-Match lists this entity tag. */
  names(tag: string): boolean {
    return this.#ifMatch?.some((listed) => unquoted(listed) === tag) === true;
  }

  /** @throws LogError VERSION_CONFLICT */
  expect(isCurrent: IsCurrent | undefined, details?: ErrorDetails): void {
    const failure = this.failure(isCurrent, details);
    if (failure !== undefined) throw failure;
  }
}

/** Versions are also accepted without quotes. */
export function unquoted(tag: string): string {
  return tag.replace(/^"(.*)"$/, '$1');
}

/**
 * Checks the conditions for a resource without versions, which no entity tag matches. `*` holds for If-Match, since the
 * route reports a missing resource by itself. For the same reason `If-None-Match: *` never allows a DELETE.
 * @throws LogError VERSION_CONFLICT
 */
export function expectNoVersion(method: string, headers: IncomingHttpHeaders): void {
  const ifMatch = headers['if-match'];
  if (ifMatch !== undefined && ifMatch !== '*') {
    throw new LogError('VERSION_CONFLICT', 'this resource has no version that If-Match could match');
  }
  if (method === 'DELETE' && headers['if-none-match'] === '*') {
    throw new LogError('VERSION_CONFLICT', 'If-None-Match: * allows no DELETE');
  }
}
