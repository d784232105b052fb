/** The model disk must lose what a real disk may lose, or the tests that use it prove nothing. */
import { describe, expect, test } from 'vitest';
import { PAGE_BYTES } from '../../storage/disk/disk.ts';
import { InUseError } from '../../storage/disk/errors.ts';
import { ModelDisk } from './model-disk.ts';

const page = (value: number) => new Uint8Array(PAGE_BYTES).fill(value);

/** All states of `disk` after many crashes, as text. */
function states(disk: ModelDisk, describeState: (after: ModelDisk) => string): Set<string> {
  return new Set(Array.from({ length: 400 }, (_, seed) => describeState(disk.afterCrash(seed))));
}

describe('a crash of the model disk', () => {
  test('keeps what was flushed, and any subset of the pages written since, in any version', async () => {
    const disk = new ModelDisk();
    const file = await disk.open('/a', 'create');
    await file.write(0, [page(1), page(1), page(1)]);
    await file.flush();
    await disk.syncDirectory('/');
    await file.write(0, [page(2), page(2)]);
    await file.write(PAGE_BYTES, [page(3)]);
    const seen = states(disk, (after) => [0, 1, 2].map((n) => after.peek('/a')[n * PAGE_BYTES]).join(''));
    expect([...seen].sort()).toEqual(['111', '121', '131', '211', '221', '231']);
  });

  test('keeps any of the sizes since the last flush', async () => {
    const disk = new ModelDisk();
    const file = await disk.open('/a', 'create');
    await file.write(0, [new Uint8Array(10).fill(1)]);
    await file.flush();
    await disk.syncDirectory('/');
    await file.setBytes(5000);
    await file.setBytes(3);
    expect([...states(disk, (after) => String(after.peek('/a').length))].sort()).toEqual(['10', '3', '5000']);
  });

  test('keeps any subset of the changes of a directory, a rename being one of them, whatever was flushed of the file', async () => {
    const disk = new ModelDisk();
    for (const name of ['/a', '/b', '/c']) await (await disk.open(name, 'create')).close();
    await disk.syncDirectory('/');
    const file = await disk.open('/new', 'create');
    await file.write(0, [page(1)]);
    await file.flush();
    await disk.rename('/new', '/a');
    await disk.remove('/b');
    const seen = states(disk, (after) =>
      after
        .files()
        .map((path) => path + after.peek(path).length)
        .join(' '),
    );
    expect(seen).toContain('/a0 /b0 /c0');
    expect(seen).toContain('/a4096 /c0');
    expect([...seen].some((state) => state.includes('/new4096') && state.includes('/a0'))).toBe(true);
    expect([...seen].some((state) => state.includes('/new') && state.includes('/a4096'))).toBe(false);
  });

  test('keeps the pages of a durable write, but not necessarily others', async () => {
    const disk = new ModelDisk();
    const file = await disk.open('/a', 'create');
    await disk.syncDirectory('/');
    await file.write(0, [page(1)]);
    await file.writeDurable(PAGE_BYTES, [page(2)]);
    const seen = states(disk, (after) => [0, 1].map((n) => after.peek('/a')[n * PAGE_BYTES]).join(''));
    expect([...seen].sort()).toEqual(['02', '12']);
  });

  test('has the same result for the same seed, and does not change the disk', async () => {
    const disk = new ModelDisk();
    const file = await disk.open('/a', 'create');
    for (let n = 0; n < 20; n++) await file.write(n * PAGE_BYTES, [page(n)]);
    const one = disk
      .afterCrash(7)
      .files()
      .map((path) => disk.afterCrash(7).peek(path));
    expect(
      disk
        .afterCrash(7)
        .files()
        .map((path) => disk.afterCrash(7).peek(path)),
    ).toEqual(one);
    expect(disk.peek('/a').length).toBe(20 * PAGE_BYTES);
  });
});

describe('failures of the model disk', () => {
  test('a failed flush drops its data: the next one succeeds without them', async () => {
    let isArmed = true;
    const disk = new ModelDisk({ onCall: ({ kind }) => (kind === 'flush' && isArmed ? 'EIO' : undefined) });
    const file = await disk.open('/a', 'create');
    await disk.syncDirectory('/');
    await file.write(0, [page(1)]);
    await expect(file.flush()).rejects.toMatchObject({ code: 'IO' });
    isArmed = false;
    await file.write(PAGE_BYTES * 2, [page(2)]);
    await file.writeDurable(PAGE_BYTES, [page(3)]);
    await file.flush();
    expect(disk.peek('/a')[0]).toBe(1);
    const after = disk.afterCrash(1).peek('/a');
    expect([after[0], after[PAGE_BYTES], after[PAGE_BYTES * 2]]).toEqual([0, 3, 2]);
  });

  test('no call returns after the power was cut, and the interrupted one has begun', async () => {
    const disk = new ModelDisk({ onCall: ({ kind }) => (kind === 'write' ? 'stop' : undefined) });
    const file = await disk.open('/a', 'create');
    await disk.syncDirectory('/');
    let isAnswered = false;
    void file.write(0, [page(1)]).then(() => {
      isAnswered = true;
    });
    await disk.stopped;
    void disk.list('/').then(() => {
      isAnswered = true;
    });
    for (let i = 0; i < 50; i++) await Promise.resolve();
    expect(isAnswered).toBe(false);
    expect(states(disk, (after) => String(after.peek('/a').length))).toEqual(new Set(['0', '4096']));
  });

  test('a full disk stores the pages that fit', async () => {
    const disk = new ModelDisk({ capacityBytes: 2 * PAGE_BYTES });
    const file = await disk.open('/a', 'create');
    await expect(file.write(0, [page(1), page(2), page(3)])).rejects.toMatchObject({ code: 'FULL' });
    expect(disk.peek('/a').length).toBe(2 * PAGE_BYTES);
    await file.write(0, [page(4)]);
    expect((await disk.space('/')).freeBytes).toBe(0);
  });
});

describe('a model disk with the rules of Windows', () => {
  async function withOpenFile() {
    const disk = new ModelDisk({ isWindows: true });
    await disk.makeDirectory('/folder');
    await (await disk.open('/folder/other', 'create')).close();
    return { disk, file: await disk.open('/folder/open', 'create') };
  }

  test.each([
    ['/folder/other', '/folder/open'],
    ['/folder', '/moved'],
  ])('renames %s to %s only once the file is closed', async (from, to) => {
    const { disk, file } = await withOpenFile();
    await expect(disk.rename(from, to)).rejects.toBeInstanceOf(InUseError);
    expect(disk.files()).toEqual(['/folder/other', '/folder/open']);
    await Promise.all([disk.rename(from, to), file.close()]);
    expect(await disk.stat(from)).toBeUndefined();
  });

  test('keeps the name of a removed file until it is closed', async () => {
    const { disk, file } = await withOpenFile();
    for (const name of ['open', 'other']) await disk.remove(`/folder/${name}`);
    expect(await disk.list('/folder')).toEqual([{ name: 'open', kind: 'file' }]);
    await expect(disk.open('/folder/open', 'create')).rejects.toBeInstanceOf(InUseError);
    await expect(disk.removeDirectory('/folder')).rejects.toBeInstanceOf(InUseError);
    await file.close();
    await disk.removeDirectory('/folder');
  });
});
