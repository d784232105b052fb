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
  ['UTF-16 with the other order of bytes', Buffer.from('\ufeff{"é":1}\r\n', 'utf16le').swap16()],
])('reads text in %s', async (_, bytes) => {
  const path = join(dir, 'text');
  await writeFile(path, bytes);
  expect(readTextFile(path)).toBe('{"é":1}\r\n');
});

test.each<[string, Buffer]>([
  ['Latin-1', Buffer.from('Müller', 'latin1')],
  ['UTF-16 without a byte order mark', Buffer.from('{}', 'utf16le')],
  ['UTF-16 that ends within a character', Buffer.from('\ufeff{}', 'utf16le').subarray(0, -1)],
  ['text that an earlier conversion has damaged', Buffer.from('M\ufffdller')],
])('refuses %s', async (_, bytes) => {
  const path = join(dir, 'other');
  await writeFile(path, bytes);
  expect(() => readTextFile(path, '--token-file')).toThrow(
    `--token-file: ${path} is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8.`,
  );
});

test('an error names the flag, the file and the reason', async () => {
  const path = join(dir, 'name');
  await writeFile(path, 'Müller');
  expect(() => readTextFile(dir, '--config')).toThrow(`--config: ${dir} is a folder, not a file.`);
  expect(() => readTextFile(join(dir, 'none'))).toThrow(/^ENOENT.*none'\.$/);
  expect(() => readTextFile('~/token', 'LOGDRIVE_CA')).toThrow(/~[/\\]token.* without ~, \$ or file: at its start/);
  expect(() => readCertificates(path, '--ca')).toThrow(`--ca: ${path} has no certificate in PEM format.`);
});
