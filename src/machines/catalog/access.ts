/**
 * Users, their tokens, and issuers of tokens: the part of the catalog that decides which callers the cluster accepts.
 * Immutable: a command makes a new state, so that a snapshot and a running check keep the one that they have.
 *
 * Only digests of tokens are here. A token has 256 random bits, so that a plain SHA-256 does not reveal it.
 */
import {
  ISSUERS_MAX,
  type IssuerSettings,
  type Quota,
  REVOCATIONS_MAX,
  type Rights,
  SESSIONS_PER_USER_MAX,
  type StoredSession,
  type StoredToken,
  TOKENS_PER_USER_MAX,
  USERS_MAX,
} from '../../protocol/index.ts';
import type { AppliedAt } from '../machine.ts';
import type { CatalogOutcome } from './types.ts';

export type { StoredSession, StoredToken };

export interface StoredUser {
  readonly name: string;
  readonly rights: Rights;
  readonly quota: Quota;
  readonly tokens: readonly StoredToken[];
  /** The user's browser sessions, oldest first. The field is absent if there never were any. */
  readonly sessions?: readonly StoredSession[] | undefined;
}

/** Invalidates the tokens of a subject that were issued before a given time. */
export interface Revocation {
  readonly issuer: string;
  readonly subject: string;
  readonly issuedBeforeMs: number;
  /** The time at which the last such token has expired, so that the row can be removed. */
  readonly endsAtMs: number;
}

export interface AccessState {
  readonly users: readonly StoredUser[];
  readonly issuers: readonly IssuerSettings[];
  readonly revocations: readonly Revocation[];
}

export const NO_ACCESS: AccessState = { users: [], issuers: [], revocations: [] };

export type AccessCommand =
  /** Creates a user, or replaces the permissions and quota of one. */
  | {
      readonly kind: 'set-user';
      readonly name: string;
      readonly rights: Rights;
      readonly quota: Quota;
      /** Replaces the user's tokens. If it is absent, the user keeps them. */
      readonly tokens?: readonly StoredToken[] | undefined;
    }
  | { readonly kind: 'delete-user'; readonly name: string }
  | { readonly kind: 'add-token'; readonly name: string; readonly token: StoredToken }
  /** Also deletes a session with this id, or those that were made with the token. */
  | { readonly kind: 'delete-token'; readonly name: string; readonly id: string }
  | {
      readonly kind: 'add-session';
      readonly name: string;
      readonly session: StoredSession;
      /** The id of the session that was exchanged for it. */
      readonly instead?: string | undefined;
    }
  | { readonly kind: 'set-issuer'; readonly issuer: IssuerSettings }
  | { readonly kind: 'delete-issuer'; readonly name: string }
  | { readonly kind: 'revoke-subject'; readonly revocation: Revocation };

export function applyToAccess(
  state: AccessState,
  command: AccessCommand,
  at: AppliedAt,
): { readonly state: AccessState; readonly outcome: CatalogOutcome } {
  const changes = changesBy(state, command, at);
  if (typeof changes === 'string') return { state, outcome: changes };
  const changed = { ...state, ...changes };
  // Users and issuers would be left, and none of them could change users any more.
  const isLockedOut = hasAdministrator(state) && !hasAdministrator(changed) && !isEmpty(changed);
  return isLockedOut ? { state, outcome: 'last' } : { state: changed, outcome: 'done' };
}

/** The lists that a command replaces, or why it changes nothing. */
function changesBy(
  { users, issuers, revocations }: AccessState,
  command: AccessCommand,
  { appendTimeMs }: AppliedAt,
): Partial<AccessState> | CatalogOutcome {
  const user = 'name' in command ? users.find(({ name }) => name === command.name) : undefined;
  const withTokens = (owner: StoredUser, tokens: readonly StoredToken[]): Partial<AccessState> => ({
    users: replaced(users, owner, { ...owner, tokens, ...sessionsWith(tokens, owner) }),
  });
  switch (command.kind) {
    case 'set-user': {
      const { name, rights, quota, tokens = user?.tokens ?? [] } = command;
      if (user === undefined && users.length >= USERS_MAX) return 'too-many';
      if (command.tokens?.some(({ id }) => isTaken(users, id, name))) return 'exists';
      const sessions = sessionsWith(tokens, user);
      return { users: replaced(users, user, { name, rights, quota, tokens, ...sessions }) };
    }
    case 'delete-user':
      return user === undefined ? 'not-found' : { users: users.filter((other) => other !== user) };
    case 'add-token': {
      if (user === undefined) return 'not-found';
      if (isTaken(users, command.token.id)) return 'exists';
      const isFull = user.tokens.length >= TOKENS_PER_USER_MAX;
      const kept = isFull
        ? user.tokens.filter(({ expiresAtMs = Infinity }) => expiresAtMs > appendTimeMs)
        : user.tokens;
      return kept.length >= TOKENS_PER_USER_MAX ? 'too-many' : withTokens(user, [...kept, command.token]);
    }
    case 'delete-token': {
      // This is never refused, because a leaked token must be removed at once.
      const kept = user?.tokens.filter(({ id }) => id !== command.id) ?? [];
      if (user !== undefined && kept.length < user.tokens.length) return withTokens(user, kept);
      const sessions = user?.sessions?.filter(({ id }) => id !== command.id) ?? [];
      if (user === undefined || sessions.length === (user.sessions?.length ?? 0)) return 'not-found';
      return { users: replaced(users, user, { ...user, sessions }) };
    }
    case 'add-session':
      return withSession(users, user, command, appendTimeMs);
    case 'set-issuer': {
      const before = issuers.find(({ name }) => name === command.issuer.name);
      if (before === undefined && issuers.length >= ISSUERS_MAX) return 'too-many';
      // If two issuers had the same claim, a token would belong to both.
      if (issuers.some((other) => other !== before && other.iss === command.issuer.iss)) return 'exists';
      return { issuers: replaced(issuers, before, command.issuer) };
    }
    case 'delete-issuer': {
      // Its revocations stay until they end: the issuer may come back with the same keys.
      const kept = issuers.filter(({ name }) => name !== command.name);
      return kept.length === issuers.length ? 'not-found' : { issuers: kept };
    }
    case 'revoke-subject':
      return withRevocation({ issuers, revocations }, command.revocation, appendTimeMs);
    default:
      return command satisfies never;
  }
}

function withSession(
  users: AccessState['users'],
  user: StoredUser | undefined,
  { session, instead }: Extract<AccessCommand, { readonly kind: 'add-session' }>,
  appendTimeMs: number,
): Partial<AccessState> | CatalogOutcome {
  // The token may have been deleted meanwhile, or the session exchanged by somebody else.
  if (user?.tokens.some(({ id }) => id === session.madeWith) !== true) return 'not-found';
  if (isTaken(users, session.id)) return 'exists';
  const { sessions = [] } = user;
  if (instead !== undefined && !sessions.some(({ id }) => id === instead)) return 'not-found';
  const valid = sessions.filter(({ id, expiresAtMs }) => id !== instead && expiresAtMs > appendTimeMs);
  const kept = [...valid, session].slice(-SESSIONS_PER_USER_MAX);
  return { users: replaced(users, user, { ...user, sessions: kept }) };
}

function withRevocation(
  { issuers, revocations }: Pick<AccessState, 'issuers' | 'revocations'>,
  revocation: Revocation,
  appendTimeMs: number,
): Partial<AccessState> | CatalogOutcome {
  if (!issuers.some(({ name }) => name === revocation.issuer)) return 'not-found';
  const isSame = ({ issuer, subject }: Revocation): boolean =>
    issuer === revocation.issuer && subject === revocation.subject;
  const others = revocations.filter((other) => other.endsAtMs > appendTimeMs && !isSame(other));
  if (others.length >= REVOCATIONS_MAX) return 'too-many';
  // The clocks of nodes differ, and what was revoked stays revoked.
  const before = revocations.find(isSame);
  const isLater = before === undefined || before.issuedBeforeMs <= revocation.issuedBeforeMs;
  return { revocations: [...others, isLater ? revocation : before] };
}

/** Returns the user's `sessions` field with only the sessions that were created with one of these tokens. */
function sessionsWith(tokens: readonly StoredToken[], user: StoredUser | undefined): Pick<StoredUser, 'sessions'> {
  if (user?.sessions === undefined) return {};
  return { sessions: user.sessions.filter(({ madeWith }) => tokens.some(({ id }) => id === madeWith)) };
}

/** Replaces a row at its position, so that lists keep their order. If `before` is undefined, it appends the row. */
function replaced<Row>(rows: readonly Row[], before: Row | undefined, row: Row): readonly Row[] {
  return before === undefined ? [...rows, row] : rows.map((other) => (other === before ? row : other));
}

/** Whether a user, other than that of this name, has a token or a session with this id. */
function isTaken(users: readonly StoredUser[], tokenId: string, except?: string): boolean {
  const isSame = ({ id }: { readonly id: string }): boolean => id === tokenId;
  return users.some(({ name, tokens, sessions }) => {
    return name !== except && (tokens.some(isSame) || sessions?.some(isSame) === true);
  });
}

function hasAdministrator({ users, issuers }: AccessState): boolean {
  return (
    users.some(({ rights }) => rights.admin === true) ||
    issuers.some(({ grants }) => grants.some(({ admin }) => admin === true))
  );
}

function isEmpty({ users, issuers }: AccessState): boolean {
  return users.length + issuers.length === 0;
}

export function isAccessCommand(command: { readonly kind: string }): command is AccessCommand {
  return Object.hasOwn(KINDS, command.kind);
}

const KINDS: Readonly<Record<AccessCommand['kind'], true>> = {
  'set-user': true,
  'delete-user': true,
  'add-token': true,
  'delete-token': true,
  'add-session': true,
  'set-issuer': true,
  'delete-issuer': true,
  'revoke-subject': true,
};

/** Whether a value of one of these kinds has the fields that applying it needs. */
export function isWellFormedAccessCommand(command: Readonly<Record<string, unknown>>): boolean {
  const { kind, name, id, rights, quota, tokens, token, session, issuer, revocation } = command;
  switch (kind as AccessCommand['kind']) {
    case 'set-user':
      return (
        typeof name === 'string' &&
        isObject(rights) &&
        isObject(quota) &&
        (tokens === undefined || (Array.isArray(tokens) && tokens.every(isStoredToken)))
      );
    case 'delete-user':
    case 'delete-issuer':
      return typeof name === 'string';
    case 'add-token':
      return typeof name === 'string' && isStoredToken(token);
    case 'delete-token':
      return typeof name === 'string' && typeof id === 'string';
    case 'add-session':
      return typeof name === 'string' && isStoredToken(session);
    case 'set-issuer':
      return (
        isObject(issuer) &&
        typeof issuer.name === 'string' &&
        typeof issuer.iss === 'string' &&
        [issuer.keys, issuer.grants].every((list) => Array.isArray(list) && list.every(isObject))
      );
    case 'revoke-subject':
      return isObject(revocation) && typeof revocation.issuer === 'string';
    default:
      return false;
  }
}

function isStoredToken(value: unknown): boolean {
  return isObject(value) && typeof value.id === 'string' && typeof value.hash === 'string';
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}
