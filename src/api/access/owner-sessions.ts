/**
 * Browser sessions of users who can read the data directory of this node. Like the token in that directory, they are
 * accepted by this node alone, until it stops.
 */
import type { Env } from '../../base/env.ts';
import { ALL_RIGHTS, SESSIONS_PER_USER_MAX, type StoredSession } from '../../protocol/index.ts';
import type { Holder } from './principal.ts';
import { isToken, makeSession, tokenId } from './tokens.ts';

export class OwnerSessions {
  readonly #env: Pick<Env, 'clock' | 'random'>;
  #sessions: readonly StoredSession[] = [];

  constructor(env: Pick<Env, 'clock' | 'random'>) {
    this.#env = env;
  }

  /** Creates a session. Above the limit, it evicts the oldest one. */
  create(expiresInMs: number): ReturnType<typeof makeSession> {
    const made = makeSession('owner', this.#env, { expiresInMs });
    this.#sessions = [...this.#sessions, made.stored].slice(-SESSIONS_PER_USER_MAX);
    return made;
  }

  /** @returns false if the session had already ended. */
  end(id: string): boolean {
    const left = this.#sessions.filter((session) => session.id !== id);
    const isEnded = left.length < this.#sessions.length;
    this.#sessions = left;
    return isEnded;
  }

  holderOf(token: string): Holder | undefined {
    const session = this.#sessions.find(({ id }) => id === tokenId(token));
    if (session === undefined || !isToken(token, session)) return undefined;
    return {
      name: 'owner',
      kind: 'owner',
      expiresAtMs: session.expiresAtMs,
      token: session,
      rightsIn: () => (this.#sessions.includes(session) ? ALL_RIGHTS : undefined),
    };
  }
}
