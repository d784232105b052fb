/** Users, tokens and issuers in the catalog. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { Catalog } from '../../src/machines/catalog/catalog.ts';
import {
  ISSUERS_MAX,
  REVOCATIONS_MAX,
  type Rights,
  type StoredToken,
  TOKENS_PER_USER_MAX,
  USERS_MAX,
} from '../../src/protocol/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const BIRTH = { kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] };
const LEVEL = { kind: 'raise-level', level: 4 };
const ADMIN: Rights = { admin: true };

const user = (name: string, rights: Rights = { read: ['a*'] }, more: object = {}) => ({
  kind: 'set-user',
  name,
  rights,
  quota: {},
  ...more,
});
const withoutUser = (name: string) => ({ kind: 'delete-user', name });
const verifier = { storedKey: 's', serverKey: 'k' };
const tokenOf = (id: string, expiresAtMs?: number): StoredToken => ({
  id,
  createdAtMs: 1,
  hash: `hash of ${id}`,
  ...(expiresAtMs !== undefined && { expiresAtMs }),
  scram: { salt: 'x', iterations: 4_096, sha256: verifier, sha512: verifier },
});
const token = (name: string, id: string, expiresAtMs?: number) => ({
  kind: 'add-token',
  name,
  token: tokenOf(id, expiresAtMs),
});
const withoutToken = (name: string, id: string) => ({ kind: 'delete-token', name, id });
const issuer = (name: string, grant: object = { read: ['a'] }, iss = `https://${name}`) => ({
  kind: 'set-issuer',
  issuer: { name, iss, keys: [{ kty: 'OKP' }], grants: [grant] },
});
const revocation = (subject: string, issuedBeforeMs = 5, endsAtMs = 100, from = 'web') => ({
  kind: 'revoke-subject',
  revocation: { issuer: from, subject, issuedBeforeMs, endsAtMs },
});

/** Applies commands at the time `appendTimeMs`; their outcomes. */
function applied(catalog: Catalog, commands: readonly object[], appendTimeMs = 10): string[] {
  return commands.map((command, at) => catalog.apply(command, { index: at + 1, appendTimeMs }));
}

function catalogWith(...commands: readonly object[]): Catalog {
  const catalog = new Catalog();
  expect(new Set(applied(catalog, [BIRTH, LEVEL, ...commands]))).toEqual(new Set(['done']));
  return catalog;
}

const textOf = (catalog: Catalog): string => Buffer.from(encodeMachine(catalog)).toString();
const tokensOf = (catalog: Catalog, name: string): readonly string[] | undefined =>
  catalog.access.users.find((one) => one.name === name)?.tokens.map(({ id }) => id);

describe('users', () => {
  test('keep their tokens and their place when their rights change', () => {
    const catalog = catalogWith(user('a'), user('b'), token('a', 't1'), user('a', { append: ['x'] }));
    expect(catalog.access.users.map(({ name }) => name)).toEqual(['a', 'b']);
    expect(catalog.access.users[0]).toMatchObject({ rights: { append: ['x'] }, tokens: [tokenOf('t1')] });
  });

  test('go with their tokens', () => {
    const catalog = catalogWith(user('a'), token('a', 't1'), withoutUser('a'), user('a'));
    expect(tokensOf(catalog, 'a')).toEqual([]);
  });

  test('are restored with the tokens that they had', () => {
    const catalog = catalogWith(user('a'), token('a', 't1'), user('b'), token('b', 't2'));
    expect(applied(catalog, [user('a', ADMIN, { tokens: [tokenOf('t1'), tokenOf('t3')] })])).toEqual(['done']);
    expect(tokensOf(catalog, 'a')).toEqual(['t1', 't3']);
    expect(applied(catalog, [user('c', ADMIN, { tokens: [tokenOf('t2')] })])).toEqual(['exists']);
  });
});

describe('tokens', () => {
  test('that have expired make room for new ones', () => {
    const many = Array.from({ length: TOKENS_PER_USER_MAX }, (_, at) =>
      token('a', `t${at}`, at === 3 ? 50 : undefined),
    );
    const catalog = catalogWith(user('a'), ...many);
    expect(applied(catalog, [token('a', 'new')], 49)).toEqual(['too-many']);
    expect(applied(catalog, [token('a', 'new')], 50)).toEqual(['done']);
    expect(tokensOf(catalog, 'a')).toEqual(['t0', 't1', 't2', 't4', 't5', 't6', 't7', 'new']);
  });

  test('belong to one user, and can always be deleted', () => {
    const catalog = catalogWith(user('a', ADMIN), user('b'), token('a', 't1'));
    const commands = [token('b', 't1'), token('x', 't2'), withoutToken('b', 't1'), withoutToken('a', 't1')];
    expect(applied(catalog, commands)).toEqual(['exists', 'not-found', 'not-found', 'done']);
  });
});

describe('the last administrator', () => {
  test.each([
    ['is not deleted', [user('a', ADMIN), user('b')], withoutUser('a'), 'last'],
    ['is not deleted while there is an issuer', [user('a', ADMIN), issuer('web')], withoutUser('a'), 'last'],
    ['does not lose that right', [user('a', ADMIN)], user('a'), 'last'],
    ['may be deleted as the last user of all', [user('a', ADMIN)], withoutUser('a'), 'done'],
    ['is one of several', [user('a', ADMIN), user('b', ADMIN)], withoutUser('a'), 'done'],
    ['may be an issuer that names administrators', [user('a', ADMIN), issuer('web', ADMIN)], withoutUser('a'), 'done'],
    ['is not deleted as an issuer', [issuer('web', ADMIN), user('b')], { kind: 'delete-issuer', name: 'web' }, 'last'],
    ['need not exist: the data directory has one', [user('a')], withoutUser('a'), 'done'],
  ])('%s', (_, before, command, outcome) => {
    const catalog = catalogWith(...before);
    const [access, version] = [catalog.access, catalog.version];
    expect(applied(catalog, [command])).toEqual([outcome]);
    expect([catalog.access === access, catalog.version === version]).toEqual(Array(2).fill(outcome !== 'done'));
  });
});

describe('issuers', () => {
  test('have a claim of their own, and settings that are replaced', () => {
    const catalog = catalogWith(issuer('web'), issuer('staff'), issuer('web', { append: ['b'] }));
    expect(catalog.access.issuers.map(({ name, grants }) => [name, grants])).toEqual([
      ['web', [{ append: ['b'] }]],
      ['staff', [{ read: ['a'] }]],
    ]);
    expect(applied(catalog, [issuer('other', {}, 'https://web')])).toEqual(['exists']);
    expect(applied(catalog, [{ kind: 'delete-issuer', name: 'other' }])).toEqual(['not-found']);
  });

  test('that come back have their revocations, until these end', () => {
    const away = { kind: 'delete-issuer', name: 'web' };
    const catalog = catalogWith(issuer('web'), revocation('u1'), revocation('u2', 5, 300), away, issuer('web'));
    expect(catalog.access.revocations.map(({ subject }) => subject)).toEqual(['u1', 'u2']);
    expect(applied(catalog, [revocation('u3', 150, 400)], 200)).toEqual(['done']);
    expect(catalog.access.revocations.map(({ subject }) => subject)).toEqual(['u2', 'u3']);
    expect(applied(catalog, [revocation('u1', 5, 100, 'none')])).toEqual(['not-found']);
  });

  test('refuse again what they refused once, even when the clock of the next node is behind', () => {
    const catalog = catalogWith(issuer('web'), revocation('u1', 50), revocation('u1', 40));
    expect(catalog.access.revocations).toMatchObject([{ subject: 'u1', issuedBeforeMs: 50 }]);
    applied(catalog, [revocation('u1', 60)]);
    expect(catalog.access.revocations).toMatchObject([{ subject: 'u1', issuedBeforeMs: 60 }]);
  });
});

test('users, issuers and revocations have a limit, and those that exist can still be changed', () => {
  const rows = (count: number, row: (name: string) => object) =>
    Array.from({ length: count }, (_, at) => row(`r${at}`));
  const catalog = catalogWith(...rows(USERS_MAX, (name) => user(name)), ...rows(ISSUERS_MAX, (name) => issuer(name)));
  expect(applied(catalog, [user('one more'), issuer('one more'), user('r5', ADMIN), issuer('r5')])).toEqual([
    ...['too-many', 'too-many', 'done', 'done'],
  ]);
  const revoke = (subject: string) => revocation(subject, 5, 100, 'r1');
  const revoked = JSON.stringify(rows(REVOCATIONS_MAX, (name) => revoke(name).revocation));
  restoreMachine(catalog, Buffer.from(textOf(catalog).replace('"revocations":[]', `"revocations":${revoked}`)));
  expect(applied(catalog, [revoke('one more'), revoke('r5')])).toEqual(['too-many', 'done']);
  expect(applied(catalog, [revoke('one more')], 100)).toEqual(['done']);
});

describe('a snapshot', () => {
  test('has the same bytes as before while there never was a user', () => {
    expect(textOf(catalogWith())).toBe(
      '{"v":2,"level":4,"founding":{"birth":{"kind":"birth","clusterId":"c","nodes":[{"id":"n1","diskUuid":"d"}]},' +
        '"bornAtMs":10},"nextGroupId":1,"topics":[],"members":[{"id":"n1","diskUuid":"d","state":"member",' +
        '"isDrained":false}],"gone":[]}',
    );
    const refused = catalogWith();
    applied(refused, [withoutUser('a')]);
    expect(textOf(refused)).toBe(textOf(catalogWith()));
  });

  test('has the bytes of the golden file', () => {
    const path = new URL('../golden/machines/access.v2.txt', import.meta.url);
    const more = { quota: { connectionsMax: 5 } };
    const commands = [
      ...[user('shop', { read: ['a*'], monitor: true }, more), token('shop', 't1', 900), token('shop', 't2')],
      ...[user('alice', ADMIN), issuer('web'), revocation('],"issuers":['), revocation('u2')],
    ];
    if (!existsSync(path) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined)
      writeFileSync(path, `${textOf(catalogWith(...commands))}\n`);
    const golden = readFileSync(path, 'utf8').trimEnd();
    expect(textOf(catalogWith(...commands))).toBe(golden);
    const restored = new Catalog();
    restoreMachine(restored, Buffer.from(golden));
    expect(textOf(restored)).toBe(golden);
    expect(restored.access).toEqual(catalogWith(...commands).access);
  });

  test('restored behind each command, a catalog has the bytes of one that never stopped', () => {
    const [live, restored] = [new Catalog(), new Catalog()];
    // Texts that stand in the snapshot itself, as names of claims and subjects.
    const when = { '],"members":': '],"users":[', ['__proto__']: 'x', 7: 'seven' };
    const commands = [
      ...[BIRTH, LEVEL, user('a', ADMIN), token('a', 't1', 20), user('b', { names: ['*'] }), withoutUser('a')],
      ...[withoutToken('a', 't1'), issuer('web', { when, read: ['a'] }), revocation('"access":{"users":['), user('b')],
      ...[revocation('\ud800'), { kind: 'delete-issuer', name: 'web' }, user('a', {}, { tokens: [tokenOf('t9')] })],
      ...[withoutUser('b'), user('a'), withoutUser('a')],
    ].map((command) => JSON.parse(JSON.stringify(command)) as object);
    for (const [at, command] of commands.entries()) {
      const outcomes = [live, restored].map((catalog) => catalog.apply(command, { index: at + 1, appendTimeMs: at }));
      expect(outcomes[0]).toBe(outcomes[1]);
      expect(textOf(restored)).toBe(textOf(live));
      restoreMachine(restored, encodeMachine(restored));
      expect(restored.access).toEqual(live.access);
    }
  });

  test('of many users is written and read in pieces', () => {
    const catalog = catalogWith(...Array.from({ length: USERS_MAX }, (_, at) => user(`user-${at}`)));
    const written = catalog.freeze().encode();
    expect(written.next().done).toBe(false);
    const read = new Catalog().decode(encodeMachine(catalog));
    expect(read.next().done).toBe(false);
  });
});

test('what is no command changes nothing, and every command needs the feature level', () => {
  const catalog = catalogWith();
  const { hash: _, ...withoutHash } = tokenOf('t1');
  const bad = [
    ...[{ kind: 'set-user', name: 'a' }, user('a', ADMIN, { tokens: 'x' }), user('a', ADMIN, { tokens: [{}] })],
    ...[
      { kind: 'add-token', name: 'a', token: withoutHash },
      { kind: 'set-issuer', issuer: { name: 'a', iss: 'b' } },
    ],
    ...[{ kind: 'delete-user' }, { kind: 'delete-token', name: 'a' }, { kind: 'revoke-subject' }],
  ];
  expect(new Set(applied(catalog, bad))).toEqual(new Set(['invalid']));
});
