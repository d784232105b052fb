/** Finds the holder of a token that an issuer signed: a JSON Web Token. */
import type { Env } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import type { Author } from '../../features/stored-schedules/index.ts';
import type { AccessState, Revocation } from '../../machines/index.ts';
import {
  ISSUER_CLOCK_MS,
  ISSUER_TOKEN_MS_MAX,
  type IssuerSettings,
  LogError,
  NO_RIGHTS,
  OWN_TOKEN_MS_MAX,
  type PublicKey,
  type Rights,
  rightsOf,
  shown,
} from '../../protocol/index.ts';
import { commonPermissions, grantedPermissions, grantingClaims } from './grants.ts';
import type { IssuerKeys } from './issuer-keys.ts';
import type { Holder } from './principal.ts';
import { headOf, type VerifiedToken, verified } from './signatures.ts';
import { digestOf } from './tokens.ts';

/** How many verified tokens are cached. */
const CHECKED_MAX = 10_000;

/** A token with a valid signature and valid claims. */
interface CheckedToken {
  /** The name of the issuer. */
  readonly issuer: string;
  readonly subject: string;
  /** The issue time by the issuer's clock, or by this node's if it saw the token earlier. */
  readonly issuedAtMs: number;
  /** The time until which this node accepts the token. */
  readonly expiresAtMs: number;
  readonly claims: Readonly<Record<string, unknown>>;
  /** The claim `logdrive`. */
  readonly wanted: Rights | undefined;
  /** The key that signed the token. */
  readonly key: PublicKey;
}

type IssuerAuthor = Extract<Author, { readonly kind: 'issuer' }>;

export interface IssuerTokensParts {
  readonly env: Env;
  readonly keys: IssuerKeys;
  access(): AccessState;
  clusterId(): string | undefined;
}

export class IssuerTokens {
  readonly #parts: IssuerTokensParts;
  /** The verified tokens by digest, the oldest first. */
  readonly #checked = new Map<string, CheckedToken>();
  /** Serializes signature checks, because they run in the thread pool that also flushes the log. */
  readonly #signatureChecks = new SerialQueue();
  #revocations: { readonly list: readonly Revocation[]; readonly bySubject: ReadonlyMap<string, Revocation> } = {
    list: [],
    bySubject: new Map(),
  };

  constructor(parts: IssuerTokensParts) {
    this.#parts = parts;
  }

  /** The version of the fetched keys. When it changes, the result of rightsIn() may change. */
  get keysVersion(): number {
    return this.#parts.keys.version;
  }

  /** Called at every tick of the node. */
  tick(): void {
    const { keys, access } = this.#parts;
    keys.tick(access().issuers);
  }

  /** @throws LogError UNAUTHENTICATED; TIMEOUT while the keys of its issuer cannot be fetched. */
  async holderOf(text: string): Promise<Holder> {
    const digest = digestOf(text).toString('base64');
    const token = this.#find(digest) ?? (await this.#check(text, digest));
    const { issuer, subject, issuedAtMs, expiresAtMs, claims } = token;
    const name = `${issuer}:${subject}`;
    return {
      name,
      kind: 'issuer',
      expiresAtMs,
      rightsIn: (access) => this.#rightsIn(access, token),
      authorIn: ({ issuers }) => {
        const grants = issuers.find((one) => one.name === issuer)?.grants ?? [];
        return { name, kind: 'issuer', issuedAtMs, claims: grantingClaims(grants, claims) };
      },
    };
  }

  /**
   * The author of a stored schedule outlives its token and the token's key. The permissions that the token has claimed
   * were checked when the schedule was stored, and cannot change.
   */
  holderOfAuthor(author: IssuerAuthor): Holder {
    const rightsIn = (access: AccessState): Rights | undefined => {
      const issuer = access.issuers.find(({ name }) => author.name.startsWith(`${name}:`));
      if (issuer === undefined || this.isAuthorRevoked(access, author)) return undefined;
      return grantedPermissions(issuer.grants, author.claims);
    };
    return { name: author.name, kind: 'issuer', rightsIn };
  }

  isAuthorRevoked(access: AccessState, { name, issuedAtMs }: IssuerAuthor): boolean {
    // The name of an issuer contains no colon.
    const at = name.indexOf(':');
    return this.#isRevoked(access, { issuer: name.slice(0, at), subject: name.slice(at + 1), issuedAtMs });
  }

  #isRevoked({ revocations }: AccessState, token: Pick<CheckedToken, 'issuer' | 'subject' | 'issuedAtMs'>): boolean {
    if (revocations !== this.#revocations.list) {
      const bySubject = new Map(revocations.map((row) => [rowOf(row.issuer, row.subject), row]));
      this.#revocations = { list: revocations, bySubject };
    }
    const revocation = this.#revocations.bySubject.get(rowOf(token.issuer, token.subject));
    return revocation !== undefined && token.issuedAtMs <= revocation.issuedBeforeMs;
  }

  /** Returns undefined if the token's key was removed, or the tokens of its subject were revoked. */
  #rightsIn(access: AccessState, token: CheckedToken): Rights | undefined {
    const { claims, wanted } = token;
    const issuer = access.issuers.find(({ name }) => name === token.issuer);
    if (issuer === undefined || !this.#hasKey(issuer, token) || this.#isRevoked(access, token)) return undefined;
    const granted = grantedPermissions(issuer.grants, claims);
    if (wanted === undefined) return isOwn(issuer) ? NO_RIGHTS : granted;
    return commonPermissions(granted, wanted);
  }

  async #check(text: string, digest: string): Promise<CheckedToken> {
    const { env, keys, access, clusterId } = this.#parts;
    const nowMs = env.clock.nowMs();
    const head = await headOf(text);
    const issuer = access().issuers.find(({ iss }) => iss === head.iss);
    if (issuer === undefined) {
      throw refusal(`The cluster has no issuer with \`iss\` ${shown(head.iss)}.`, '`logdrive issuer add` adds one.');
    }
    const found = await keys.find(issuer, head.kid);
    let isSigned = false;
    const checkWith = (candidates: readonly PublicKey[]): Promise<CheckedToken> => {
      return this.#signatureChecks.run(async () => {
        const known = this.#find(digest);
        if (known !== undefined) return known;
        const signed = await verified(text, head, candidates);
        isSigned = true;
        const token = tokenOf(issuer, signed, { clusterId: clusterId(), nowMs });
        this.#checked.set(digest, token);
        const [oldest] = this.#checked.keys();
        if (this.#checked.size > CHECKED_MAX) this.#checked.delete(oldest!);
        return token;
      });
    };
    try {
      return await checkWith(found);
    } catch (error) {
      // A new key may have no id, or the id of the old one.
      const fresh = isSigned ? found : await keys.refreshed(issuer);
      if (fresh === found) throw error;
      return await checkWith(fresh);
    }
  }

  /** Returns a cached token if it has not expired and its issuer still has its key. */
  #find(digest: string): CheckedToken | undefined {
    const token = this.#checked.get(digest);
    if (token === undefined) return undefined;
    const { env, access } = this.#parts;
    const issuer = access().issuers.find(({ name }) => name === token.issuer);
    if (issuer !== undefined && this.#hasKey(issuer, token) && env.clock.nowMs() < token.expiresAtMs) return token;
    this.#checked.delete(digest);
    return undefined;
  }

  #hasKey(issuer: IssuerSettings, { key }: CheckedToken): boolean {
    return this.#parts.keys.known(issuer).some(({ x, y, n }) => x === key.x && y === key.y && n === key.n);
  }
}

/** Whether the issuer is an application of the operator rather than an identity provider. */
export function isOwn({ name, iss }: IssuerSettings): boolean {
  return iss === name;
}

/** Returns a unique key, because the name of an issuer contains no space. */
function rowOf(issuer: string, subject: string): string {
  return `${issuer} ${subject}`;
}

function tokenOf(
  issuer: IssuerSettings,
  { claims, key }: VerifiedToken,
  { clusterId, nowMs }: { readonly clusterId: string | undefined; readonly nowMs: number },
): CheckedToken {
  const { sub, aud, iat, exp, nbf = iat, logdrive } = claims;
  const audience = issuer.aud ?? clusterId;
  if (aud !== audience && !(Array.isArray(aud) && aud.includes(audience))) {
    const next = isOwn(issuer) ? 'Sign it with a key of this cluster.' : '`logdrive issuer ls` shows the audience.';
    throw refusal(`The token is for ${shown(aud)}; its \`aud\` must be ${shown(audience)}.`, next);
  }
  if (typeof sub !== 'string' || typeof iat !== 'number' || typeof exp !== 'number' || typeof nbf !== 'number') {
    throw refusal('The token lacks a claim.', 'It needs `sub`, `iat` and `exp`.');
  }
  const lifeMsMax = isOwn(issuer) ? OWN_TOKEN_MS_MAX : ISSUER_TOKEN_MS_MAX;
  if ((exp - iat) * 1_000 > lifeMsMax) {
    throw refusal('The token lives too long.', `Sign it for at most ${lifeMsMax / 3_600_000} h.`);
  }
  if (Math.max(iat, nbf) * 1_000 > nowMs + ISSUER_CLOCK_MS) {
    throw refusal('The token is not valid yet.', 'Compare the clocks of its issuer and of this node.');
  }
  const expiresAtMs = exp * 1_000 + ISSUER_CLOCK_MS;
  if (expiresAtMs <= nowMs) throw expired(nowMs - expiresAtMs);
  return {
    issuer: issuer.name,
    subject: sub,
    issuedAtMs: Math.min(iat * 1_000, nowMs),
    expiresAtMs,
    claims,
    wanted: logdrive === undefined ? undefined : rightsOf(Object(logdrive), 'logdrive.'),
    key,
  };
}

/** @param lateMs The time since this node stopped accepting the token. */
function expired(lateMs: number): LogError {
  const seconds = Math.round((lateMs + ISSUER_CLOCK_MS) / 1_000);
  return refusal(`The token expired ${seconds} s ago.`, 'Get a new one; if this one is new, compare the clocks.');
}

function refusal(what: string, next: string): LogError {
  return new LogError('UNAUTHENTICATED', `${what} ${next}`);
}
