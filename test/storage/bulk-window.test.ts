/** Bulk loads beside small appends, on a volume that serves bytes in order of arrival. */
import { describe, expect, test } from 'vitest';
import { SimTime } from '../../src/testing/sim-time.ts';
import { BulkWindow, DataDirectory, type File, MemoryDisk, type OpenMode } from '../../storage/index.ts';
import { bytesOf, CLUSTER_ID, DATA_PATH, nextEntries } from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const MIB = 1024 * 1024;

class Volume {
  readonly time = new SimTime(0);
  latencyMs: number;
  bytesPerMs: number;
  #freeAtMs = 0;

  constructor(latencyMs: number, mbPerSecond: number) {
    this.latencyMs = latencyMs;
    this.bytesPerMs = mbPerSecond * 1_000;
  }

  get clock(): { monotonicMs(): number } {
    return { monotonicMs: () => this.time.nowMs };
  }

  write(bytes: number): Promise<void> {
    this.#freeAtMs = Math.max(this.#freeAtMs, this.time.nowMs) + bytes / this.bytesPerMs;
    return this.sleep(this.#freeAtMs + this.latencyMs - this.time.nowMs);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.time.add(ms, undefined, resolve));
  }
}

/** Logs that always have batches of 1 MiB waiting, and one that appends 20 small records per second. */
class Load {
  readonly window: BulkWindow;
  readonly #volume: Volume;
  #bytesOfLogs: number[];
  #smallMs: number[] = [];

  constructor(volume: Volume, logs: number, batchBytes = MIB) {
    this.#volume = volume;
    this.window = new BulkWindow(volume.clock);
    this.#bytesOfLogs = Array(logs).fill(0);
    for (let log = 0; log < logs; log++) void this.#fill(log, batchBytes);
    volume.time.add(50, 50, () => void this.#appendSmall());
  }

  async #fill(log: number, batchBytes: number): Promise<void> {
    for (;;) {
      const bytes = batchBytes * Math.max(1, Math.floor(Math.min(4 * MIB, this.window.frameBytesMax) / batchBytes));
      await this.window.run(bytes, () => this.#volume.write(bytes));
      this.#bytesOfLogs[log]! += bytes;
    }
  }

  async #appendSmall(): Promise<void> {
    const { time } = this.#volume;
    const startMs = time.nowMs;
    await this.window.run(4096, () => this.#volume.write(4096));
    this.#smallMs.push(time.nowMs - startMs);
  }

  async measure(ms: number): Promise<{ mbPerSecond: number; smallP90Ms: number; fairness: number }> {
    this.#bytesOfLogs.fill(0);
    this.#smallMs = [];
    await this.#volume.time.advance(ms);
    const bytes = this.#bytesOfLogs;
    return {
      mbPerSecond: bytes.reduce((sum, one) => sum + one) / ms / 1_000,
      smallP90Ms: p90(this.#smallMs),
      fairness: Math.min(...bytes) / Math.max(...bytes),
    };
  }
}

function p90(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(0.9 * values.length)]!;
}

describe('a bulk load', () => {
  test.each([
    { latencyMs: 4, mbPerSecond: 125, smallMsMax: 22 },
    { latencyMs: 1, mbPerSecond: 1_000, smallMsMax: 12 },
    { latencyMs: 4, mbPerSecond: 1_000, smallMsMax: 14 },
    { latencyMs: 30, mbPerSecond: 500, smallMsMax: 60 },
    { latencyMs: 10, mbPerSecond: 20, smallMsMax: 120 },
  ])('fills a disk of $mbPerSecond MB/s and $latencyMs ms, and hardly delays small appends', async (disk) => {
    const load = new Load(new Volume(disk.latencyMs, disk.mbPerSecond), 12);
    await load.measure(3_000);
    const { mbPerSecond, smallP90Ms, fairness } = await load.measure(3_000);
    expect(mbPerSecond / disk.mbPerSecond).toBeGreaterThan(0.93);
    expect(smallP90Ms).toBeLessThanOrEqual(disk.smallMsMax);
    expect(fairness).toBeGreaterThan(0.7);
  });

  test.each([
    { latencyMs: 4, mbPerSecond: 125, share: 0.88 },
    { latencyMs: 1, mbPerSecond: 1_000, share: 0.98 },
    { latencyMs: 30, mbPerSecond: 500, share: 0.95 },
  ])('of one log keeps $share of its rate on a disk of $mbPerSecond MB/s', async (disk) => {
    const load = new Load(new Volume(disk.latencyMs, disk.mbPerSecond), 1);
    await load.measure(1_000);
    const unlimited = (4 * MIB) / (disk.latencyMs * 1_000 + (4 * MIB) / disk.mbPerSecond);
    expect((await load.measure(3_000)).mbPerSecond / unlimited).toBeGreaterThan(disk.share);
  });

  test('follows a disk that is throttled, and then recovers', async () => {
    const volume = new Volume(4, 1_000);
    const load = new Load(volume, 12);
    await load.measure(1_000);
    volume.bytesPerMs = 125_000;
    await load.measure(500);
    expect((await load.measure(2_000)).smallP90Ms).toBeLessThanOrEqual(22);
    volume.bytesPerMs = 1_000_000;
    await load.measure(500);
    expect((await load.measure(1_000)).mbPerSecond).toBeGreaterThan(930);
  });

  test('stays limited if the disk stalls during its first write', async () => {
    const volume = new Volume(300, 125);
    const load = new Load(volume, 12);
    await load.measure(10);
    volume.latencyMs = 4;
    await load.measure(300);
    expect((await load.measure(1_000)).smallP90Ms).toBeLessThanOrEqual(22);
  });

  test('is not throttled when flushes begin to take a second', async () => {
    const volume = new Volume(4, 125);
    const load = new Load(volume, 8);
    await load.measure(1_000);
    volume.latencyMs = 1_000;
    await load.measure(30_000);
    expect((await load.measure(40_000)).mbPerSecond).toBeGreaterThan(0.8 * 8 * 4);
  });

  test('of batches that exceed the window proceeds', async () => {
    const load = new Load(new Volume(4, 125), 4, 4 * MIB);
    const { mbPerSecond, fairness } = await load.measure(3_000);
    expect([mbPerSecond > 110, fairness > 0.9]).toEqual([true, true]);
  });
});

describe('a waiting frame', () => {
  test('passes larger ones', async () => {
    const volume = new Volume(4, 125);
    const load = new Load(volume, 100);
    await load.measure(2_000);
    let isDone = false;
    void load.window.run(100_000, async () => (isDone = true));
    await volume.time.advance(200);
    expect(isDone).toBe(true);
  });

  test('is not starved by smaller ones', async () => {
    const volume = new Volume(4, 125);
    const window = new BulkWindow(volume.clock);
    const again = (): void => void window.run(200_000, () => volume.write(200_000)).then(again);
    for (let log = 0; log < 20; log++) again();
    await volume.time.advance(100);
    let isDone = false;
    void window.run(4 * MIB, async () => (isDone = true));
    await volume.time.advance(1_000);
    expect(isDone).toBe(true);
  });

  test('gets the place of frames that fail', async () => {
    const window = new BulkWindow({ monotonicMs: () => 0 });
    const error = new Error('no space');
    const failing = Array.from({ length: 5 }, () => window.run(MIB, () => Promise.reject(error)));
    const results = await Promise.allSettled([...failing, window.run(MIB, async () => 'written')]);
    expect(results.map(({ status }) => status)).toEqual([...Array(5).fill('rejected'), 'fulfilled']);
  });
});

describe('the logs of a data directory', () => {
  /** All sizes and rates are scaled down by this factor. */
  const SCALE = 64;

  /** Twelve logs get 12 batches each, and a thirteenth appends one record after the other meanwhile. */
  async function load(hasWindow: boolean, flushesInFlightMax = 8) {
    const volume = new Volume(4, 125 / SCALE);
    const { time } = volume;
    class VolumeFile extends WrappedFile {
      override async writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
        if (isLoaded) await volume.write(chunks.reduce((sum, { length }) => sum + length, 0));
        await super.writeDurable(position, chunks);
      }
    }
    class VolumeDisk extends WrappedDisk {
      override async open(path: string, mode: OpenMode): Promise<File> {
        return new VolumeFile(await super.open(path, mode));
      }
    }
    let isLoaded = false;
    const directory = await DataDirectory.open(new VolumeDisk(new MemoryDisk()), DATA_PATH, {
      nodeId: 'n1',
      randomBytes: (count) => bytesOf('disk', count),
      flushesInFlightMax,
      bulkWindow: hasWindow ? new BulkWindow(volume.clock, MIB / SCALE + 256) : undefined,
      onFatal: (error) => expect.unreachable(error.message),
    });
    const timers = { after: (ms: number, fn: () => void) => time.add(ms, undefined, fn) };
    const options = { timers, clusterId: CLUSTER_ID, flushBytesMax: (4 * MIB) / SCALE, onFlushed: () => undefined };
    const logs = await Promise.all(Array.from({ length: 13 }, (_, at) => directory.openLog(at + 1, options)));
    const small = logs.pop()!;
    isLoaded = true;
    for (const log of logs) log.append(nextEntries(log, Array(12).fill({ payloadBytes: MIB / SCALE })));
    const smallMs: number[] = [];
    let longestFlushMs = 0;
    let [appendedMs, oldest, oldestSinceMs] = [0, directory.oldestFlush, 0];
    while (logs.some((log) => log.flushed.index < 12)) {
      if (small.flushed.index === small.lastIndex) {
        smallMs.push(time.nowMs - appendedMs);
        appendedMs = time.nowMs;
        small.append(nextEntries(small, [{}]));
      }
      await time.advance(1);
      if (directory.oldestFlush !== oldest) [oldest, oldestSinceMs] = [directory.oldestFlush, time.nowMs];
      longestFlushMs = Math.max(longestFlushMs, time.nowMs - oldestSinceMs);
    }
    return { tookMs: time.nowMs, smallP90Ms: p90(smallMs), longestFlushMs };
  }

  test('flush small appends ten times sooner, and the bulk load as fast', { tags: 'slow' }, async () => {
    const [limited, unlimited] = [await load(true), await load(false)];
    expect(limited.smallP90Ms).toBeLessThanOrEqual(24);
    expect(unlimited.smallP90Ms).toBeGreaterThan(200);
    expect(unlimited.tookMs / limited.tookMs).toBeGreaterThan(0.95);
    // The detector of slow disks sees this time, which excludes the wait for the window.
    expect(limited.longestFlushMs).toBeLessThanOrEqual(24);
  });

  test('do not deadlock with a single slot for flushes', { tags: 'slow' }, async () => {
    expect((await load(true, 1)).tookMs).toBeLessThan(3_000);
  });
});
