/** The lock without /proc, between processes that imitate macOS. There, a paused holder refuses connections. */
// @module-tag slow
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { whilePaused } from '../processes/support/paused.ts';

const PROGRAM = `import { NodeDisk } from '${new URL('../../dist/storage/index.js', import.meta.url)}';
  const outcome = await new NodeDisk().lock('./lock', () => undefined).then(() => 'held', ({ message }) => message);
  process.stdout.write(outcome);
  setInterval(() => undefined, 1000);`;

let cwd: string;

beforeEach(() => {
  cwd = mkdtempSync(join(tmpdir(), 'logdrive-lock-'));
  return () => rmSync(cwd, { recursive: true });
});

async function tryLock(): Promise<{ child: ChildProcess; outcome: string }> {
  const args = ['--require', resolve('test/platforms/support/imitate.cjs'), '--input-type=module', '-e', PROGRAM];
  const child = spawn(process.execPath, args, { cwd, env: { IMITATE: 'macos' }, stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => void child.kill('SIGKILL'));
  return { child, outcome: String(await once(child.stdout, 'data')) };
}

const socketName = (): string => readdirSync(cwd).find((name) => name.startsWith('held.'))!;

describe('on macOS', { tags: 'needs-proc' }, () => {
  test('a paused holder keeps its lock, also without a stamp, and the error names the file to delete', async () => {
    const { child } = await tryLock();
    await whilePaused({ signal: (name) => void child.kill(name) }, async () => {
      const refusal = (file: string): string =>
        `process ${child.pid} is alive and holds the lock in ./${file}. If that process is not logdrive, delete this file`;
      expect((await tryLock()).outcome).toBe(refusal('lock'));
      rmSync(join(cwd, 'lock'));
      expect((await tryLock()).outcome).toBe(refusal(socketName()));
    });
  });

  test("a lock is taken over if a younger process has its holder's pid", async () => {
    const { child } = await tryLock();
    child.kill('SIGKILL');
    await once(child, 'exit');
    await sleep(3_500);
    const younger = spawn('sleep', ['1000']);
    onTestFinished(() => void younger.kill());
    writeFileSync(join(cwd, 'lock'), `${younger.pid}  \n`);
    renameSync(join(cwd, socketName()), join(cwd, socketName().replace(`${child.pid}`, `${younger.pid}`)));
    expect((await tryLock()).outcome).toBe('held');
  });
});
