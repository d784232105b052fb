/** The resources that all logs of a data directory share: flush scheduler and open files. */
import { describe, expect, test } from 'vitest';
import { HandleCache } from '../../storage/disk/handle-cache.ts';
import { MemoryDisk, StorageError } from '../../storage/index.ts';
import { FlushScheduler } from '../../storage/log/flush-scheduler.ts';
import { ModelDisk } from '../support/model-disk.ts';

/** Work that ends when the test ends it. */
function held(): { started: string[]; run(name: string): () => Promise<string>; finish(name: string): Promise<void> } {
  const started: string[] = [];
  const ends = new Map<string, () => void>();
  return {
    started,
    run: (name) => () => {
      started.push(name);
      return new Promise((resolve) => ends.set(name, () => resolve(name)));
    },
    finish: async (name) => {
      ends.get(name)!();
      for (let i = 0; i < 10; i++) await Promise.resolve();
    },
  };
}

describe('the flush scheduler', () => {
  test('runs no more at once than allowed, hard states first, the rest in order', async () => {
    const scheduler = new FlushScheduler(2);
    const { started, run, finish } = held();
    const results = ['a', 'b', 'c', 'd'].map((name) => scheduler.run('entries', run(name)));
    for (const vote of ['vote', 'vote 2']) results.push(scheduler.run('hard-state', run(vote)));
    await Promise.resolve();
    // One hard state never waits for a free slot, since flushes may hang.
    expect(started).toEqual(['a', 'b', 'vote']);
    await finish('b');
    expect(started).toEqual(['a', 'b', 'vote']);
    await finish('vote');
    expect(started).toEqual(['a', 'b', 'vote', 'vote 2']);
    await finish('a');
    expect(started).toEqual(['a', 'b', 'vote', 'vote 2', 'c']);
    await finish('vote 2');
    expect(started).toEqual(['a', 'b', 'vote', 'vote 2', 'c', 'd']);
    expect(scheduler.inFlight).toBe(2);
    await finish('c');
    await finish('d');
    expect(await Promise.all(results)).toEqual(['a', 'b', 'c', 'd', 'vote', 'vote 2']);
    expect(scheduler.inFlight).toBe(0);
  });

  test('reports the flush that has been running longest, without whole files', async () => {
    const scheduler = new FlushScheduler(3);
    const { run, finish } = held();
    const results = [scheduler.run('files', run('snapshot')), scheduler.run('entries', run('a'))];
    results.push(scheduler.run('hard-state', run('vote')));
    await Promise.resolve();
    const oldest = scheduler.oldest;
    expect(oldest).toBeDefined();
    await finish('vote');
    expect(scheduler.oldest).toBe(oldest);
    await finish('a');
    expect(scheduler.oldest).toBeUndefined();
    await finish('snapshot');
    await Promise.all(results);
  });

  test('passes the slot of a failed flush to the next one', async () => {
    const scheduler = new FlushScheduler(1);
    const failed = scheduler.run('entries', () => Promise.reject(new Error('disk')));
    const next = scheduler.run('entries', async () => 'next');
    await expect(failed).rejects.toThrow('disk');
    expect(await next).toBe('next');
  });
});

describe('the flush scheduler with a thousand busy logs', () => {
  /** A disk that does one flush at a time. Each log flushes again at once, and flushes of up to 80 ms count as fast. */
  class BusyDisk {
    flushMs = 0.1;
    /** The longest time from the start of a flush to its end. */
    longestMs = 0;
    isBusy = true;
    readonly scheduler = new FlushScheduler(8, () => this.#averageMs <= 80);
    #averageMs = 0;
    #nowMs = 0;
    readonly #queue: { readonly startMs: number; readonly end: () => void }[] = [];

    constructor() {
      for (let log = 0; log < 1_000; log++) void this.flushWhile(() => this.isBusy);
    }

    async flushWhile(isBusy: () => boolean): Promise<void> {
      const flush = (): Promise<void> => new Promise((end) => this.#queue.push({ startMs: this.#nowMs, end }));
      while (isBusy()) await this.scheduler.run('entries', flush);
    }

    async complete(flushes: number): Promise<void> {
      for (let count = 0; count < flushes; count++) {
        while (this.#queue.length === 0) await Promise.resolve();
        const { startMs, end } = this.#queue.shift()!;
        this.#nowMs += this.flushMs;
        this.#averageMs += (this.#nowMs - startMs - this.#averageMs) / 8;
        this.longestMs = Math.max(this.longestMs, this.#nowMs - startMs);
        end();
        for (let turn = 0; turn < 10; turn++) await Promise.resolve();
      }
    }
  }

  test('queues up to 128 flushes on a fast disk, and returns to its limit when the disk becomes slow', async () => {
    const disk = new BusyDisk();
    await disk.complete(600);
    expect(disk.scheduler.inFlight).toBe(128);
    disk.flushMs = 20;
    await disk.complete(200);
    expect(disk.scheduler.inFlight).toBe(8);
  });

  // The node would call its disk slow, and move its leaderships, after flushes of 200 ms.
  test.each([1, 3, 9])('does not make a disk with flushes of %i ms look slow', async (flushMs) => {
    const disk = new BusyDisk();
    disk.flushMs = flushMs;
    await disk.complete(1_000);
    expect(disk.longestMs).toBeGreaterThan(80);
    expect(disk.longestMs).toBeLessThan(130);
  });

  test('returns to its limit after the load, so that flushes that hang leave threads for reads', async () => {
    const disk = new BusyDisk();
    await disk.complete(600);
    disk.isBusy = false;
    void disk.flushWhile(() => true);
    await disk.complete(3_000);
    for (let log = 0; log < 20; log++) void disk.flushWhile(() => true);
    expect(disk.scheduler.inFlight).toBe(8);
  });
});

describe('open files', () => {
  async function diskWith(names: readonly string[]): Promise<{ disk: ModelDisk; open: () => number }> {
    const disk = new ModelDisk();
    await disk.makeDirectory('/d');
    for (const name of names) await (await disk.open(`/d/${name}`, 'create')).close();
    const before = disk.count('open') - disk.count('close');
    return { disk, open: () => disk.count('open') - disk.count('close') - before };
  }

  test('are kept up to a limit; the least recently used one is closed', async () => {
    const { disk, open } = await diskWith(['a', 'b', 'c']);
    const cache = new HandleCache(disk, 2);
    const use = (name: string) => cache.use(`/d/${name}`, (file) => file.bytes());
    for (const name of ['a', 'b', 'a', 'c', 'a']) await use(name);
    await Promise.resolve();
    expect(cache.size).toBe(2);
    expect(open()).toBe(2);
    const opened = disk.count('open');
    await use('a');
    expect(disk.count('open')).toBe(opened);
    await use('b');
    expect(disk.count('open')).toBe(opened + 1);
    await cache.closeAll();
    expect(open()).toBe(0);
  });

  test('in use are not closed, even when dropped, until the last read ends', async () => {
    const { disk, open } = await diskWith(['a', 'b']);
    const cache = new HandleCache(disk, 1);
    let finish: () => void = () => undefined;
    const reading = cache.use('/d/a', async (file) => {
      await new Promise<void>((resolve) => {
        finish = resolve;
      });
      return file.bytes();
    });
    await cache.use('/d/b', (file) => file.bytes());
    await cache.drop('/d/a');
    finish();
    expect(await reading).toBe(0);
    await cache.closeAll();
    expect(open()).toBe(0);
  });

  test('a failed open is not remembered', async () => {
    const { disk } = await diskWith([]);
    const cache = new HandleCache(disk, 4);
    await expect(cache.use('/d/a', (file) => file.bytes())).rejects.toMatchObject({ code: 'IO' });
    await (await disk.open('/d/a', 'create')).close();
    expect(await cache.use('/d/a', (file) => file.bytes())).toBe(0);
  });
});

describe('too many open files', () => {
  test('cause unused handles to be closed, once', async () => {
    let free = 3;
    const disk = new MemoryDisk();
    for (const name of ['a', 'b', 'c', 'd', 'e']) await (await disk.open(`/${name}`, 'create')).close();
    const open = disk.open.bind(disk);
    const cause = Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
    disk.open = async (path, mode) => {
      if (free === 0) throw new StorageError('IO', 'open failed', { file: path, cause });
      free--;
      const file = await open(path, mode);
      file.close = async () => void free++;
      return file;
    };
    const handles = new HandleCache(disk, 100);
    for (const name of ['a', 'b', 'c', 'd', 'e']) await handles.use(`/${name}`, (file) => file.bytes());
    expect(handles.size).toBeLessThanOrEqual(3);
    // All handles are in use, so none can be closed. The caller gets the error, which is not remembered.
    const nested = handles.use('/a', () =>
      handles.use('/b', () => handles.use('/c', () => handles.use('/d', (file) => file.bytes()))),
    );
    await expect(nested).rejects.toMatchObject({ code: 'IO', cause: { code: 'EMFILE' } });
    expect(await handles.use('/d', (file) => file.bytes())).toBe(0);
  });
});
