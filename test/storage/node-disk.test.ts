/** The real disk in situations that are hard to create: short writes, full disks, failing calls. */
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { spaceUnit } from '../../storage/disk/node-disk.ts';
import { type File, NodeDisk } from '../../storage/index.ts';

type Written = (error: NodeJS.ErrnoException | null, count: number) => void;

let directory: string;
let file: File;
let path: string;

beforeEach(async () => {
  directory = fs.mkdtempSync(join(tmpdir(), 'logdrive-node-'));
  path = join(directory, 'file');
  file = await new NodeDisk().open(path, 'create', 'durable-writes');
});

afterEach(async () => {
  vi.restoreAllMocks();
  await file.close();
  fs.rmSync(directory, { recursive: true });
});

/** Limits each vectored write to `take` bytes. */
function shorten(take: (wanted: Uint8Array[], call: number) => number): { calls: number } {
  const seen = { calls: 0 };
  const real = fs.writev;
  vi.spyOn(fs, 'writev').mockImplementation(((fd: number, chunks: Uint8Array[], position: number, done: Written) => {
    const whole = Buffer.concat(chunks);
    const count = Math.min(whole.length, take(chunks, ++seen.calls));
    if (count < 0) return done(Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' }), 0);
    if (count === 0) return done(null, 0);
    return real(fd, [whole.subarray(0, count)], position, done);
  }) as unknown as typeof fs.writev);
  return seen;
}

describe('a durable write on the main thread', () => {
  const chunks = [1, 2].map((value) => new Uint8Array(1000).fill(value));

  test('is continued after a short count', async () => {
    vi.spyOn(fs, 'writevSync').mockImplementationOnce((fd, _, position) =>
      fs.writeSync(fd, chunks[0]!, 0, 10, position),
    );
    await file.writeDurable(0, chunks, 'main');
    expect(fs.writevSync).toHaveBeenCalledTimes(2);
    expect(fs.readFileSync(path).equals(Buffer.concat(chunks))).toBe(true);
  });

  test('flushes a file that was opened without the hint', async () => {
    const fdatasync = vi.spyOn(fs, 'fdatasyncSync');
    const plain = await new NodeDisk().open(path, 'write');
    await plain.writeDurable(0, chunks, 'main');
    await plain.close();
    expect(fdatasync).toHaveBeenCalledOnce();
  });

  test.each(['EIO', 'ENOSPC', 'EROFS'])('fails with %s as on the pool', async (code) => {
    const cause = Object.assign(new Error(code), { code });
    vi.spyOn(fs, 'writev').mockImplementation(((_fd: number, _chunks: unknown, _position: number, done: Written) =>
      done(cause, 0)) as unknown as typeof fs.writev);
    vi.spyOn(fs, 'writevSync').mockImplementation(() => {
      throw cause;
    });
    const onPool: unknown = await file.writeDurable(0, chunks, 'pool').catch((error: unknown) => error);
    expect(onPool).toMatchObject({ code: code === 'EIO' ? 'IO' : 'FULL', file: path, cause });
    await expect(file.writeDurable(0, chunks, 'main')).rejects.toStrictEqual(onPool);
  });
});

describe('a short write', () => {
  const chunks = [1, 2, 3, 4].map((value) => new Uint8Array(1000).fill(value));

  test('of any length is continued until everything is written', async () => {
    for (const most of [1000, 999, 1001, 1, 1500, 3999]) {
      const seen = shorten((_, call) => (call === 1 ? most : 10_000));
      await file.writeDurable(0, chunks);
      expect(seen.calls).toBe(2);
      expect(Buffer.compare(fs.readFileSync(path), Buffer.concat(chunks))).toBe(0);
      vi.restoreAllMocks();
      await file.setBytes(0);
    }
  });

  test('on a full disk is FULL, although libuv first reports a count and then an error', async () => {
    shorten((_, call) => (call === 1 ? 2500 : -1));
    await expect(file.writeDurable(0, chunks)).rejects.toMatchObject({ code: 'FULL', file: path });
  });

  test('of nothing is an error, not a loop', async () => {
    shorten(() => 0);
    await expect(file.write(0, chunks)).rejects.toMatchObject({
      code: 'IO',
      message: expect.stringContaining('no bytes were'),
    });
  });
});

describe('a directory', () => {
  test('is created with its parents, even if it exists, but not in place of a file', async () => {
    const disk = new NodeDisk();
    await disk.makeDirectory(join(directory, 'a/b/c'));
    await disk.makeDirectory(join(directory, 'a/b/c'));
    expect(fs.readdirSync(join(directory, 'a/b'))).toEqual(['c']);
    await expect(disk.makeDirectory(path)).rejects.toMatchObject({ code: 'IO', file: path });
  });

  test('is created through links', { tags: 'needs-symlinks' }, async () => {
    const disk = new NodeDisk();
    await disk.makeDirectory(join(directory, 'a/b/c'));
    fs.symlinkSync(join(directory, 'a'), join(directory, 'link'));
    await disk.makeDirectory(join(directory, 'link'));
    await disk.makeDirectory(join(directory, 'link/b/d'));
    expect(fs.readdirSync(join(directory, 'a/b'))).toEqual(['c', 'd']);
  });

  test('that cannot be created although its parent exists is an error, not a loop', {
    tags: 'needs-proc',
  }, async () => {
    // Here a kernel returns ENOENT for a name, although its parent exists.
    await expect(new NodeDisk().makeDirectory('/proc/logdrive')).rejects.toMatchObject({
      code: 'IO',
      cause: { code: 'ENOENT' },
    });
  });
});

describe('system errors', () => {
  test('become StorageErrors with the cause: FULL for temporary ones, such as a full disk, IO for the rest', async () => {
    for (const [errno, code] of [
      ['ENOSPC', 'FULL'],
      ['EDQUOT', 'FULL'],
      ['EIO', 'IO'],
      ['EFBIG', 'FULL'],
      ['EROFS', 'FULL'],
    ] as const) {
      vi.spyOn(fs, 'fsync').mockImplementation(((_: number, done: Written) =>
        done(Object.assign(new Error(errno), { code: errno }), 0)) as unknown as typeof fs.fsync);
      await expect(file.flush()).rejects.toMatchObject({ code, file: path, cause: { code: errno } });
      vi.restoreAllMocks();
    }
  });

  test('contain an explanation, for the last line of a log', async () => {
    vi.spyOn(fs, 'fsync').mockImplementation(((_: number, done: Written) =>
      done(Object.assign(new Error('EROFS'), { code: 'EROFS' }), 0)) as unknown as typeof fs.fsync);
    await expect(file.flush()).rejects.toThrow(/^fsync failed: EROFS \(the file system is read-only.* in .*file$/);
  });

  test.each(['EMFILE', 'ENFILE'])(
    'of %s are FULL when opening a file for writing, which can wait, and IO for reading',
    async (code) => {
      vi.spyOn(fs, 'open').mockImplementation(((...args: unknown[]) =>
        (args.at(-1) as Written)(Object.assign(new Error(code), { code }), 0)) as unknown as typeof fs.open);
      const disk = new NodeDisk();
      await expect(disk.open(path, 'write')).rejects.toMatchObject({ code: 'FULL', cause: { code } });
      await expect(disk.open(path, 'create')).rejects.toMatchObject({ code: 'FULL', cause: { code } });
      await expect(disk.open(path, 'read')).rejects.toMatchObject({ code: 'IO', cause: { code } });
    },
  );

  test('too many open files do not prevent the flush of a directory', { tags: 'needs-devices' }, async () => {
    const disk = new NodeDisk();
    await disk.syncDirectory(directory);
    vi.spyOn(fs, 'open').mockImplementation(((...args: unknown[]) =>
      (args.at(-1) as Written)(
        Object.assign(new Error('EMFILE'), { code: 'EMFILE' }),
        0,
      )) as unknown as typeof fs.open);
    const fsync = vi.spyOn(fs, 'fsync');
    await Promise.all([disk.syncDirectory(directory), disk.syncDirectory(directory)]);
    expect(fsync).toHaveBeenCalledTimes(2);
    vi.restoreAllMocks();
  });

  test('the spare handle for that cannot be taken by other code', { tags: 'needs-devices' }, async () => {
    const disk = new NodeDisk();
    await disk.syncDirectory(directory);
    let free = 0;
    const tooMany = (): Error => Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
    const { openSync, closeSync, close } = fs;
    vi.spyOn(fs, 'open').mockImplementation(((...args: unknown[]) =>
      (args.at(-1) as Written)(tooMany(), 0)) as unknown as typeof fs.open);
    vi.spyOn(fs, 'openSync').mockImplementation((path, flags) => {
      if (free === 0) throw tooMany();
      free -= 1;
      return openSync(path, flags);
    });
    vi.spyOn(fs, 'closeSync').mockImplementation((fd) => {
      closeSync(fd);
      free += 1;
      // Connections wait for handles, and take a free one in the next tick.
      setImmediate(() => {
        free = 0;
      });
    });
    // Closed by a thread of the pool: the handle is free before this thread knows.
    vi.spyOn(fs, 'close').mockImplementation((fd, done) => close(fd, done));
    for (let flushes = 0; flushes < 3; flushes++) await disk.syncDirectory(directory);
    vi.restoreAllMocks();
  });

  test('a file that is a symbolic link is not followed', async () => {
    fs.symlinkSync(path, join(directory, 'link'));
    await expect(new NodeDisk().open(join(directory, 'link'), 'read')).rejects.toMatchObject({ code: 'IO' });
  });
});

describe('a durable write on Linux', () => {
  test('is one call, since the file is open with O_DSYNC', { tags: 'needs-o-dsync' }, async () => {
    const writev = vi.spyOn(fs, 'writev');
    const fdatasync = vi.spyOn(fs, 'fdatasync');
    const fsync = vi.spyOn(fs, 'fsync');
    await file.writeDurable(0, [new Uint8Array(10), new Uint8Array(20)]);
    expect([writev, fdatasync, fsync].map((spy) => spy.mock.calls.length)).toEqual([1, 0, 0]);
    const fd = writev.mock.calls[0]![0];
    const flags = /flags:\s*(\d+)/.exec(fs.readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))![1]!;
    expect(Number.parseInt(flags, 8) & fs.constants.O_DSYNC).not.toBe(0);
    const plain = await new NodeDisk().open(path, 'write');
    await plain.writeDurable(0, [new Uint8Array(10)]);
    expect(fdatasync).toHaveBeenCalledTimes(1);
    await plain.close();
  });
});

test('free space is counted in the unit of the file system, not in its preferred transfer size', () => {
  const virtiofs = { type: 0x65735546, bsize: 1024 * 1024 };
  expect(spaceUnit({ ...virtiofs, frsize: 4096 })).toBe(4096);
  // Node.js before 24.15 does not provide it.
  expect(spaceUnit(virtiofs)).toBe(4096);
  expect(spaceUnit({ type: 0x65735546, bsize: 128 * 1024 })).toBe(128 * 1024);
  expect(spaceUnit({ type: 0xef53, bsize: 1024 })).toBe(1024);
});

describe('a disk with a file owner', () => {
  const owner = { uid: 1234, gid: 5678 };

  test.runIf(process.geteuid?.() === 0)(
    'changes the owner of new files, the lock stamp and the lock socket',
    { tags: 'needs-owners' },
    async () => {
      const disk = new NodeDisk(owner);
      await (await disk.open(path, 'write')).close();
      await (await disk.open(join(directory, 'new'), 'create')).close();
      const lock = await disk.lock(join(directory, 'lock'), (error) => expect.fail(error.message));
      const owners = fs
        .readdirSync(directory)
        .map((name) => [name.split('.')[0], fs.statSync(join(directory, name)).uid]);
      await lock.release();
      expect(Object.fromEntries(owners)).toEqual({ file: 0, held: 1234, lock: 1234, new: 1234 });
    },
  );

  test('removes a file whose owner it could not change', async () => {
    const refusal = Object.assign(new Error('EPERM'), { code: 'EPERM' });
    vi.spyOn(fs, 'fchown').mockImplementation((_fd, _uid, _gid, done) => done(refusal));
    await expect(new NodeDisk(owner).open(join(directory, 'new'), 'create')).rejects.toThrow('fchown failed: EPERM');
    expect(fs.readdirSync(directory)).toEqual(['file']);
  });
});
