import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { FILE_READ_BYTES, openInput } from '../../../bin/commands/produce/input.ts';

/** Its period divides no size of a chunk, so a chunk in the wrong place is noticed. */
const CONTENT = Buffer.alloc(2 * FILE_READ_BYTES + 70_000, 'abcdefg');

function fileAsStdin(): Readable & { readonly fd: number } {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-input-'));
  writeFileSync(join(folder, 'lines'), CONTENT);
  const fd = openSync(join(folder, 'lines'), 'r');
  onTestFinished(() => {
    closeSync(fd);
    rmSync(folder, { recursive: true });
  });
  return Object.assign(Readable.from([]), { fd });
}

test('a file is read from its current position, in chunks of at most 64 KiB', async () => {
  const stdin = fileAsStdin();
  readSync(stdin.fd, Buffer.alloc(3));
  const chunks = await Array.fromAsync(openInput(stdin).chunks, (chunk) => Buffer.from(chunk));
  expect(Buffer.concat(chunks).equals(CONTENT.subarray(3))).toBe(true);
  expect(Math.max(...chunks.map(({ length }) => length))).toBe(64 * 1024);
});

test('an aborted file gives no further chunk', async () => {
  const input = openInput(fileAsStdin());
  const chunks = input.chunks[Symbol.asyncIterator]();
  await chunks.next();
  input.abort(new Error('the producer has failed'));
  await expect(chunks.next()).rejects.toThrow('the producer has failed');
});
