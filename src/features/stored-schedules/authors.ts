/** What stored schedules need to know about callers. The API provides it, because only the API knows permissions. */
import type { AppendRequest } from '../../broker/api.ts';
import type { LogError, Rights } from '../../protocol/index.ts';
import type { Author } from './machine/index.ts';

/** What a run needs permissions on. */
export interface RunResources {
  readonly name: string;
  readonly topic: string;
  readonly key: Uint8Array | undefined;
}

/** The caller of an operation. */
export interface ScheduleCaller {
  readonly author: Author;
  readonly rights: Rights;
  /** @throws LogError FORBIDDEN, TOPIC_NOT_FOUND */
  expectMayRun(run: RunResources): void;
  /** Audits a refusal, and returns its error. */
  deny(right: keyof Rights, on: string): LogError;
}

export interface Authors {
  /** Checks the permissions that the author has now. @throws LogError */
  expectMayRun(author: Author, run: RunResources): void;
  /** Whether the catalog says that the tokens with which the author has logged in are revoked. */
  isRevoked(author: Author): boolean;
  /** Appends as if the author had sent the request, with its permissions and quota. */
  append(author: Author, request: AppendRequest): Promise<unknown>;
}
