import { chmod, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ChildProgram } from '../../../bin/cli/child-program.ts';

let dir: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-child-'));
  await mkdir(join(dir, 'folder'));
  const scripts = { plain: '#!/bin/sh\n', windows: '#!/bin/sh\r\nexit 0\r\n', lost: '#!/usr/bin/nonesuch -x\n' };
  for (const [name, text] of Object.entries(scripts)) {
    await writeFile(join(dir, name), text);
    await chmod(join(dir, name), name === 'plain' ? 0o644 : 0o755);
  }
});
afterAll(() => rm(dir, { recursive: true }));

const onPosix = (reason: string): string => (process.platform === 'win32' ? 'name its interpreter before it' : reason);

test.each([
  ['plain', onPosix('it is not executable: chmod +x')],
  ['folder', 'it is a folder'],
  ['windows', onPosix('its lines end with CR LF')],
  ['lost', onPosix('the interpreter /usr/bin/nonesuch, which does not exist')],
  ['none', 'there is no such program'],
  ['windows --all', 'pass its arguments as separate words'],
])('"%s" cannot be run, and the message says why', async (name, reason) => {
  const child = new ChildProgram([join(dir, name)], { env: {} });
  await expect(child.ended).rejects.toThrow(reason);
});
