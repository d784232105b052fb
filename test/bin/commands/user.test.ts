/** `logdrive user` and `logdrive access`. */
// @module-tag slow
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { NewToken, UserInfo } from '../../../src/client/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { node, OPEN, openNode, startNode } from '../../server/support/real-node.ts';
import { type Finished, logdrive } from '../../support/command.ts';

let dir: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-users-'));
  await startNode(OPEN);
});
afterAll(async () => {
  await closeAll();
  await rm(dir, { recursive: true });
});

const run = (words: readonly string[], on = node): Promise<Finished> => logdrive([...words, '-s', on.httpUrl!]);

async function resultOf<Result = readonly UserInfo[]>(words: readonly string[], on = node): Promise<Result> {
  const { code, stdout, stderr } = await run([...words, '--output', 'json'], on);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"code"')]);
  return JSON.parse(stdout.toString());
}

async function refusalOf(...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await run(words);
  expect(stdout.toString()).toBe('');
  return `${code} ${stderr}`;
}

test('add prints a token alone to stdout, and what the user may do to stderr', async () => {
  const { code, stdout, stderr } = await run([
    'user',
    'add',
    'shop',
    '--append',
    'orders*',
    '--read',
    'orders*,prices',
  ]);
  expect([code, stdout.toString()]).toEqual([0, expect.stringMatching(/^ld_[0-9a-f]{16}_[\w-]{43}\n$/)]);
  expect(stderr).toMatch(/^Created user shop: append orders\*; read orders\*,prices\.\nToken [0-9a-f]{16} of shop\./);
  expect(stderr).not.toContain(stdout.toString().trim());
  expect(await refusalOf('user', 'add', 'shop', '--admin')).toMatch(
    /^2 .*user shop exists: "logdrive user set" changes/,
  );
  expect(await refusalOf('user', 'add', 'idle')).toMatch(/^2 .*idle needs a permission, such as/);
  expect(await refusalOf('user', 'add', 'x', '--read', 'a*b')).toMatch(/^2 .*read: "a\*b" is no name/);
});

test('set changes what its flags name, and leaves the rest', async () => {
  await run(['user', 'add', 'ann', '--read', 'a', '--read', 'b', '--monitor', '--connections-max', '5', '--admin']);
  const set = (...flags: string[]) => resultOf(['user', 'set', 'ann', ...flags]);
  const quota = { connectionsMax: 5, appendBytesPerSecond: null, readBytesPerSecond: null, requestsPerSecond: null };
  const rights = {
    append: null,
    read: ['a', 'b'],
    work: null,
    jobs: null,
    manage: null,
    names: null,
    monitor: true,
    admin: true,
  };
  const kept = { name: 'ann', ...rights, quota, tokens: [expect.objectContaining({ expiresAtMs: null })] };
  expect(await set('--append', 'c')).toEqual([{ ...kept, append: ['c'] }]);
  const fewer = await set(
    '--append',
    '',
    '--no-monitor',
    '--connections-max',
    'none',
    '--read-bytes-per-second',
    '1KiB',
  );
  const limits = { ...quota, connectionsMax: null, readBytesPerSecond: 1_024 };
  expect(fewer).toEqual([{ ...kept, monitor: null, quota: limits }]);
  expect(await refusalOf('user', 'set', 'ann')).toMatch(/^2 .*give at least one permission or limit/);
  expect(await refusalOf('user', 'set', 'none', '--admin')).toMatch(/^7 .*no user "none": create it with/);
  const last = /^2 .*Without user "ann" the cluster has no administrator: give another user/;
  expect(await refusalOf('user', 'set', 'ann', '--no-admin')).toMatch(last);
  expect(await refusalOf('user', 'rm', 'ann')).toMatch(last);
});

test('a token is replaced by another one', async () => {
  await run(['user', 'add', 'bob', '--names', '*']);
  const { id, token, expiresAtMs } = await resultOf<NewToken>(['user', 'token', 'bob', '--expires', '90d']);
  expect([token.includes(id), expiresAtMs! > Date.now() + 89 * 86_400_000]).toEqual([true, true]);
  const tokensOf = async () =>
    (await resultOf(['user', 'ls'])).find(({ name }) => name === 'bob')?.tokens.map((one) => one.id);
  const [first] = (await tokensOf())!;
  expect((await run(['user', 'token', 'rm', first!])).stderr).toMatch(/^Deleted token [0-9a-f]{16} of bob\./);
  expect(await tokensOf()).toEqual([id]);
  expect(await refusalOf('user', 'token', 'rm', first!)).toMatch(/^7 .*"logdrive user ls" lists them/);
  expect(await refusalOf('user', 'token')).toMatch(/^2 .*missing argument: logdrive user token <name>/);
  expect(await refusalOf('user', 'token', 'nobody')).toMatch(/^7 .*There is no user "nobody"/);
});

test('a token may be valid for longer than there are dates', async () => {
  await run(['user', 'add', 'eve', '--names', '*', '--expires', '100000000d']);
  expect((await run(['user', 'ls'])).stdout.toString()).toMatch(/eve .* until \+275760-09/);
  await run(['user', 'rm', 'eve']);
});

test('export and import copy users with their tokens, and leave those that exist', async () => {
  const other = await openNode(OPEN);
  const file = join(dir, 'access.json');
  await run(['user', 'add', 'eve', '--admin']);
  const issuer = { iss: 'https://web', keys: [{ kty: 'OKP', crv: 'Ed25519', x: 'AA' }], grants: [{ read: ['a'] }] };
  const put = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: JSON.stringify(issuer) };
  expect((await fetch(`${node.httpUrl}/v1/access/issuers/web`, put)).status).toBe(200);
  const users = await resultOf(['user', 'ls']);
  const names = users.map(({ name }) => name);
  expect(await resultOf(['access', 'export', file])).toEqual({ file, users: names, issuers: ['web'] });
  expect((await stat(file)).mode & 0o777).toBe(0o600);
  expect(await refusalOf('access', 'export', file)).toMatch(/^2 .*access\.json already exists/);

  await run(['user', 'add', 'eve', '--admin'], other);
  const restored = names.filter((name) => name !== 'eve');
  expect(await resultOf(['access', 'import', file], other)).toEqual({ file, users: restored, issuers: ['web'] });
  const found = (await resultOf(['user', 'ls'], other)).filter(({ name }) => name !== 'eve');
  expect(found).toEqual(users.filter(({ name }) => name !== 'eve'));
  const again = await run(['access', 'import', file], other);
  expect(again.stderr).toContain(`stay as they are: ${[...names, 'web'].join(', ')}\n`);
  // Tokens of the issuer are for the cluster that they were signed for.
  const { clusterId } = JSON.parse(await readFile(file, 'utf8'));
  const answer = await fetch(`${other.httpUrl}/v1/access/issuers`);
  expect(await answer.json()).toMatchObject({ issuers: [{ name: 'web', ...issuer, aud: clusterId }] });
});

test('a dash is stdout for export, stdin for import, and a plain word elsewhere', async () => {
  const other = await openNode(OPEN);
  await run(['user', 'add', 'piped', '--admin']);
  const { stdout } = await run(['access', 'export', '-']);
  const imported = await logdrive(['access', 'import', '-', '-s', other.httpUrl!], { stdin: stdout });
  expect([imported.code, imported.stderr]).toEqual([0, '']);
  expect(await resultOf(['user', 'ls'], other)).toEqual(await resultOf(['user', 'ls']));
  expect(await refusalOf('user', 'set', '-', '--admin')).toContain('no user "-"');
  expect(await refusalOf('user', 'ls', '--token-file', '-')).toContain('--token-file takes "-" as a path');
  expect(await refusalOf('-')).toContain("unknown command '-'");
});

test.each([
  ['{"format":"logdrive access","version":1,"hash":"se', 'is not valid JSON'],
  ['{"hash":"secret"}', 'was not written by "logdrive access export"'],
  ['null', 'was not written by'],
  ['{"format":"logdrive access","version":2,"users":[],"issuers":[]}', 'a newer version of logdrive wrote'],
  ['{"format":"logdrive access","version":"1","users":[],"issuers":[]}', 'must be the number 1, without quotes'],
  ['{"format":"logdrive access","version":1,"users":[{"name":"x"}],"issuers":[]}', 'tokens must be given'],
])('import refuses a file with %s', async (text, reason) => {
  const file = join(dir, 'bad.json');
  await writeFile(file, text);
  const refusal = await refusalOf('access', 'import', file);
  expect(refusal).toContain(reason);
  expect(refusal).not.toContain('"se');
});

test('--producer adds the permissions to enqueue jobs and to follow them', async () => {
  expect((await run(['user', 'add', 'site', '--producer', 'orders'])).code).toBe(0);
  const [user] = await resultOf(['user', 'set', 'site', '--producer', 'mails']);
  expect(user).toMatchObject({ append: ['orders', 'mails'], jobs: ['orders', 'mails'], work: null, read: null });
  expect(await refusalOf('user', 'set', 'site', '--producer', 'orders*')).toContain('without patterns');
});

test('--worker adds the permissions for jobs and steps to the others', async () => {
  expect((await run(['user', 'add', 'packer', '--worker', 'orders', '--read', 'prices'])).code).toBe(0);
  expect(await resultOf(['user', 'set', 'packer', '--worker', 'orders,mails'])).toMatchObject([
    {
      work: ['orders', 'mails'],
      append: ['orders.steps', 'mails.steps'],
      read: ['prices', 'orders.steps', 'mails.steps'],
      manage: ['orders.steps/*', 'mails.steps/*'],
    },
  ]);
  expect(await refusalOf('user', 'set', 'packer', '--worker', 'orders*')).toContain('without patterns');
});
