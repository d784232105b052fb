/** Takes all readings and measurements for the checks, which have no side effects themselves. */

import { existsSync } from 'node:fs';
import { mkdtemp, readFile, realpath, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { readOpenFilesLimit } from '../../../src/server/index.ts';
import { type File, inspectJournal, isStorageError, NodeDisk } from '../../../storage/index.ts';
import { type FileSystemReadings, mountOf, type SpaceReadings } from './file-system-check.ts';
import type { FlushFailure, FlushReadings, FlushTimes, Medium } from './flush-check.ts';
import { fillFile, percentile, type Samples, timeWrites } from './flush-timing.ts';
import type { JournalReadings } from './journal-check.ts';
import { type MemoryReadings, memoryLimitOf } from './limits-check.ts';
import type { ClockReadings, EventLoopReadings } from './timing-check.ts';

export interface Readings {
  readonly flush: FlushReadings | FlushFailure;
  readonly fileSystem: FileSystemReadings;
  readonly space: SpaceReadings;
  /** Absent unless the directory has a journal. */
  readonly journal?: JournalReadings | undefined;
  readonly clock: ClockReadings;
  readonly eventLoop: Omit<EventLoopReadings, 'electionMsMin'>;
  readonly openFiles: { readonly softLimit: number | undefined };
  readonly memory: MemoryReadings;
  readonly runtime: { readonly version: string; readonly threadPoolSize: number };
}

const WRITE_BYTES = 4096;
const FILE_BYTES = 16 * 1024 * 1024;
const CLOCK_EVERY_MS = 20;
const LOOP_RESOLUTION_MS = 5;
/** Default of libuv. */
const THREADS_DEFAULT = 4;

/** @param durationMs Duration of each of three measurements: two of the disk, one of the idle machine. */
export async function takeReadings(directory: string, durationMs: number): Promise<Readings> {
  // The clocks are watched first, because measuring the disk keeps the machine busy.
  const { clock, eventLoop } = await watchClocks(durationMs);
  const disk = new NodeDisk();
  return {
    // The other checks also run if the disk cannot be written.
    flush: await measureFlush(disk, directory, durationMs).catch((error: Error) => ({ failed: error.message })),
    fileSystem: await readFileSystem(directory),
    space: await disk.space(directory),
    journal: await readJournalFiles(disk, directory),
    clock,
    eventLoop,
    openFiles: { softLimit: readOpenFilesLimit() },
    memory: await readMemory(),
    runtime: {
      version: process.version,
      threadPoolSize: Number(process.env.UV_THREADPOOL_SIZE ?? THREADS_DEFAULT),
    },
  };
}

async function readJournalFiles(disk: NodeDisk, directory: string): Promise<JournalReadings | undefined> {
  if (!['identity', 'logs'].every((name) => existsSync(join(directory, name)))) return undefined;
  try {
    const { files } = await inspectJournal(disk, directory);
    if (files.length === 0) return undefined;
    return { files, isRunning: (await disk.lockHolder(join(directory, 'lock'))) !== undefined };
  } catch (error) {
    if (!isStorageError(error)) throw error;
    return { failed: error.message };
  }
}

async function measureFlush(disk: NodeDisk, directory: string, durationMs: number): Promise<FlushReadings> {
  const scratch = await mkdtemp(join(directory, 'logdrive-doctor-'));
  try {
    const synchronous = await disk.open(join(scratch, 'durable'), 'create', 'durable-writes');
    const plain = await disk.open(join(scratch, 'plain'), 'create');
    try {
      const time = async (
        file: File,
        ms: number,
        write: (position: number, chunk: Uint8Array) => Promise<void>,
      ): Promise<Samples> => {
        await fillFile(file, FILE_BYTES);
        return timeWrites({ bytes: WRITE_BYTES, fileBytes: FILE_BYTES, durationMs: ms, write });
      };
      const durable = await time(synchronous, durationMs, (at, chunk) => synchronous.writeDurable(at, [chunk]));
      const flushed = await time(plain, durationMs, (at, chunk) => plain.writeDurable(at, [chunk]));
      const unflushed = await time(plain, durationMs / 10, (at, chunk) => plain.write(at, [chunk]));
      return {
        ...(await readMedium(directory)),
        durableWrite: timesOf(durable),
        writeAndFlush: timesOf(flushed),
        plainWriteMs: percentile(unflushed, 0.5),
      };
    } finally {
      await synchronous.close();
      await plain.close();
    }
  } finally {
    await rm(scratch, { recursive: true });
  }
}

function timesOf(samples: Samples): FlushTimes {
  const at = (share: number): number => percentile(samples, share);
  return { count: samples.length, p50Ms: at(0.5), p90Ms: at(0.9), p99Ms: at(0.99), p999Ms: at(0.999), maxMs: at(1) };
}

/** Reads the properties of the block device from sysfs. */
async function readMedium(directory: string): Promise<Pick<FlushReadings, 'medium' | 'writeCache'>> {
  const { dev } = await stat(directory);
  // The layout of dev_t on Linux: low byte of the minor number, major number, rest of the minor number.
  const [major, minor] = [(dev >> 8) & 0xfff, (dev & 0xff) | ((dev >> 12) & 0xfff00)];
  try {
    const device = await realpath(`/sys/dev/block/${major}:${minor}`);
    // The queue belongs to the disk, which is the parent folder of a partition.
    const queue = (await readText(join(device, 'queue/rotational'))) === undefined ? join(device, '..') : device;
    const writeCache = (await readText(join(queue, 'queue/write_cache')))?.trim();
    return {
      medium: mediumOf(queue, await readText(join(queue, 'queue/rotational'))),
      writeCache: writeCache === 'write back' || writeCache === 'write through' ? writeCache : undefined,
    };
  } catch {
    // There is no block device (overlay, network, macOS).
    return { medium: 'unknown', writeCache: undefined };
  }
}

/** Virtual disks often report a wrong value for `rotational`, so the device name is checked first. */
function mediumOf(device: string, rotational: string | undefined): Medium {
  if (/\/(vd[a-z]+|xvd[a-z]+|loop\d+|nbd\d+|zram\d+)$/.test(device) || device.includes('/virtio')) return 'virtual';
  if (rotational === undefined) return 'unknown';
  return rotational.trim() === '1' ? 'rotational' : 'solid state';
}

async function readFileSystem(directory: string): Promise<FileSystemReadings> {
  const { type: magic } = await statfs(directory);
  const mountInfo = await readText('/proc/self/mountinfo');
  return { magic, mount: mountInfo === undefined ? undefined : mountOf(mountInfo, await realpath(directory)) };
}

async function readMemory(): Promise<MemoryReadings> {
  const text =
    (await readText('/sys/fs/cgroup/memory.max')) ?? (await readText('/sys/fs/cgroup/memory/memory.limit_in_bytes'));
  return { limitBytes: memoryLimitOf(text), heapLimitBytes: getHeapStatistics().heap_size_limit };
}

async function watchClocks(durationMs: number): Promise<Pick<Readings, 'clock' | 'eventLoop'>> {
  const samples: { wallMs: number; monotonicMs: number }[] = [];
  const loop = monitorEventLoopDelay({ resolution: LOOP_RESOLUTION_MS });
  loop.enable();
  const begunMs = performance.now();
  while (performance.now() - begunMs < durationMs) {
    samples.push({ wallMs: Date.now(), monotonicMs: performance.now() });
    await sleep(CLOCK_EVERY_MS);
  }
  loop.disable();
  samples.push({ wallMs: Date.now(), monotonicMs: performance.now() });
  const late = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e6 - LOOP_RESOLUTION_MS);
  const eventLoop = { observedMs: durationMs, p99Ms: late(loop.percentile(99)), maxMs: late(loop.max) };
  return { clock: { samples }, eventLoop };
}

async function readText(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch {
    // The file does not exist on this system or is not readable; the checks treat the value as unknown.
    return undefined;
  }
}
