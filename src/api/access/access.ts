/** Operations on users, their tokens, and token issuers. Each change is a command in the catalog's log. */

import type { Context } from '../../broker/feature.ts';
import { limitReached } from '../../broker/limit-reached.ts';
import { versionsOf } from '../../broker/versions.ts';
import type { CatalogCommand, CatalogOutcome, StoredUser } from '../../machines/index.ts';
import {
  type ACCESS_OPERATIONS,
  type FieldsOf,
  type Handlers,
  ISSUER_CLOCK_MS,
  ISSUER_TOKEN_MS_MAX,
  ISSUERS_MAX,
  type IssuerSettings,
  LINK_SESSION_MS,
  LogError,
  type NewToken,
  nameProblem,
  type PublicKey,
  REVOCATIONS_MAX,
  type ResultOf,
  rightsOf,
  shown,
  TOKENS_PER_USER_MAX,
  USER_SESSION_MS,
  USERS_MAX,
  type UserInfo,
} from '../../protocol/index.ts';
import type { Overviews } from '../overview/overviews.ts';
import { isOwn } from './issuer-tokens.ts';
import type { OwnerSessions } from './owner-sessions.ts';
import type { Principal } from './principal.ts';
import { algorithmsOf } from './signatures.ts';
import { makeSession, makeToken, storedTokenOf } from './tokens.ts';

export interface AccessParts extends Pick<Context, 'env' | 'host' | 'topics'> {
  readonly ownerSessions: OwnerSessions;
  readonly overviews: Pick<Overviews, 'tokenUses'>;
}

/** The operations about the caller itself get it as an argument, from their rules in ../operations.ts. */
export class Access implements Handlers<Omit<typeof ACCESS_OPERATIONS, 'whoami' | 'createSession' | 'endSession'>> {
  readonly #parts: AccessParts;

  constructor(parts: AccessParts) {
    this.#parts = parts;
  }

  setUser({ user: name, quota = {}, ifVersion, ...given }: FieldsOf<'setUser'>): Promise<UserInfo> {
    return this.#setUser({ kind: 'set-user', name, rights: rightsOf(given, ''), quota }, ifVersion);
  }

  async importUser(fields: FieldsOf<'importUser'>): Promise<UserInfo> {
    const { user: name, quota = {}, tokens: given, ifVersion, ...others } = fields;
    const tokens = given.map(storedTokenOf);
    if (tokens.length > TOKENS_PER_USER_MAX || new Set(tokens.map(({ id }) => id)).size < tokens.length) {
      throw new LogError('INVALID', `A user has at most ${TOKENS_PER_USER_MAX} tokens, each with its own id.`);
    }
    return await this.#setUser({ kind: 'set-user', name, rights: rightsOf(others, ''), quota, tokens }, ifVersion);
  }

  async #setUser(
    command: Extract<CatalogCommand, { kind: 'set-user' }>,
    ifVersion: string | undefined,
  ): Promise<UserInfo> {
    const { name } = command;
    expectName('user', name);
    const outcome = await this.#parts.topics.change(command, undefined, ifVersion);
    if (outcome === 'exists') throw new LogError('INVALID', `A token of user "${name}" belongs to another user here.`);
    if (outcome !== 'done') throw refusal('user', name, outcome);
    return infoOf(this.#user(name));
  }

  exportUser({ user }: FieldsOf<'exportUser'>): ResultOf<'exportUser'> {
    const { name, rights, quota, tokens } = this.#user(user);
    return { name, ...rights, quota, tokens };
  }

  /** With `uses`, this also asks the other nodes when each token was last used. */
  async listUsers({ uses: isWithUses }: FieldsOf<'listUsers'>): Promise<ResultOf<'listUsers'>> {
    const uses = isWithUses === true ? await this.#parts.overviews.tokenUses() : new Map<string, number>();
    const { users } = this.#parts.host.catalog.access;
    const withUses = ({ tokens, ...user }: UserInfo): UserInfo => {
      return { ...user, tokens: tokens.map((token) => ({ ...token, usedAtMs: uses.get(token.id) })) };
    };
    return { users: users.map((user) => withUses(infoOf(user))), versions: versionsOf(users) };
  }

  async deleteUser({ user: name }: FieldsOf<'deleteUser'>): Promise<object> {
    const outcome = await this.#parts.topics.change({ kind: 'delete-user', name });
    if (outcome !== 'done') throw refusal('user', name, outcome);
    return { user: name };
  }

  async createToken({ user: name, expiresInMs }: FieldsOf<'createToken'>): Promise<ResultOf<'createToken'>> {
    const { token, stored } = makeToken(name, this.#parts.env, expiresInMs);
    const outcome = await this.#parts.topics.change({ kind: 'add-token', name, token: stored });
    if (outcome === 'too-many') {
      throw limitReached(`User "${name}"`, TOKENS_PER_USER_MAX, 'tokens', 'delete one that is not used');
    }
    if (outcome !== 'done') throw refusal('user', name, outcome);
    const { id, createdAtMs, expiresAtMs } = stored;
    return { id, token, createdAtMs, expiresAtMs };
  }

  async deleteToken({ user: name, token: id }: FieldsOf<'deleteToken'>): Promise<object> {
    const outcome = await this.#parts.topics.change({ kind: 'delete-token', name, id });
    if (outcome !== 'done') throw new LogError('NOT_FOUND', `User "${name}" has no token with this id.`);
    return { user: name, token: id };
  }

  /**
   * Exchanges a token for a session. A link, which is a session of at most a minute, can be exchanged once for a longer
   * one.
   */
  async createSession(
    { kind, identity: { name }, token }: Principal,
    { expiresInMs = USER_SESSION_MS }: FieldsOf<'createSession'>,
  ): Promise<ResultOf<'createSession'>> {
    const former = token !== undefined && 'madeWith' in token ? token : undefined;
    if (former !== undefined && former.expiresAtMs - former.createdAtMs > LINK_SESSION_MS) {
      throw new LogError('FORBIDDEN', 'A session cannot make another one: log in with a token.');
    }
    // The result would be another link, so the exchange could be repeated forever.
    if (former !== undefined && expiresInMs <= LINK_SESSION_MS) {
      const what = `A link cannot make another link: ask for a session of more than ${LINK_SESSION_MS} ms`;
      throw new LogError('FORBIDDEN', `${what}, or log in with a token.`);
    }
    const forMs = Math.min(expiresInMs, USER_SESSION_MS);
    if (kind === 'owner') {
      if (former !== undefined && !this.#parts.ownerSessions.end(former.id)) throw tokenSpent();
      return answerOf(this.#parts.ownerSessions.create(forMs));
    }
    if (token === undefined) {
      throw new LogError('INVALID', `Only users have sessions, and "${name}" is not a user: use its credential.`);
    }
    const madeWith = former?.madeWith ?? token.id;
    const endsAtMs = this.#user(name).tokens.find(({ id }) => id === madeWith)?.expiresAtMs;
    const made = makeSession(madeWith, this.#parts.env, { expiresInMs: forMs, endsAtMs });
    const instead = former === undefined ? {} : { instead: former.id };
    const outcome = await this.#parts.topics.change({ kind: 'add-session', name, session: made.stored, ...instead });
    if (outcome !== 'done') throw tokenSpent();
    return answerOf(made);
  }

  /** Logs out. */
  async endSession({ kind, identity: { name }, token }: Principal): Promise<object> {
    if (token === undefined || !('madeWith' in token)) {
      throw new LogError('INVALID', 'The caller has no session that could end.');
    }
    if (kind !== 'owner') return await this.deleteToken({ user: name, token: token.id });
    this.#parts.ownerSessions.end(token.id);
    return {};
  }

  async setIssuer(given: FieldsOf<'setIssuer'>): Promise<ResultOf<'setIssuer'>> {
    const { issuer: name, iss, aud, jwksUrl, keys = [], grants = [], ifVersion } = given;
    expectName('issuer', name);
    const all = { name, iss, aud, keys, jwksUrl, grants };
    const issuer = { ...all, keys: usableKeys(all) };
    const outcome = await this.#parts.topics.change({ kind: 'set-issuer', issuer }, undefined, ifVersion);
    if (outcome === 'exists') throw new LogError('INVALID', `Another issuer has the same \`iss\`: ${shown(iss)}.`);
    if (outcome !== 'done') throw refusal('issuer', name, outcome);
    return issuer;
  }

  listIssuers(): ResultOf<'listIssuers'> {
    const { issuers } = this.#parts.host.catalog.access;
    return { issuers, versions: versionsOf(issuers) };
  }

  async deleteIssuer({ issuer: name }: FieldsOf<'deleteIssuer'>): Promise<object> {
    const outcome = await this.#parts.topics.change({ kind: 'delete-issuer', name });
    if (outcome !== 'done') throw refusal('issuer', name, outcome);
    return { issuer: name };
  }

  async revokeSubject({ issuer, subject }: FieldsOf<'revokeSubject'>): Promise<object> {
    const issuedBeforeMs = this.#parts.env.clock.nowMs();
    const endsAtMs = issuedBeforeMs + ISSUER_TOKEN_MS_MAX + 2 * ISSUER_CLOCK_MS;
    const revocation = { issuer, subject, issuedBeforeMs, endsAtMs };
    const outcome = await this.#parts.topics.change({ kind: 'revoke-subject', revocation });
    if (outcome === 'too-many') {
      const what = `Tokens of ${REVOCATIONS_MAX} subjects are revoked, and no more are allowed`;
      throw new LogError('INVALID', `${what}: take the key out of issuer "${issuer}", which ends all of its tokens.`);
    }
    if (outcome !== 'done') throw refusal('issuer', issuer, outcome);
    return { issuer, subject };
  }

  #user(name: string): StoredUser {
    const user = this.#parts.host.catalog.access.users.find((other) => other.name === name);
    if (user === undefined) throw refusal('user', name, 'not-found');
    return user;
  }
}

function answerOf({ token, stored }: ReturnType<typeof makeSession>): NewToken {
  const { id, createdAtMs, expiresAtMs } = stored;
  return { id, token, createdAtMs, expiresAtMs };
}

function tokenSpent(): LogError {
  return new LogError('UNAUTHENTICATED', 'The token was used up or deleted meanwhile.');
}

function infoOf({ name, rights, quota, tokens }: StoredUser): UserInfo {
  const known = tokens.map(({ id, createdAtMs, expiresAtMs }) => ({ id, createdAtMs, expiresAtMs }));
  return { name, ...rights, quota, tokens: known };
}

const LIMITS = { user: USERS_MAX, issuer: ISSUERS_MAX } as const;

function expectName(kind: 'user' | 'issuer', name: string): void {
  const problem = nameProblem(kind, name);
  if (problem !== undefined) throw new LogError('INVALID', problem);
}

/** Returns the keys whose signatures nodes accept. @throws LogError INVALID if there is none. */
function usableKeys(issuer: IssuerSettings): readonly PublicKey[] {
  const { keys, jwksUrl } = issuer;
  if ((keys.length === 0) === (jwksUrl === undefined)) {
    throw new LogError('INVALID', 'An issuer has either `keys`, or `jwksUrl`, where nodes find them.');
  }
  if (jwksUrl !== undefined) {
    const { protocol, username, password } = URL.parse(jwksUrl) ?? ({} as Partial<URL>);
    if (protocol !== 'https:' || username !== '' || password !== '') {
      throw new LogError('INVALID', '`jwksUrl` is a URL that begins with https://, without user and password.');
    }
    if (isOwn(issuer)) throw new LogError('INVALID', 'An issuer with `jwksUrl` has another `iss` than its own name.');
  }
  const usable = keys.filter((key) => algorithmsOf(key).length > 0);
  if (isOwn(issuer) && !keys.every((key) => algorithmsOf(key).includes('EdDSA'))) {
    throw new LogError('INVALID', 'An issuer whose `iss` is its own name has only keys of type Ed25519.');
  }
  // The key set of an identity provider may also have encryption keys and other key types (RFC 7517).
  if (usable.length > 0 || jwksUrl !== undefined) return usable;
  const found = keys.map(({ kty, crv, use, alg }) => [kty, crv, use, alg].filter(Boolean).join(' ')).join(', ');
  const kinds = 'keys that sign with EdDSA (Ed25519), ES256 (P-256) or RS256 (RSA)';
  throw new LogError('INVALID', `None of the keys can be used: nodes accept ${kinds}, not ${shown(found)}.`);
}

function refusal(kind: 'user' | 'issuer', name: string, outcome: CatalogOutcome): LogError {
  switch (outcome) {
    case 'not-found':
      return new LogError('NOT_FOUND', `There is no ${kind} "${name}".`);
    case 'last':
      return new LogError(
        'INVALID',
        `Without ${kind} "${name}" the cluster has no administrator: give another user the permission "admin" first.`,
      );
    case 'too-many':
      return limitReached('The cluster', LIMITS[kind], `${kind}s`, 'delete one that is not used');
    default:
      return new LogError('INTERNAL', `The catalog refused ${kind} "${name}": ${outcome}.`);
  }
}
