/** The lock of a directory between processes in one container. See test/processes/one-owner.test.ts for several
 *  containers. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs, {
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeStamp, ownStamp } from '../../storage/disk/process-stamp.ts';
import { type DiskLock, NodeDisk, type StorageError } from '../../storage/index.ts';
import { eventually } from '../support/eventually.ts';

const temporary: string[] = [];
const disk = new NodeDisk();

afterAll(() => {
  for (const path of temporary) rmSync(path, { recursive: true, force: true });
});

function temporaryPath(): string {
  const path = mkdtempSync(join(tmpdir(), 'logdrive-lock-'));
  temporary.push(path);
  return path;
}

function lock(file: string): Promise<DiskLock> {
  return disk.lock(file, (error) => {
    throw error;
  });
}

/** In one step, so that the holder cannot read an empty file. */
function replace(file: string, text: string): void {
  writeFileSync(`${file}.new`, text);
  renameSync(`${file}.new`, file);
}

function holderArguments(file: string): string[] {
  const program = `import { NodeDisk } from ${JSON.stringify(new URL('../../dist/storage/index.js', import.meta.url))};
    await new NodeDisk().lock(${JSON.stringify(file)}, () => undefined);
    process.stdout.write('held');
    setInterval(() => undefined, 1000);`;
  return ['--input-type=module', '-e', program];
}

/** Leaves the files of a killed process: its stamp and its socket. */
async function killedHolder(file: string): Promise<string> {
  const holder = spawn(process.execPath, holderArguments(file), { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(holder.stdout, 'data');
  await expect(lock(file)).rejects.toMatchObject({ code: 'LOCKED', pid: holder.pid });
  expect(await disk.lockHolder(file)).toBe(holder.pid);
  holder.kill('SIGKILL');
  await once(holder, 'exit');
  expect(await disk.lockHolder(file)).toBeUndefined();
  return readFileSync(file, 'utf8');
}

/** @returns a function that counts the waits for a possibly living holder, which take three seconds, from now on. */
function countTakeoverWaits(): () => number {
  const timers = vi.spyOn(globalThis, 'setTimeout');
  onTestFinished(() => timers.mockRestore());
  return () => timers.mock.calls.filter(([, ms]) => ms === 3_000).length;
}

describe('a lock', () => {
  test('of a killed process is acquired immediately, since its socket proves that it is dead', {
    tags: 'slow',
  }, async () => {
    const path = temporaryPath();
    await killedHolder(join(path, 'lock'));
    const waits = countTakeoverWaits();
    const taken = await lock(join(path, 'lock'));
    expect(waits()).toBe(0);
    expect(readdirSync(path)).toHaveLength(2);
    await taken.release();
    expect(readdirSync(path)).toEqual([]);
  });

  test('of a zombie process is acquired', { tags: ['slow', 'needs-proc'] }, async () => {
    const file = join(temporaryPath(), 'lock');
    // `cat` never reaps its child, like the first process of a container without an init.
    const parent = spawn('sh', ['-c', '"$@" & exec cat', 'sh', process.execPath, ...holderArguments(file)], {
      detached: true,
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    onTestFinished(() => void process.kill(-parent.pid!, 'SIGKILL'));
    await once(parent.stdout, 'data');
    const pid = (await disk.lockHolder(file))!;
    process.kill(pid, 'SIGKILL');
    await expect.poll(() => readFileSync(`/proc/${pid}/status`, 'utf8')).toMatch(/zombie.*Threads:\s1\n/s);
    expect(await disk.lockHolder(file)).toBeUndefined();
    await (await lock(file)).release();
  });

  test('of a zombie process stays while another of its threads runs', { tags: 'needs-proc' }, async () => {
    const file = join(temporaryPath(), 'lock');
    writeFileSync(file, encodeStamp(ownStamp()));
    const read = fs.readFileSync;
    const reads = vi.spyOn(fs, 'readFileSync');
    onTestFinished(() => reads.mockRestore());
    reads.mockImplementation((path, options) =>
      String(path).endsWith('/stat') ? read(path, 'utf8').replace(/\) [A-Z] /, ') Z ') : read(path, options),
    );
    expect(await disk.lockHolder(file)).toBe(process.pid);
  });

  test('of a holder that may be alive is acquired only after that holder would have exited', {
    tags: 'slow',
  }, async () => {
    const sample = join(temporaryPath(), 'lock');
    const stamp = await killedHolder(sample);
    const [pid, boot, start] = stamp.trim().split(' ');
    const stale = [stamp, `${pid} 00000000-0000-0000-0000-000000000000 ${start}\n`, '', 'no stamp at all'];
    if (process.platform === 'linux') stale.push(`${process.pid} ${boot} ${Number(start) - 1}\n`);
    const waits = countTakeoverWaits();
    const taking = stale.map(async (text) => {
      const file = join(temporaryPath(), 'lock');
      writeFileSync(file, text);
      const since = performance.now();
      const taken = await lock(file);
      expect(performance.now() - since).toBeGreaterThan(2_000);
      await expect(lock(file)).rejects.toMatchObject({ code: 'LOCKED', pid: process.pid });
      await taken.release();
    });
    await Promise.all(taking);
    expect(waits()).toBe(stale.length);
  });

  test('that is stale goes to one of many processes', { tags: 'slow' }, async () => {
    const [path, kept] = [temporaryPath(), temporaryPath()];
    await killedHolder(join(kept, 'lock'));
    const waits = countTakeoverWaits();
    for (let round = 0; round < 10; round++) {
      for (const name of readdirSync(kept)) linkSync(join(kept, name), join(path, name));
      const tries = await Promise.allSettled(Array.from({ length: 8 }, () => lock(join(path, 'lock'))));
      const taken = tries.filter((one) => one.status === 'fulfilled');
      expect(taken).toHaveLength(1);
      // All sockets are proven dead, also those of the processes that gave up.
      expect(waits()).toBe(0);
      await taken[0]!.value.release();
      expect(readdirSync(path)).toEqual([]);
    }
  });

  test('reports to its holder when its stamp, or the whole directory, was deleted or taken', {
    tags: 'slow',
  }, async () => {
    const damage: Record<string, (file: string) => void> = {
      'with the whole data directory': (file) => rmSync(join(file, '..'), { recursive: true }),
      // The three steps of a takeover.
      'was deleted, perhaps with the whole data directory or by a second node': (file) => rmSync(file),
      'process unknown is alive': (file) => writeFileSync(file, ''),
      'process 7 of another container or machine': (file) => replace(file, '7 0-0 1\n'),
    };
    for (const [words, change] of Object.entries(damage)) {
      const file = join(temporaryPath(), 'lock');
      let lost: StorageError | undefined;
      const held = await disk.lock(file, (error) => {
        lost = error;
      });
      change(file);
      const error = await eventually(() => lost, { what: `the holder to notice: ${words}` });
      expect(error).toMatchObject({ code: 'LOCKED', file, message: expect.stringContaining(words) });
      await held.release();
    }
  });

  test('without its stamp is still held, since the socket of its holder answers', async () => {
    const file = join(temporaryPath(), 'lock');
    const held = await disk.lock(file, () => undefined);
    rmSync(file);
    await expect(lock(file)).rejects.toMatchObject({ code: 'LOCKED', pid: process.pid });
    await held.release();
  });

  test('works in a directory with a path longer than a socket address', async () => {
    const path = join(temporaryPath(), 'x'.repeat(200));
    mkdirSync(path);
    const held = await lock(join(path, 'lock'));
    if (process.platform === 'linux') expect(readdirSync(path)).toHaveLength(2);
    await held.release();
    expect(readdirSync(path)).toEqual([]);
  });

  test('is taken on a full disk by its socket alone; the stamp follows when there is space', {
    tags: 'slow',
  }, async () => {
    const path = temporaryPath();
    const file = join(path, 'lock');
    const { open } = fs.promises;
    const full = vi.spyOn(fs.promises, 'open').mockImplementation(async (path, flags) => {
      if (flags === 'wx') throw Object.assign(new Error(), { code: 'ENOSPC' });
      return open(path, flags);
    });
    let lost: StorageError | undefined;
    const held = await disk.lock(file, (error) => {
      lost = error;
    });
    try {
      expect(readdirSync(path)).toEqual([expect.stringMatching(/^held\.lock\./)]);
      await expect(lock(file)).rejects.toMatchObject({ code: 'LOCKED', pid: process.pid });
    } finally {
      full.mockRestore();
    }
    await eventually(() => existsSync(file), { what: 'the stamp' });
    expect(lost).toBeUndefined();
    await held.release();
    expect(readdirSync(path)).toEqual([]);
  });
});
