/** `logdrive issuer`, and `logdrive/tokens` with the key that it writes. */
// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from '../../server/support/closing.ts';
import { node, OPEN, startNode } from '../../server/support/real-node.ts';
import { type Finished, logdrive } from '../../support/command.ts';
import { TestSigner } from '../../support/test-signer.ts';

const dir = mkdtempSync(join(tmpdir(), 'logdrive-issuers-'));

beforeAll(() => startNode(OPEN));
afterAll(async () => {
  await closeAll();
  rmSync(dir, { recursive: true });
});

const issuer = (...words: readonly string[]): Promise<Finished> =>
  logdrive(['issuer', ...words, '-s', node.httpUrl!, '--output', 'json']);

async function resultOf(...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await issuer(...words);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"code"')]);
  return stdout.toString();
}

async function refusalOf(...words: readonly string[]): Promise<string> {
  const { code, stderr } = await issuer(...words);
  expect(code).toBeGreaterThan(0);
  return JSON.parse(stderr).message;
}

const list = async (): Promise<readonly object[]> => JSON.parse(await resultOf('ls'));

test('add makes a key for an application, which signs tokens with it', async () => {
  const file = join(dir, 'web.json');
  await resultOf('add', 'web', '--read', 'prices.*', '--read', 'news', '--key-out', file);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const key = JSON.parse(readFileSync(file, 'utf8'));
  expect(await list()).toEqual([
    {
      name: 'web',
      iss: 'web',
      aud: null,
      jwksUrl: null,
      keys: [{ kty: 'OKP', crv: 'Ed25519', x: key.x }],
      grants: [{ read: ['prices.*', 'news'] }],
      version: expect.any(String),
    },
  ]);
  const mint = "({ sub: 'u42', read: ['prices.eur'], expiresIn: '15m' })";
  const key64 = `JSON.parse(process.env.WEB_KEY)`;
  const programs = [
    ['module', `import { tokenMinter } from 'logdrive/tokens'; console.log(tokenMinter(${key64})${mint})`],
    ['commonjs', `console.log(require('logdrive/tokens').tokenMinter(${key64})${mint})`],
  ] as const;
  for (const [type, program] of programs) {
    const env = { ...process.env, WEB_KEY: readFileSync(file, 'utf8') };
    const token = execFileSync(process.execPath, [`--input-type=${type}`, '-e', program], { encoding: 'utf8', env });
    expect(JSON.parse(Buffer.from(token.split('.')[1]!, 'base64url').toString())).toMatchObject({
      iss: 'web',
      sub: 'u42',
    });
  }
  expect(await refusalOf('add', 'web2', '--key-out', file)).toMatch(/--key-out.*exists/);
  expect(await refusalOf('add', 'web', '--key-out', `${file}.2`)).toMatch(/issuer web exists/);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual(key);
});

test('add takes public keys as people have them, and only their public part', async () => {
  const [es, rs] = [new TestSigner('ES256', 'es'), new TestSigner('RS256', 'rs')];
  const pem = (signer: TestSigner): string => String(signer.privateKey.export({ format: 'pem', type: 'pkcs8' }));
  const files = {
    set: JSON.stringify({ keys: [{ ...es.publicKey, x5t: '...', key_ops: ['verify'] }, rs.publicKey] }),
    one: JSON.stringify(es.privateKey.export({ format: 'jwk' })),
    pem: `${pem(es)}${pem(rs)}`,
  };
  const unnamed = ({ publicKey: { kid: _, ...key } }: TestSigner): object => key;
  const expected = { set: [es.publicKey, rs.publicKey], one: [unnamed(es)], pem: [es, rs].map(unnamed) };
  for (const kind of ['set', 'one', 'pem'] as const) {
    const file = join(dir, kind);
    writeFileSync(file, files[kind]);
    await resultOf('add', kind, '--issuer', `https://${kind}.example`, '--jwks', file, '--audience', 'logdrive');
    expect(await list()).toContainEqual(expect.objectContaining({ name: kind, keys: expected[kind] }));
    await resultOf('rm', kind);
  }
  writeFileSync(join(dir, 'none'), '{"kty":"oct","k":"c2VjcmV0"}');
  const outside = ['--issuer', 'https://login.example', '--audience', 'logdrive'];
  expect(await refusalOf('add', 'staff', ...outside, '--jwks', join(dir, 'none'))).toMatch(/no public key.*PEM/);
  expect(await refusalOf('add', 'staff', ...outside, '--jwks', 'http://login.example/keys')).toMatch(/https:/);
  expect(await refusalOf('add', 'staff', ...outside)).toMatch(/belong together/);
  expect(await refusalOf('add', 'staff')).toMatch(/--key-out/);
});

test('grant replaces the rights for the same claims', async () => {
  await resultOf('add', 'staff', '--key-out', join(dir, 'staff.json'));
  const grants = async (): Promise<unknown> => (await list()).find((row) => 'name' in row && row.name === 'staff');
  await resultOf('grant', 'staff', '--monitor');
  await resultOf('grant', 'staff', '--when', 'groups=ops', '--read', '*');
  await resultOf('grant', 'staff', '--when', 'groups=ops', '--admin');
  expect(await grants()).toMatchObject({ grants: [{ monitor: true }, { when: { groups: 'ops' }, admin: true }] });
  await resultOf('grant', 'staff');
  expect(await grants()).toMatchObject({ grants: [{ when: { groups: 'ops' }, admin: true }] });
  expect(await refusalOf('grant', 'nobody', '--admin')).toMatch(/no issuer "nobody"/);
  expect(await refusalOf('grant', 'staff', '--when', 'groups', '--admin')).toMatch(/CLAIM=VALUE/);
});

test('grant refuses two values for one claim, because dropping one would widen the grant', async () => {
  const words = ['grant', 'staff', '--when', 'groups=ops', '--when', 'groups=all', '--admin'];
  expect(await refusalOf(...words)).toContain("one value for the claim 'groups'");
});

test('revoke needs a subject and an issuer', async () => {
  await resultOf('revoke', 'web', '--sub', 'u42');
  expect(await refusalOf('revoke', 'web')).toMatch(/--sub/);
  expect(await refusalOf('revoke', 'nobody', '--sub', 'u42')).toMatch(/no issuer "nobody"/);
});

test('ls shows issuers as a table', async () => {
  const { stdout } = await logdrive(['issuer', 'ls', '-s', node.httpUrl!]);
  expect(stdout.toString()).toMatch(/^web +web +this cluster +1 +read prices\.\*,news$/m);
});
