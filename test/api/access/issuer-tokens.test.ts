import { createHmac } from 'node:crypto';
import { beforeEach, describe, expect, test } from 'vitest';
import { IssuerKeys } from '../../../src/api/access/issuer-keys.ts';
import { IssuerTokens } from '../../../src/api/access/issuer-tokens.ts';
import { type SigningKey, tokenMinterIn } from '../../../src/client/tokens/minter.ts';
import { type AccessState, NO_ACCESS } from '../../../src/machines/index.ts';
import type { IssuerSettings, Rights } from '../../../src/protocol/index.ts';
import { type LogLine, SimTime, simEnv } from '../../broker/support/sim-env.ts';
import { TestSigner } from '../../support/test-signer.ts';

const HOUR_MS = 3_600_000;
const URL_OF_KEYS = 'https://login.example/keys';

const web = new TestSigner();
const staff = { es: new TestSigner('ES256', 'es'), rs: new TestSigner('RS256', 'rs') };

const WEB: IssuerSettings = { name: 'web', iss: 'web', keys: [web.publicKey], grants: [{ read: ['prices.*'] }] };
const STAFF: IssuerSettings = {
  name: 'staff',
  iss: 'https://login.example',
  aud: 'logdrive',
  keys: [staff.es.publicKey, staff.rs.publicKey],
  grants: [{ monitor: true }, { when: { groups: 'ops' }, admin: true }],
};

let time: SimTime;
let lines: LogLine[];
let access: AccessState;
let tokens: IssuerTokens;
let keys: IssuerKeys;
/** What the URL of the keys answers. */
let answers: (() => Promise<unknown>)[];

beforeEach(() => {
  time = new SimTime();
  lines = [];
  const env = simEnv(time, 1, lines);
  access = { ...NO_ACCESS, issuers: [WEB, STAFF] };
  answers = [];
  keys = new IssuerKeys(env, (url) => {
    expect(url).toBe(URL_OF_KEYS);
    return answers.shift()!();
  });
  tokens = new IssuerTokens({ env, keys, access: () => access, clusterId: () => 'cluster-1' });
});

const seconds = (ms = 0): number => (time.nowMs + ms) / 1_000;
const webClaims = (): object => ({
  iss: 'web',
  aud: 'cluster-1',
  sub: 'u42',
  iat: seconds(),
  exp: seconds(HOUR_MS),
  logdrive: { read: ['prices.eur'] },
});
const staffClaims = (): object => ({
  iss: 'https://login.example',
  aud: ['wiki', 'logdrive'],
  sub: 'ann',
  iat: seconds(),
  exp: seconds(24 * HOUR_MS),
});

/** Undefined: its holder lost them. */
async function rightsOf(token: string): Promise<Rights | undefined> {
  return (await tokens.holderOf(token)).rightsIn(access);
}

describe('a token of an issuer', () => {
  test('made by tokenMinter() gives the rights that it claims, if the issuer has them', async () => {
    const key = { ...web.privateKey.export({ format: 'jwk' }), iss: 'web', aud: 'cluster-1' } as SigningKey;
    const mint = tokenMinterIn({ nowMs: () => time.nowMs, monotonicMs: () => 0 }, key);
    const token = mint({ sub: 'u42', read: ['prices.eur', 'orders'], append: ['prices.eur'], expiresIn: '15m' });
    expect(await tokens.holderOf(token)).toMatchObject({ name: 'web:u42', kind: 'issuer' });
    expect(await rightsOf(token)).toEqual({ read: ['prices.eur'] });
  });

  test('of an own key may do nothing without the claim `logdrive`, also in a restored cluster', async () => {
    expect(await rightsOf(web.sign({ ...webClaims(), logdrive: undefined }))).toEqual({});
    access = { ...access, issuers: [{ ...WEB, aud: 'cluster-0' }] };
    expect(await rightsOf(web.sign({ ...webClaims(), aud: 'cluster-0', logdrive: undefined }))).toEqual({});
  });

  test.each(['es', 'rs'] as const)(
    'of an identity provider gives the rights of the grants that fit (%s)',
    async (kind) => {
      expect(await rightsOf(staff[kind].sign(staffClaims()))).toEqual({ monitor: true });
      const ops = { ...staffClaims(), groups: ['dev', 'ops'] };
      expect(await rightsOf(staff[kind].sign(ops))).toEqual({ admin: true });
      expect(await rightsOf(staff[kind].sign({ ...ops, logdrive: { read: ['*'] } }))).toEqual({ read: ['*'] });
    },
  );

  test.each([
    ['scope', 'openid log:read', 'log:read', true],
    ['scope', 'openid log:reader', 'log:read', false],
    ['scp', 'log:read log:write', 'log:write', true],
    ['scp', ['log:read'], 'log:read', true],
    ['team', 'log ops', 'ops', false],
    ['team', 'log ops', 'log ops', true],
    ['email_verified', true, 'true', true],
    ['email_verified', false, 'true', false],
    ['realm_access.roles', ['ops'], 'ops', true],
    ['realm_access.roles', ['dev'], 'ops', false],
    ['resource_access.my.app.roles', ['ops'], 'ops', true],
    ['https://app.example/roles', ['ops'], 'ops', true],
    ['realm_access', { roles: ['ops'] }, 'ops', false],
    ['constructor.name', undefined, 'Object', false],
  ])('fits a grant for %s %j = %s: %s', async (path, value, wanted, isFitting) => {
    access = { ...access, issuers: [{ ...STAFF, grants: [{ when: { [path]: wanted }, monitor: true }] }] };
    const nested: Record<string, object> = {
      'realm_access.roles': { realm_access: { roles: value } },
      'resource_access.my.app.roles': { resource_access: { my: 'x', 'my.app': { roles: value } } },
    };
    const claims = nested[path] ?? { [path]: value };
    expect(await rightsOf(staff.es.sign({ ...staffClaims(), ...claims }))).toEqual(isFitting ? { monitor: true } : {});
  });

  const stranger = new TestSigner();
  const asSecret = (): string => {
    const [head, claims] = [{ alg: 'HS256' }, webClaims()].map((part) =>
      Buffer.from(JSON.stringify(part)).toString('base64url'),
    );
    const signature = createHmac('sha256', web.publicKey.x!).update(`${head}.${claims}`).digest('base64url');
    return `${head}.${claims}.${signature}`;
  };
  test.each<[string, () => string, RegExp]>([
    ['another issuer', () => web.sign({ ...webClaims(), iss: 'shop' }), /no issuer with `iss` "shop".*issuer add/],
    ['another cluster', () => web.sign({ ...webClaims(), aud: 'staging' }), /for "staging".*"cluster-1".*key of this/],
    ['another audience', () => staff.es.sign({ ...staffClaims(), aud: 'wiki' }), /"wiki".*"logdrive".*issuer ls/],
    ['another key', () => stranger.sign(webClaims()), /No key of the issuer has signed/],
    ['an unknown key id', () => staff.es.sign(staffClaims(), { kid: 'old' }), /no key "old"/],
    ['the algorithm none', () => `${web.sign(webClaims(), { alg: 'none' }).replace(/[^.]+$/, '')}`, /"none"/],
    ['a public key as shared secret', asSecret, /"HS256"/],
    ['the algorithm of another key', () => staff.rs.sign(staffClaims(), { alg: 'ES256', kid: 'es' }), /signature/],
    [
      'changed claims',
      () => web.sign(webClaims()).replace(/\.[^.]+\./, web.sign(staffClaims()).match(/\.[^.]+\./)![0]),
      /./,
    ],
    ['no subject', () => web.sign({ ...webClaims(), sub: undefined }), /needs `sub`/],
    ['no end', () => web.sign({ ...webClaims(), exp: undefined }), /needs.*`exp`/],
    ['two hours', () => web.sign({ ...webClaims(), exp: seconds(2 * HOUR_MS) }), /lives too long.*1 h/],
    ['two days', () => staff.es.sign({ ...staffClaims(), exp: seconds(48 * HOUR_MS) }), /lives too long.*24 h/],
    ['the future', () => web.sign({ ...webClaims(), iat: seconds(31_000) }), /not valid yet.*clocks/],
    ['a later beginning', () => web.sign({ ...webClaims(), nbf: seconds(31_000) }), /not valid yet.*clocks/],
    ['the past', () => web.sign({ ...webClaims(), iat: seconds(-HOUR_MS), exp: seconds(-31_000) }), /expired 31 s ago/],
    ['half a token', () => web.sign(webClaims()).slice(9), /not a valid JSON Web Token.*copied whole/],
  ])('is refused with %s', async (_, token, message) => {
    await expect(tokens.holderOf(token())).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
      message: expect.stringMatching(message),
    });
  });

  test('may differ by 30 s in its clock, and ends that much later', async () => {
    await tokens.holderOf(web.sign({ ...webClaims(), iat: seconds(29_000) }));
    const text = web.sign({ ...webClaims(), iat: seconds(-HOUR_MS), exp: seconds(-29_000) });
    const { expiresAtMs } = await tokens.holderOf(text);
    expect(expiresAtMs! - time.nowMs).toBeCloseTo(1_000, 0);
    await time.advance(1_001);
    await expect(tokens.holderOf(text)).rejects.toThrow(/expired 30 s ago/);
  });

  test('ends when its subject is revoked, and a later one counts', async () => {
    // By a clock that is ahead.
    const text = web.sign({ ...webClaims(), iat: seconds(20_000) });
    await tokens.holderOf(text);
    await time.advance(10);
    const revocation = { issuer: 'web', subject: 'u42', issuedBeforeMs: time.nowMs, endsAtMs: time.nowMs + HOUR_MS };
    access = { ...access, revocations: [revocation] };
    expect(await rightsOf(text)).toBeUndefined();
    expect(await rightsOf(web.sign({ ...webClaims(), sub: 'u43' }))).toBeDefined();
    await time.advance(10);
    expect(await rightsOf(web.sign(webClaims()))).toBeDefined();
  });

  test('ends with its key, and with its issuer', async () => {
    const { rightsIn } = await tokens.holderOf(web.sign(webClaims()));
    expect(rightsIn({ ...access, issuers: [{ ...WEB, keys: [stranger.publicKey] }] })).toBeUndefined();
    expect(rightsIn({ ...access, issuers: [] })).toBeUndefined();
    expect(rightsIn(access)).toEqual({ read: ['prices.eur'] });
  });
});

describe('keys at a URL', () => {
  const published =
    (...signers: readonly TestSigner[]) =>
    async () => ({
      keys: [{ kty: 'oct', use: 'enc' }, ...signers.map(({ publicKey }) => ({ ...publicKey, x5c: ['...'] }))],
    });
  beforeEach(() => {
    access = { ...NO_ACCESS, issuers: [{ ...STAFF, keys: [], jwksUrl: URL_OF_KEYS }] };
  });

  test('are fetched once for many tokens, and again for an unknown key, but not within 30 s', async () => {
    answers = [published(staff.es), published(staff.es, staff.rs)];
    const es = Array.from({ length: 5 }, () => tokens.holderOf(staff.es.sign(staffClaims())));
    await Promise.all(es);
    await expect(tokens.holderOf(staff.rs.sign(staffClaims()))).rejects.toMatchObject({
      code: 'TIMEOUT',
      retriable: true,
    });
    expect(answers).toHaveLength(1);
    await time.advance(30_000);
    await tokens.holderOf(staff.rs.sign(staffClaims()));
    expect(answers).toHaveLength(0);
  });

  test.each([undefined, 'es'])('are fetched again when the issuer replaces a key with the id %s', async (kid) => {
    const [old, next] = [new TestSigner('ES256', kid), new TestSigner('ES256', kid)];
    answers = [published(old), published(next)];
    await tokens.holderOf(old.sign(staffClaims()));
    await expect(tokens.holderOf(next.sign(staffClaims()))).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    await time.advance(30_000);
    await expect(tokens.holderOf(old.sign({ ...staffClaims(), aud: 'other' }))).rejects.toThrow();
    expect(answers).toHaveLength(1);
    await tokens.holderOf(next.sign(staffClaims()));
  });

  test('stay in use while the URL does not answer', async () => {
    answers = [published(staff.es), () => Promise.reject(new Error('status 500'))];
    await tokens.holderOf(staff.es.sign(staffClaims()));
    await time.advance(HOUR_MS);
    await tokens.holderOf(staff.es.sign(staffClaims()));
    expect(answers).toHaveLength(0);
    await time.advance(0);
    expect(lines).toMatchObject([{ level: 'warn', fields: { url: URL_OF_KEYS, reason: 'status 500' } }]);
  });

  test('that were withdrawn end their tokens', async () => {
    answers = [published(staff.es, staff.rs), published(staff.rs)];
    const { rightsIn } = await tokens.holderOf(staff.es.sign(staffClaims()));
    const { version } = keys;
    await time.advance(599_999);
    tokens.tick();
    expect(answers).toHaveLength(1);
    await time.advance(1);
    // Without any other token.
    tokens.tick();
    await time.advance(0);
    expect(rightsIn(access)).toBeUndefined();
    expect(keys.version).toBeGreaterThan(version);
  });

  test('end too when all of them are withdrawn, and a URL that fails is reported once', async () => {
    const fail = () => Promise.reject(new Error('status 500'));
    answers = [published(staff.es), fail, fail, published()];
    const { rightsIn } = await tokens.holderOf(staff.es.sign(staffClaims()));
    for (const ms of [600_000, 30_000, 30_000]) {
      expect(rightsIn(access)).toEqual({ monitor: true });
      await time.advance(ms);
      tokens.tick();
      await time.advance(0);
    }
    expect(rightsIn(access)).toBeUndefined();
    expect(lines).toHaveLength(1);
    access = NO_ACCESS;
    await time.advance(HOUR_MS);
    tokens.tick();
  });

  test('that never came refuse a token for now', async () => {
    answers = [() => Promise.reject(new Error('no whole answer within 5000 ms'))];
    await expect(tokens.holderOf(staff.es.sign(staffClaims()))).rejects.toMatchObject({
      code: 'TIMEOUT',
      outcome: 'none',
      message: expect.stringMatching(/no keys of issuer "staff": https.*: no whole answer.*key file/),
    });
  });
});
