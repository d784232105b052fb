/** `logdrive cert`: the folders that it writes, and its answers to wrong input. */
// @module-tag slow
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { createAuthority } from '../../../bin/commands/cert/authority.ts';
import { createFiles } from '../../../bin/commands/cert/new-files.ts';
import { type Finished, logdrive, logdriveOk } from '../../support/command.ts';

const DAY_MS = 86_400_000;

const repository = process.cwd();
const cwd = mkdtempSync(join(tmpdir(), 'logdrive-cert-'));
beforeAll(() => process.chdir(cwd));
afterAll(() => {
  process.chdir(repository);
  rmSync(cwd, { recursive: true });
});

const cert = (...words: readonly string[]): Promise<Finished> => logdriveOk(['cert', ...words]);
const refusal = async (...words: readonly string[]): Promise<string> => {
  const { code, stdout, stderr } = await logdrive(['cert', ...words]);
  expect(code).toBe(2);
  expect(stdout.toString()).toBe('');
  return stderr;
};
const read = (...path: readonly string[]): string => readFileSync(join(cwd, ...path), 'utf8');
const filesIn = (dir: string): string[] => readdirSync(join(cwd, dir), { recursive: true, encoding: 'utf8' }).sort();
const certificateOf = (...path: readonly string[]): X509Certificate => new X509Certificate(read(...path));

describe('cert create', () => {
  test('creates an authority, and a folder for each node', async () => {
    const { stdout, stderr } = await cert('create', 'n1=10.0.0.1', 'n2=n2.example,10.0.0.2');
    const folder = ['ca.crt', 'tls.crt', 'tls.key'];
    expect(filesIn('tls')).toEqual(
      ['ca.crt', 'ca.key', 'n1', 'n2', ...['n1', 'n2'].flatMap((id) => folder.map((name) => `${id}/${name}`))].sort(),
    );
    expect(certificateOf('tls/n2/tls.crt').subjectAltName).toBe(
      'DNS:n2.example, IP Address:10.0.0.2, DNS:localhost, IP Address:127.0.0.1',
    );
    for (const key of ['ca.key', 'n1/tls.key']) expect(statSync(join(cwd, 'tls', key)).mode & 0o777).toBe(0o600);
    expect(stdout.toString()).toContain('tls/n1/tls.crt  10.0.0.1, localhost, 127.0.0.1  ');
    expect(stderr).toContain('Keep tls/ca.key in a safe place');
  });

  test('adds a node and a user to an authority, and replaces nothing', async () => {
    await cert('create', 'n1=10.0.0.1', '--out', 'more');
    const authority = read('more/ca.crt');
    await cert('create', 'n2=10.0.0.2', '--out', 'more');
    await cert('user', 'shop', '--out', 'more');
    for (const name of ['n2', 'user-shop']) expect(read('more', name, 'ca.crt')).toBe(authority);
    expect(certificateOf('more/user-shop/tls.crt').subjectAltName).toBe('URI:logdrive:user:shop');

    const before = read('more/n1/tls.crt');
    expect(await refusal('create', 'n3=10.0.0.3', 'n1=10.0.0.1', '--out', 'more')).toMatch(
      /more\/n1\/\S+ exists already/,
    );
    expect(read('more/n1/tls.crt')).toBe(before);
    expect(filesIn('more')).not.toContain('n3');
  });

  test('refuses a wrong host, and a user without an authority', async () => {
    expect(await refusal('create', 'n1=10.0.0.1:4437', '--out', 'refused')).toContain('a host without a port');
    expect(await refusal('user', 'shop', '--out', 'refused')).toContain('refused has no CA');
    expect(await refusal('user', 'a shop', '--out', 'tls')).toContain("'a shop'");
    expect(readdirSync(cwd)).not.toContain('refused');
  });

  test('names a missing or wrong key of the authority', async () => {
    await cert('create', 'n1=10.0.0.1', '--out', 'other');
    writeFileSync(join(cwd, 'other/ca.key'), read('tls/ca.key'));
    expect(await refusal('create', 'n2=a', '--out', 'other')).toContain('other/ca.key is not the key of the first');
    writeFileSync(join(cwd, 'other/ca.key'), 'no key');
    expect(await refusal('create', 'n2=a', '--out', 'other')).toContain('other/ca.key is not a private key');
    rmSync(join(cwd, 'other/ca.key'));
    expect(await refusal('create', 'n2=a', '--out', 'other')).toContain('other/ca.key is missing');
  });
});

describe('cert renew', () => {
  test('creates new certificates for the same nodes and users in a new folder', async () => {
    await cert('create', 'n1=n1.example', '--out', 'first');
    await cert('user', 'shop', '--out', 'first');
    expect(await refusal('renew', 'first')).toContain('--out is missing');
    await cert('renew', 'first', '--out', 'second');
    expect(filesIn('second')).toEqual(filesIn('first'));
    for (const file of ['ca.crt', 'ca.key']) expect(read('second', file)).toBe(read('first', file));
    for (const name of ['n1', 'user-shop']) {
      const [before, after] = [certificateOf('first', name, 'tls.crt'), certificateOf('second', name, 'tls.crt')];
      expect(after.subjectAltName).toBe(before.subjectAltName);
      expect(after.subject).toBe(before.subject);
      expect(after.publicKey.equals(before.publicKey)).toBe(false);
    }
    expect(await refusal('renew', 'first', '--out', 'second')).toContain('exists already. Nothing was changed');
  });

  test('replaces the authority on request, and when it would end before the new certificates', async () => {
    await cert('create', 'n1=n1.example', '--out', 'current');
    const { stderr } = await cert('renew', 'current', '--authority', '--out', 'next');
    expect(stderr).toContain('The CA was replaced');
    expect(read('next/ca.crt').endsWith(read('current/ca.crt'))).toBe(true);
    expect(read('next/n1/tls.crt').endsWith(read('next/chain.crt'))).toBe(true);
    // The second time removes the first authority, whose key may have been copied.
    await cert('renew', 'next', '--authority', '--out', 'after');
    expect(read('after/ca.crt')).toContain(certificateOf('next/ca.crt').toString());
    expect(read('after/ca.crt')).not.toContain(read('current/ca.crt'));

    const ending = await createAuthority(Date.now() - 3_000 * DAY_MS);
    const files = { 'ending/ca.crt': ending.certificate, 'ending/ca.key': ending.key };
    await createFiles(Object.fromEntries(Object.entries(files).map(([path, text]) => [join(cwd, path), text])));
    await cert('create', 'n1=n1.example', '--out', 'ending');
    await cert('renew', 'ending', '--out', 'lasting');
    expect(certificateOf('lasting/ca.crt').fingerprint256).not.toBe(certificateOf('ending/ca.crt').fingerprint256);
  });

  test('replaces an authority that has expired, which signs nothing any more', async () => {
    const expired = await createAuthority(Date.now() - 3_700 * DAY_MS);
    await createFiles({ [join(cwd, 'old/ca.crt')]: expired.certificate, [join(cwd, 'old/ca.key')]: expired.key });
    expect(await refusal('create', 'n1=a', '--out', 'old')).toContain('has expired; logdrive cert renew');
    expect((await cert('renew', 'old', '--out', 'fresh')).stderr).toContain('the old one has expired');
    expect(read('fresh/ca.crt')).not.toContain(expired.certificate);
    await cert('create', 'n1=a', '--out', 'fresh');
  });
});

describe('cert show', () => {
  test('lists all certificates of a folder, or of files', async () => {
    await cert('create', 'n1=n1.example', '--out', 'shown');
    await cert('user', 'shop', '--out', 'shown');
    const { stdout } = await cert('show', 'shown', '--output', 'json');
    const { fingerprint256, validTo } = certificateOf('shown/n1/tls.crt');
    expect(JSON.parse(stdout.toString())).toMatchObject([
      { file: 'shown/ca.crt', isAuthority: true, hosts: [] },
      {
        file: 'shown/n1/tls.crt',
        subject: 'CN=n1',
        hosts: ['n1.example', 'localhost', '127.0.0.1'],
        user: null,
        validUntil: new Date(validTo).toISOString(),
        fingerprint: fingerprint256,
      },
      { file: 'shown/user-shop/tls.crt', hosts: [], user: 'shop' },
    ]);
  });

  test('reads a byte order mark, line ends of Windows, and text and keys between certificates', async () => {
    await cert('create', 'n1=n1.example', '--out', 'mixed');
    const [authority, own, key] = ['ca.crt', 'n1/tls.crt', 'n1/tls.key'].map((name) => read('mixed', name));
    const text = `\ufeffBag Attributes\n  friendlyName: n1\n${own}${key}\n# the authority\n${authority}`;
    writeFileSync(join(cwd, 'windows.pem'), text.replaceAll('\n', '\r\n'));
    writeFileSync(join(cwd, 'utf-16.pem'), Buffer.from(text, 'utf16le'));
    for (const file of ['windows.pem', 'utf-16.pem']) {
      const shown = (await cert('show', file)).stdout.toString();
      expect(shown).toContain(certificateOf('mixed/n1/tls.crt').fingerprint256);
      expect(shown).toContain(certificateOf('mixed/ca.crt').fingerprint256);
    }
  });

  test('says what a file without a readable certificate has instead', async () => {
    await cert('create', 'n1=n1.example', '--out', 'broken');
    const own = read('broken/n1/tls.crt');
    const cases: Record<string, [string | Uint8Array, string]> = {
      'cut.pem': [own.slice(0, -40), 'does not consist of whole certificates'],
      'damaged.pem': [own.replace(/M[^\n]{20}/, 'AAAAAAAAAAAAAAAAAAAAA'), 'has a damaged certificate'],
      'empty.pem': ['', 'has no certificate'],
    };
    for (const [name, [content, reason]] of Object.entries(cases)) {
      writeFileSync(join(cwd, name), content);
      expect(await refusal('show', name)).toContain(reason);
    }
    expect(await refusal('show', 'broken/n1/tls.key')).toContain('no certificate in PEM format, but: private key');
    expect(await refusal('show', 'nowhere.pem')).toContain('nowhere.pem');
  });
});
