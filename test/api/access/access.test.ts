/** Users and their tokens through the operations of the broker, on simulated nodes. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { isToken } from '../../../src/api/access/tokens.ts';
import type { FieldsOf, OperationName, ResultOf } from '../../../src/protocol/index.ts';
import { failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

let cluster: SimCluster;

beforeEach(async () => {
  cluster = await started(THREE);
});
afterEach(crashAll);

function run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, on = 'n1'): Promise<ResultOf<Name>> {
  return cluster.wait(cluster.broker(on).run(name, fields));
}

async function refusalOf<Name extends OperationName>(name: Name, fields: object): Promise<string> {
  const { code, outcome, message } = await cluster.wait(failure(cluster.broker('n1').run(name, fields as never)));
  return `${code} ${outcome}: ${message}`;
}

describe('a user', () => {
  test('has its rights, its quota and its tokens on every node', async () => {
    const rights = { append: ['orders*'], read: ['orders*', 'prices.eur'], monitor: true };
    const made = await run('setUser', {
      user: 'shop',
      ...rights,
      admin: false,
      work: [],
      quota: { connectionsMax: 9 },
    });
    expect(made).toEqual({ name: 'shop', ...rights, quota: { connectionsMax: 9 }, tokens: [] });
    const { token, ...info } = await run('createToken', { user: 'shop', expiresInMs: 60_000 }, 'n2');
    expect(info.expiresAtMs).toBe(info.createdAtMs + 60_000);
    await cluster.time.advance(500);
    for (const on of THREE) {
      expect((await run('listUsers', {}, on)).users).toEqual([{ ...made, tokens: [info] }]);
      const [stored] = (await run('exportUser', { user: 'shop' }, on)).tokens;
      expect(isToken(token, stored)).toBe(true);
    }
    expect(await run('deleteToken', { user: 'shop', token: info.id })).toEqual({ user: 'shop', token: info.id });
    expect((await run('listUsers', {})).users).toEqual([made]);
    await run('deleteUser', { user: 'shop' });
    expect((await run('listUsers', {})).users).toEqual([]);
  });

  test.each([
    [{ user: 'a b' }, /user name may hold only/],
    [{ user: 'a', read: ['a*b'] }, /read: "a\*b" is no name, or beginning of one and "\*"/],
    [{ user: 'a', read: ['.audit'] }, /read: "\.audit"/],
    [{ user: 'a', read: Array(65).fill('a') }, /read has 65 names; at most 64/],
    [{ user: 'a', read: 'a' }, /read must be a list/],
    [{ user: 'a', quota: { connectionsMax: 0 } }, /quota\.connectionsMax must be a whole number from 1/],
    [{ user: 'a', quota: { connections: 5 } }, /unknown member "connections"/],
    [{ user: 'a', write: ['a'] }, /unknown member "write"/],
  ])('is refused: %j', async (fields, reason) => {
    expect(await refusalOf('setUser', fields)).toMatch(/^INVALID none: /);
    expect(await refusalOf('setUser', fields)).toMatch(reason);
  });

  test('is refused with what to do next', async () => {
    expect(await refusalOf('deleteUser', { user: 'a' })).toBe('NOT_FOUND none: There is no user "a".');
    expect(await refusalOf('createToken', { user: 'a' })).toBe('NOT_FOUND none: There is no user "a".');
    await run('setUser', { user: 'a', admin: true });
    await run('setUser', { user: 'b' });
    const last = 'Without user "a" the cluster has no administrator: give another user the permission "admin" first.';
    expect(await refusalOf('deleteUser', { user: 'a' })).toBe(`INVALID none: ${last}`);
    expect(await refusalOf('setUser', { user: 'a', read: ['*'] })).toBe(`INVALID none: ${last}`);
    for (let at = 0; at < 8; at += 1) await run('createToken', { user: 'b' });
    expect(await refusalOf('createToken', { user: 'b' })).toMatch(/has 8 tokens, .* delete one that is not used/);
    expect(await refusalOf('deleteToken', { user: 'b', token: 'x' })).toMatch(/^NOT_FOUND none: /);
  });
});

describe('a change that names a version', () => {
  const versionOf = async (user: string, on = 'n1'): Promise<string> =>
    (await run('listUsers', {}, on)).versions![user]!;

  test('replaces no other change, whichever node gets it, and all of several callers succeed in the end', async () => {
    await run('setUser', { user: 'shop', monitor: true });
    const add = async (right: 'append' | 'read' | 'work' | 'manage', on: string): Promise<number> => {
      for (let attempt = 1; ; attempt += 1) {
        const { users, versions } = await cluster.broker(on).run('listUsers', {});
        const { name: user, tokens: _, ...known } = users.find(({ name }) => name === 'shop')!;
        const fields = { user, ...known, [right]: ['orders'], ifVersion: versions!.shop };
        const refusal = await cluster
          .broker(on)
          .run('setUser', fields)
          .then(
            () => undefined,
            (error) => error,
          );
        if (refusal === undefined) return attempt;
        expect(refusal).toMatchObject({ code: 'VERSION_CONFLICT', outcome: 'none' });
      }
    };
    const attempts = await cluster.wait(
      Promise.all([add('append', 'n1'), add('read', 'n2'), add('work', 'n3'), add('manage', 'n1')]),
    );
    expect(Math.max(...attempts)).toBeGreaterThan(1);
    const orders = ['orders'];
    expect((await run('listUsers', {})).users).toMatchObject([
      { monitor: true, append: orders, read: orders, work: orders, manage: orders },
    ]);
  });

  test('fails after any other change, and may be repeated itself', async () => {
    await run('setUser', { user: 'shop', read: ['a'] });
    const ifVersion = await versionOf('shop', 'n2');
    const change = { user: 'shop', read: ['b'], ifVersion };
    await run('setUser', change);
    // Its answer may have been lost.
    await run('setUser', change, 'n3');
    expect(await refusalOf('setUser', { ...change, read: ['c'] })).toMatch(
      /^VERSION_CONFLICT none: "shop" was changed/,
    );
    const before = await versionOf('shop');
    await run('createToken', { user: 'shop' });
    expect(await versionOf('shop')).not.toBe(before);
    expect(await refusalOf('setUser', { user: 'shop', ifVersion: 'new' })).toMatch(
      /^VERSION_CONFLICT none: "shop" exists/,
    );
    await run('setUser', { user: 'root', admin: true });
    await run('deleteUser', { user: 'shop' });
    expect(await refusalOf('setUser', { user: 'shop', ifVersion: before })).toMatch(/"shop" was deleted meanwhile/);
    await run('setUser', { user: 'shop', ifVersion: 'new' });
  });

  test('replaces nothing that another leader has changed meanwhile', async () => {
    await run('setUser', { user: 'shop', read: ['a'] });
    const ifVersion = await versionOf('shop');
    const old = cluster.broker('n1').cluster().catalogLeader!;
    const others = THREE.filter((id) => id !== old);
    for (const id of others) for (const link of [`${id}>${old}`, `${old}>${id}`]) cluster.cut.add(link);
    // The first one is in the log of the old leader alone, and the second one waits for it.
    const late = ['b', 'c'].map((topic) => {
      return failure(cluster.broker(old).run('setUser', { user: 'shop', read: [topic], ifVersion }));
    });
    const isReplaced = (): boolean => {
      const { catalogLeader } = cluster.broker(others[0]!).cluster();
      return catalogLeader !== undefined && catalogLeader !== old;
    };
    await cluster.until(isReplaced, 'another leader', 30_000);
    await run('setUser', { user: 'shop', read: ['d'], ifVersion }, others[0]);
    cluster.cut.clear();
    const codes = (await cluster.wait(Promise.all(late))).map(({ code, outcome }) => `${code} ${outcome}`);
    expect(codes).toEqual(['NOT_LEADER unknown', 'VERSION_CONFLICT none']);
    await cluster.time.advance(20_000);
    for (const on of THREE) expect((await run('listUsers', {}, on)).users).toMatchObject([{ read: ['d'] }]);
  });

  test('exists for issuers too', async () => {
    const fields = { issuer: 'staff', iss: 'login', jwksUrl: 'https://login.example/keys' };
    await run('setIssuer', { ...fields, ifVersion: 'new' });
    const ifVersion = (await run('listIssuers', {}, 'n3')).versions!.staff!;
    await run('setIssuer', { ...fields, aud: 'logdrive', ifVersion });
    expect(await refusalOf('setIssuer', { ...fields, ifVersion })).toMatch(/^VERSION_CONFLICT/);
    await run('setIssuer', { ...fields, aud: 'logdrive', ifVersion });
  });
});

describe('an exported user', () => {
  test('is restored, and its tokens work again', async () => {
    await run('setUser', { user: 'shop', read: ['a'], quota: { requestsPerSecond: 5 } });
    const { token } = await run('createToken', { user: 'shop' });
    const exported = await run('exportUser', { user: 'shop' });
    await run('deleteUser', { user: 'shop' });
    const { name, ...fields } = JSON.parse(JSON.stringify(exported));
    const restored = await run('importUser', { user: name, ...fields });
    expect(restored).toMatchObject({ name: 'shop', read: ['a'], quota: { requestsPerSecond: 5 } });
    const again = await run('exportUser', { user: 'shop' }, 'n3');
    expect(again).toEqual(exported);
    expect(isToken(token, again.tokens[0])).toBe(true);
    expect(await refusalOf('importUser', { user: 'other', ...fields })).toMatch(/belongs to another user here/);
  });

  test('shows its hashes in no line of the log and in no error', async () => {
    await run('setUser', { user: 'shop' });
    await run('createToken', { user: 'shop' });
    const { name, ...fields } = await run('exportUser', { user: 'shop' });
    const [stored] = fields.tokens;
    await run('importUser', { user: name, ...fields });
    const refusals = [
      await refusalOf('importUser', { user: 'other', ...fields }),
      await refusalOf('importUser', { user: name, tokens: [{ ...stored, hash: `${stored!.hash}x` }] }),
      await refusalOf('importUser', { user: name, tokens: [{ ...stored, id: stored!.hash }] }),
      await refusalOf('importUser', { user: name, tokens: Array(9).fill(stored) }),
    ];
    expect(refusals.every((text) => text.startsWith('INVALID none: '))).toBe(true);
    const lines = JSON.stringify([refusals, ...[...cluster.nodes.values()].map((node) => node.lines)]);
    expect(lines).toContain('importUser');
    const { hash, scram } = stored!;
    const secrets = [hash, scram.salt, ...[scram.sha256, scram.sha512].flatMap((each) => Object.values(each))];
    expect(secrets.filter((secret) => lines.includes(secret))).toEqual([]);
  });
});

describe('an issuer', () => {
  const ed = { kty: 'OKP', crv: 'Ed25519', x: 'A'.repeat(43) };
  const ec = { kty: 'EC', crv: 'P-256', x: 'A'.repeat(43), y: 'A'.repeat(43) };
  const jwksUrl = 'https://login.example/keys';

  test('has only the public members of its keys', async () => {
    const key = { ...ec, kid: 'a', key_ops: ['verify'], x5c: ['...'] };
    const made = await run('setIssuer', { issuer: 'staff', iss: 'login', keys: [key as never] });
    expect(made).toEqual({ name: 'staff', iss: 'login', keys: [{ ...ec, kid: 'a' }], grants: [] });
    expect((await run('listIssuers', {})).issuers).toEqual([made]);
  });

  test('takes the keys for signatures out of a whole key set', async () => {
    const others = [
      { ...ec, use: 'enc', alg: 'ECDH-ES' },
      { kty: 'new', x: 'A' },
      { ...ec, crv: 'P-521' },
    ];
    const made = await run('setIssuer', { issuer: 'keycloak', iss: 'keycloak.example', keys: [...others, ec] });
    expect(made.keys).toEqual([ec]);
  });

  test.each([
    [{ iss: 'web', keys: [{ ...ed, d: 'secret' }] }, /keys has a key that is secret: give its public part/],
    [{ iss: 'web', keys: [{ kty: 'oct', k: 'secret' }] }, /keys has a key that is secret/],
    [{ iss: 'web', keys: [ec] }, /has only keys of type Ed25519/],
    [{ iss: 'login', keys: [{ ...ec, crv: 'P-521' }] }, /not "EC P-521"/],
    [{ iss: 'login', keys: [{ ...ec, use: 'enc' }] }, /None of the keys can be used/],
    [{ iss: 'login' }, /either `keys`, or `jwksUrl`/],
    [{ iss: 'login', keys: [ed], jwksUrl }, /either `keys`, or `jwksUrl`/],
    [{ iss: 'login', jwksUrl: 'http://login.example/keys' }, /begins with https:/],
    [{ iss: 'login', jwksUrl: 'https://me:secret@login.example/keys' }, /without user and password/],
    [{ iss: 'web', jwksUrl }, /another `iss` than its own name/],
  ])('is refused: %j', async (fields, reason) => {
    const refusal = await refusalOf('setIssuer', { issuer: 'web', ...fields });
    expect(refusal).toMatch(/^INVALID none: /);
    expect(refusal).toMatch(reason);
    expect(refusal).not.toContain('secret@');
  });
});

test('without a majority nothing changes, and the error says so', async () => {
  await run('setUser', { user: 'a', admin: true });
  cluster.kill('n2');
  cluster.kill('n3');
  expect(await refusalOf('setUser', { user: 'b' })).toMatch(/^(NO_LEADER none|TIMEOUT unknown|NOT_LEADER unknown): /);
  expect((await run('listUsers', {})).users).toHaveLength(1);
});
