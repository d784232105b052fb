import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { readCertificates, readTextFile } from '../../src/config/text-file.ts';

let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-text-'));
});
afterAll(async () => {
  await rm(dir, { recursive: true });
});

test.each<[string, Buffer]>([
  ['UTF-8', Buffer.from('{"é":1}\r\n')],
  ['UTF-8 with a byte order mark', Buffer.from('\ufeff{"é":1}\r\n')],
  ['UTF-16 with a byte order mark', Buffer.from('\ufeff{"é":1}\r\n', 'utf16le')],
  ['UTF-16', Buffer.from('{"é":1}\r\n', 'utf16le')],
  ['UTF-16 with the other order of bytes', Buffer.from('\ufeff{"é":1}\r\n', 'utf16le').swap16()],
])('reads text in %s', async (_, bytes) => {
  const path = join(dir, 'text');
  await writeFile(path, bytes);
  expect(readTextFile(path)).toBe('{"é":1}\r\n');
});

test('an endless file is refused', { tags: 'needs-devices' }, () => {
  expect(() => readTextFile('/dev/zero', '--ca')).toThrow('--ca: /dev/zero has more than 64 MiB');
});

test('an error names the flag, the file and the reason', async () => {
  const path = join(dir, 'latin1');
  await writeFile(path, Buffer.from('Müller', 'latin1'));
  expect(() => readTextFile(path, '--token-file')).toThrow(`--token-file: ${path} is not text in UTF-8 or UTF-16.`);
  expect(() => readTextFile(dir, '--config')).toThrow(`--config: ${dir} is a folder, not a file.`);
  expect(() => readTextFile(join(dir, 'none'))).toThrow(/^ENOENT.*none'\.$/);
  expect(() => readTextFile('~/token', 'LOGDRIVE_CA')).toThrow(/~[/\\]token.* without ~, \$ or file: at its start/);
  expect(() => readCertificates(path, '--ca')).toThrow(`--ca: ${path} has no certificate in PEM format.`);
});
