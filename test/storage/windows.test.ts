/** The calls of NodeDisk on Windows. Each case runs in a process that imitates Windows, and whose calls fail. */
// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

const STORAGE = new URL('../../dist/storage/index.js', import.meta.url);

/** Runs statements with `disk` and `fail(object, name, code, times)`. @returns the outcome and the failed calls. */
function outcomeOf(statements: string, platform = 'win32'): string {
  const program = `
    import fs from 'node:fs';
    import { syncBuiltinESMExports } from 'node:module';
    import timers from 'node:timers/promises';
    Object.defineProperty(process, 'platform', { value: '${platform}' });
    let pausedMs = 0;
    timers.setTimeout = async (ms) => void (pausedMs += ms);
    syncBuiltinESMExports();
    const { NodeDisk, isTransient } = await import('${STORAGE}');
    const disk = new NodeDisk();
    const file = await disk.open('./a', 'create');
    const handle = await fs.promises.open('a');
    const handles = Object.getPrototypeOf(handle);
    await handle.close();
    let failed = 0;
    function fail(object, name, code, times = Infinity) {
      const real = object[name];
      object[name] = (...args) => {
        if (failed === times) return real(...args);
        failed += 1;
        const error = Object.assign(new Error(code), { code });
        return object === fs ? args.at(-1)(error) : Promise.reject(error);
      };
    }
    const outcome = await (async () => { ${statements} })().then(
      () => 'done',
      (error) => (isTransient(error) ? 'transient ' : 'fatal ') + error.cause.code,
    );
    process.stdout.write(outcome + ', ' + failed + ' failed, ' + pausedMs + ' ms');`;
  const cwd = mkdtempSync(join(tmpdir(), 'logdrive-windows-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  return execFileSync(process.execPath, ['--input-type=module', '-e', program], { cwd, encoding: 'utf8' });
}

const RENAME = "await disk.rename('./a', './b')";
const SYNC = "await disk.syncDirectory('.')";
/** Only Windows opens a folder for writing. */
const OPEN_FOLDER = "const { open } = fs.promises; fs.promises.open = (path) => open(path, 'r')";

test.each([
  ['a refused rename is repeated', `fail(fs, 'rename', 'EPERM', 3); ${RENAME}`, 'done, 3 failed, 35 ms'],
  ['a refused removal is repeated', "fail(fs, 'unlink', 'EBUSY', 1); await disk.remove('./a')", 'done, 1 failed, 5 ms'],
  ['a lasting refusal is transient', `fail(fs, 'rename', 'EPERM'); ${RENAME}`, 'transient EPERM, 13 failed, 5000 ms'],
  ['another error is not repeated', `fail(fs, 'rename', 'EIO'); ${RENAME}`, 'fatal EIO, 1 failed, 0 ms'],
  ['a flush is not repeated', "fail(fs, 'fsync', 'EPERM'); await file.flush()", 'fatal EPERM, 1 failed, 0 ms'],
  [
    'a write is not repeated',
    "fail(fs, 'writev', 'EBUSY'); await file.write(0, [Buffer.of(1)])",
    'fatal EBUSY, 1 failed, 0 ms',
  ],
  ['a folder without a handle is not flushed', `fail(fs.promises, 'open', 'EPERM'); ${SYNC}`, 'done, 1 failed, 0 ms'],
  ['a missing folder is an error', `fail(fs.promises, 'open', 'ENOENT'); ${SYNC}`, 'fatal ENOENT, 1 failed, 0 ms'],
  [
    'an unsupported flush of a folder is skipped',
    `${OPEN_FOLDER}; fail(handles, 'sync', 'EINVAL'); ${SYNC}`,
    'done, 1 failed, 0 ms',
  ],
  [
    'a failed flush of a folder is fatal',
    `${OPEN_FOLDER}; fail(handles, 'sync', 'EIO'); ${SYNC}`,
    'fatal EIO, 1 failed, 0 ms',
  ],
])('on Windows, %s', (_, statements, outcome) => {
  expect(outcomeOf(statements)).toBe(outcome);
});

test('on Linux, a refused rename is not repeated', () => {
  expect(outcomeOf(`fail(fs, 'rename', 'EPERM'); ${RENAME}`, 'linux')).toBe('fatal EPERM, 1 failed, 0 ms');
});
