/** Which flushes run on the main thread. */
import { setImmediate as microtasksDone } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { DataDirectory, type File, FlushGuard, type OpenMode, type WriteThread } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { bytesOf, CLUSTER_ID, DATA_PATH, ManualTimers, nextEntries } from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const FAST_MS = 0.3;

/** A guard whose clock and event-loop ticks the test controls. */
class Guarded {
  nowMs = 0;
  readonly stalls: number[] = [];
  readonly soon: (() => void)[] = [];
  readonly guard: FlushGuard;

  constructor(allowsInline = true) {
    this.guard = new FlushGuard({
      clock: { monotonicMs: () => this.nowMs },
      timers: { soon: (fn) => void this.soon.push(fn) },
      allowsInline,
      onInline: () => undefined,
      onStall: ({ blockedMs }) => void this.stalls.push(blockedMs),
    });
  }

  async endTick(): Promise<void> {
    await microtasksDone();
    for (const fn of this.soon.splice(0)) fn();
    await microtasksDone();
  }

  /** Runs `count` flushes of `ms` each, and returns their threads. */
  async flush(ms: number, count = 1, frame: { entries?: number; bytes?: number } = {}): Promise<WriteThread[]> {
    const threads: WriteThread[] = [];
    const write = async (thread: WriteThread): Promise<void> => {
      threads.push(thread);
      this.nowMs += ms;
    };
    for (let at = 0; at < count; at++) {
      const flushed = this.guard.run({ entries: 1, bytes: 300, ...frame, isAlone: () => true, write });
      this.soon.pop()?.();
      await flushed;
    }
    return threads;
  }

  /** Runs one block of the journal for each duration, and returns their threads. */
  async blocks(durationsMs: readonly number[], { bytes = 300, isAlone = true } = {}): Promise<WriteThread[]> {
    const threads: WriteThread[] = [];
    for (const ms of durationsMs) {
      await this.guard.runBlock(bytes, isAlone, async (thread) => {
        threads.push(thread);
        this.nowMs += ms;
      });
    }
    return threads;
  }
}

async function onFastDisk(): Promise<Guarded> {
  const guarded = new Guarded();
  await guarded.flush(FAST_MS, 50);
  return guarded;
}

describe('the flush guard', () => {
  test('flushes inline once a dozen flushes were fast', async () => {
    const threads = await new Guarded().flush(FAST_MS, 20);
    expect([threads.lastIndexOf('pool'), threads.indexOf('main')]).toEqual([11, 12]);
  });

  test.each([1.1, 1.5, 2.5])('never flushes inline on a disk that takes %d ms', async (ms) => {
    expect(await new Guarded().flush(ms, 200)).not.toContain('main');
  });

  test('returns to the pool when flushes begin to take 1.5 ms', async () => {
    const guarded = await onFastDisk();
    expect((await guarded.flush(1.5, 12)).slice(8)).toEqual(['pool', 'pool', 'pool', 'pool']);
  });

  test('flushes inline on a fast disk whose threads often wait for the CPU', async () => {
    const guarded = new Guarded();
    await guarded.flush(1.2, 50);
    expect(await guarded.flush(FAST_MS, 3)).toEqual(['pool', 'main', 'main']);
  });

  test('lets only one frame use the end of the tick that followed its announcement', async () => {
    const guarded = await onFastDisk();
    const threads: WriteThread[] = [];
    const frame = {
      entries: 1,
      bytes: 300,
      isAlone: () => true,
      write: async (on: WriteThread) => void threads.push(on),
    };
    guarded.guard.announce();
    await guarded.endTick();
    await guarded.guard.run(frame);
    void guarded.guard.run(frame);
    await microtasksDone();
    expect(threads).toEqual(['main']);
    await guarded.endTick();
    expect(threads).toEqual(['main', 'main']);
  });

  test('only measures when inline flushes are turned off', async () => {
    const guarded = new Guarded(false);
    expect(await guarded.flush(FAST_MS, 200)).not.toContain('main');
    expect(guarded.guard.averageMs).toBeCloseTo(FAST_MS);
  });

  test('leaves large frames to the pool', async () => {
    const guarded = await onFastDisk();
    expect(await guarded.flush(FAST_MS, 1, { entries: 4, bytes: 16_384 })).toEqual(['main']);
    expect(await guarded.flush(FAST_MS, 1, { entries: 5 })).toEqual(['pool']);
    expect(await guarded.flush(FAST_MS, 1, { bytes: 16_385 })).toEqual(['pool']);
  });

  test('uses the pool while the disk is slow, and no longer', async () => {
    const guarded = await onFastDisk();
    expect(await guarded.flush(20, 4)).toEqual(['main', 'pool', 'pool', 'pool']);
    expect((await guarded.flush(FAST_MS, 20)).at(-1)).toBe('main');
    expect(guarded.stalls).toEqual([]);
  });

  test('reports a stall, and then uses the pool for five minutes however fast it is', async () => {
    const guarded = await onFastDisk();
    expect(await guarded.flush(150)).toEqual(['main']);
    guarded.nowMs += 299_000;
    expect(await guarded.flush(FAST_MS, 200)).not.toContain('main');
    guarded.nowMs += 1_000;
    expect(await guarded.flush(FAST_MS)).toEqual(['main']);
    expect(guarded.stalls).toEqual([150]);
  });

  test('passes on the error of an inline flush, and counts its time', async () => {
    const guarded = await onFastDisk();
    const error = new Error('no space');
    const write = async (): Promise<void> => {
      guarded.nowMs += 500;
      throw error;
    };
    const flushed = guarded.guard.run({ entries: 1, bytes: 300, isAlone: () => true, write });
    guarded.soon.pop()!();
    await expect(flushed).rejects.toBe(error);
    expect(guarded.stalls).toEqual([500]);
  });
});

describe('a block of the journal', () => {
  test('is flushed inline after one fast block, until the disk is slow', async () => {
    const threads = await new Guarded().blocks([FAST_MS, 10, 10, 10, FAST_MS, FAST_MS]);
    expect(threads).toEqual(['pool', 'main', 'pool', 'pool', 'pool', 'main']);
  });

  test('uses the pool on a slow disk, and when inline flushes are turned off', async () => {
    expect(await new Guarded().blocks([1.1, 1.1, 1.1])).not.toContain('main');
    expect(await new Guarded(false).blocks([FAST_MS, FAST_MS])).not.toContain('main');
  });

  test('uses the pool if it is large, or another flush is running', async () => {
    const guarded = new Guarded();
    expect(await guarded.blocks([FAST_MS, FAST_MS], { bytes: 16_384 })).toEqual(['pool', 'main']);
    expect(await guarded.blocks([FAST_MS], { bytes: 16_385 })).toEqual(['pool']);
    expect(await guarded.blocks([FAST_MS], { isAlone: false })).toEqual(['pool']);
  });

  test('that stalls and fails sends blocks and frames to the pool for five minutes', async () => {
    const guarded = await onFastDisk();
    await guarded.blocks([FAST_MS]);
    const error = new Error('no space');
    const write = async (): Promise<void> => {
      guarded.nowMs += 150;
      throw error;
    };
    await expect(guarded.guard.runBlock(300, true, write)).rejects.toBe(error);
    guarded.nowMs += 299_000;
    expect(await guarded.blocks([FAST_MS, FAST_MS])).toEqual(['pool', 'pool']);
    expect(await guarded.flush(FAST_MS)).toEqual(['pool']);
    guarded.nowMs += 1_000;
    expect([await guarded.blocks([FAST_MS]), guarded.stalls]).toEqual([['main'], [150]]);
  });
});

describe('logs on a fast disk', () => {
  async function openLogs(count: number) {
    const guarded = await onFastDisk();
    const events: string[] = [];
    class RecordedFile extends WrappedFile {
      override writeDurable(position: number, chunks: readonly Uint8Array[], thread?: WriteThread): Promise<void> {
        if (thread !== undefined) events.push(thread);
        return super.writeDurable(position, chunks, thread);
      }
    }
    class RecordedDisk extends WrappedDisk {
      override async open(path: string, mode: OpenMode): Promise<File> {
        return new RecordedFile(await super.open(path, mode));
      }
    }
    const directory = await DataDirectory.open(new RecordedDisk(new ModelDisk()), DATA_PATH, {
      nodeId: 'n1',
      randomBytes: (bytes) => bytesOf('disk', bytes),
      flushGuard: guarded.guard,
      onFatal: (error) => events.push(error.code),
    });
    const options = { timers: new ManualTimers(), clusterId: CLUSTER_ID, onFlushed: () => undefined };
    const logs = await Promise.all(Array.from({ length: count }, (_, at) => directory.openLog(at + 1, options)));
    const append = (at: number): void => logs[at]!.append(nextEntries(logs[at]!, [{}]));
    return { guarded, events, logs, append };
  }

  test('send the messages of a tick before they block', async () => {
    const { guarded, events, logs, append } = await openLogs(1);
    append(0);
    guarded.soon.push(() => events.push('sent'));
    await guarded.endTick();
    expect([events, logs[0]!.flushed.index]).toEqual([['sent', 'main'], 1]);
  });

  test('block once per tick at most, however many flush', async () => {
    const { guarded, events, logs, append } = await openLogs(20);
    for (let at = 0; at < logs.length; at++) append(at);
    await guarded.endTick();
    expect(logs.every((log) => log.flushed.index === 1)).toBe(true);
    expect(events.filter((thread) => thread === 'pool').length).toBeGreaterThanOrEqual(logs.length - 1);
  });

  test('let the event loop run between two inline flushes', async () => {
    const { guarded, events, append } = await openLogs(1);
    append(0);
    await microtasksDone();
    append(0);
    await guarded.endTick();
    expect(events).toEqual(['main']);
    await guarded.endTick();
    expect(events).toEqual(['main', 'main']);
  });
});
