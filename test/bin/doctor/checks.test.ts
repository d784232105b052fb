import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { diagnose } from '../../../bin/commands/doctor/doctor.ts';
import { checkFileSystem, checkSpace, mountOf } from '../../../bin/commands/doctor/file-system-check.ts';
import { checkFlush, type FlushReadings } from '../../../bin/commands/doctor/flush-check.ts';
import { percentile, timeWrites } from '../../../bin/commands/doctor/flush-timing.ts';
import { checkJournal } from '../../../bin/commands/doctor/journal-check.ts';
import { checkMemory, checkOpenFiles, checkRuntime, memoryLimitOf } from '../../../bin/commands/doctor/limits-check.ts';
import { type Readings, takeReadings } from '../../../bin/commands/doctor/readings.ts';
import { checkClock, checkEventLoop, proposeTimeouts } from '../../../bin/commands/doctor/timing-check.ts';
import { openFilesOf } from '../../../src/server/open-files.ts';

const MiB = 2 ** 20;
const GiB = 2 ** 30;

function flushOf(p50Ms: number, change: Partial<FlushReadings> = {}): FlushReadings {
  const times = { count: 100, p50Ms, p90Ms: p50Ms, p99Ms: p50Ms * 2, p999Ms: p50Ms * 3, maxMs: p50Ms * 4 };
  const both = { durableWrite: times, writeAndFlush: times };
  return { medium: 'solid state', writeCache: undefined, ...both, plainWriteMs: 0.005, ...change };
}

const mount = (change: object = {}) => ({
  point: '/data',
  type: 'ext4',
  device: '/dev/vda1',
  options: ['rw'],
  ...change,
});

describe('flush', () => {
  test.each([
    { name: 'a solid state drive at 0.2 ms', readings: flushOf(0.2), level: 'ok' },
    { name: 'a rotational disk with 8 ms', readings: flushOf(8, { medium: 'rotational' }), level: 'ok' },
    {
      name: 'a rotational disk with an implausible 0.2 ms',
      readings: flushOf(0.2, { medium: 'rotational' }),
      level: 'warning',
    },
    {
      name: 'a virtual disk with an implausible 0.03 ms',
      readings: flushOf(0.03, { medium: 'virtual' }),
      level: 'warning',
    },
    { name: 'a solid state drive at 0.03 ms', readings: flushOf(0.03), level: 'ok' },
    { name: 'a flush as fast as a plain write', readings: flushOf(0.2, { plainWriteMs: 0.19 }), level: 'warning' },
    { name: 'a slow disk', readings: flushOf(30), level: 'warning' },
  ])('$name: $level', ({ readings, level }) => {
    expect(checkFlush(readings).level).toBe(level);
  });

  test('explains the warning, and shows the percentiles', () => {
    const { found, advice } = checkFlush(flushOf(0.2, { medium: 'rotational', writeCache: 'write back' }));
    expect(found).toContain('0.200 / 0.400 / 0.600 ms (p50 / p99 / p99.9)');
    expect(found).toContain('device cache write back');
    expect(advice).toContain('a rotational medium cannot store data in 0.200 ms');
  });
});

describe('file system', () => {
  test.each([
    { name: 'ext4', readings: { magic: 0xef53, mount: mount() }, level: 'ok' },
    { name: 'tmpfs', readings: { magic: 0x01021994, mount: mount({ type: 'tmpfs' }) }, level: 'failure' },
    { name: 'nfs', readings: { magic: 0x6969, mount: undefined }, level: 'failure' },
    { name: 'overlay', readings: { magic: 0x794c7630, mount: mount({ type: 'overlay' }) }, level: 'warning' },
    { name: 'fuse', readings: { magic: 0x65735546, mount: undefined }, level: 'warning' },
    { name: 'an unknown file system', readings: { magic: 0x12345, mount: undefined }, level: 'ok' },
    {
      name: 'barriers off',
      readings: { magic: 0xef53, mount: mount({ options: ['rw', 'nobarrier'] }) },
      level: 'failure',
    },
    { name: 'read-only', readings: { magic: 0xef53, mount: mount({ options: ['ro'] }) }, level: 'failure' },
  ])('$name: $level', ({ readings, level }) => {
    expect(checkFileSystem(readings).level).toBe(level);
  });

  test('finds the deepest mount of a path, and the last one of several at the same place', () => {
    const text = [
      '20 1 0:18 / / rw,relatime - overlay overlay rw',
      '21 20 8:1 / /data rw - ext4 /dev/sda1 rw,barrier=0',
      '22 20 8:2 / /data\\040b rw - xfs /dev/sdb1 rw shared',
      '23 20 8:3 / /data ro - btrfs /dev/sdc1 rw',
      'nonsense',
    ].join('\n');
    expect(mountOf(text, '/data/n1')).toEqual({
      point: '/data',
      type: 'btrfs',
      device: '/dev/sdc1',
      options: ['ro', 'rw'],
    });
    expect(mountOf(text, '/data b/n1')?.type).toBe('xfs');
    expect(mountOf(text, '/database')?.type).toBe('overlay');
  });
});

describe('clock', () => {
  const samples = (offsets: readonly number[]) => ({
    samples: offsets.map((offset, at) => ({ monotonicMs: at * 20, wallMs: 1_000_000 + at * 20 + offset })),
  });

  test.each([
    { name: 'differences within the resolution', offsets: [0, 0.4, -0.4, 0.2], level: 'ok' },
    { name: 'a jump backwards', offsets: [0, 0, -30, -30], level: 'warning' },
    { name: 'a jump forwards', offsets: [0, 8, 8, 8], level: 'warning' },
    { name: 'a drift of 10 %', offsets: [0, 2, 4, 6], level: 'warning' },
  ])('$name: $level', ({ offsets, level }) => {
    expect(checkClock(samples(offsets)).level).toBe(level);
  });
});

describe('limits', () => {
  test.each([
    { maxMs: 3, level: 'ok' },
    { maxMs: 60, level: 'warning' },
    { maxMs: 250, level: 'failure' },
  ])('a stall of $maxMs ms with an election timeout of 200 ms: $level', ({ maxMs, level }) => {
    expect(checkEventLoop({ observedMs: 3_000, p99Ms: 1, maxMs, electionMsMin: 200 }).level).toBe(level);
  });

  test.each([
    { softLimit: undefined, level: 'ok' },
    { softLimit: 65_536, level: 'ok' },
    { softLimit: 1_024, level: 'warning' },
    { softLimit: 256, level: 'failure' },
  ])('$softLimit open files: $level', ({ softLimit, level }) => {
    expect(checkOpenFiles({ softLimit }).level).toBe(level);
  });

  test.each([
    { name: 'no limit', readings: { limitBytes: undefined, heapLimitBytes: 4 * GiB }, level: 'ok' },
    { name: 'a limit above the heap size', readings: { limitBytes: 8 * GiB, heapLimitBytes: 4 * GiB }, level: 'ok' },
    { name: 'a limit below the heap size', readings: { limitBytes: GiB, heapLimitBytes: 4 * GiB }, level: 'warning' },
    { name: 'a small limit', readings: { limitBytes: 256 * MiB, heapLimitBytes: 128 * MiB }, level: 'warning' },
  ])('memory, $name: $level', ({ readings, level }) => {
    expect(checkMemory(readings).level).toBe(level);
  });

  test.each([
    { version: 'v26.14.0', threadPoolSize: 12, levels: ['ok', 'ok'] },
    { version: 'v26.15.1', threadPoolSize: 4, levels: ['ok', 'ok'] },
    { version: 'v27.1.0', threadPoolSize: 2, levels: ['warning', 'warning'] },
  ])('$version with $threadPoolSize threads: $levels', ({ levels, ...readings }) => {
    expect(checkRuntime(readings).map(({ level }) => level)).toEqual(levels);
  });

  test('are parsed from /proc and cgroup files', () => {
    expect(
      openFilesOf('Limit  Soft Hard\nMax open files            1024                 524288               files \n'),
    ).toBe(1_024);
    expect(openFilesOf('Max open files            unlimited            unlimited            files\n')).toBeUndefined();
    expect([undefined, 'max\n', '9223372036854771712\n', '536870912\n'].map(memoryLimitOf)).toEqual([
      ...[undefined, undefined, undefined],
      512 * MiB,
    ]);
  });

  test.each([
    { freeBytes: 50 * GiB, totalBytes: 100 * GiB, level: 'ok' },
    { freeBytes: 1.5 * GiB, totalBytes: 100 * GiB, level: 'warning' },
    { freeBytes: 0.9 * GiB, totalBytes: 100 * GiB, level: 'failure' },
    { freeBytes: 0.9 * GiB, totalBytes: 8 * GiB, level: 'ok' },
  ])('$freeBytes bytes free of $totalBytes: $level', ({ level, ...readings }) => {
    expect(checkSpace(readings).level).toBe(level);
  });
});

describe('timeouts', () => {
  test('are the defaults on a fast machine', () => {
    expect(proposeTimeouts({ flushMs: 1, stallMs: 5 })).toMatchObject({
      heartbeatMs: 40,
      electionMsMin: 200,
      electionMsMax: 400,
    });
  });

  test('increase with slow writes and stalls, and are always valid', () => {
    expect(proposeTimeouts({ flushMs: 80, stallMs: 33 })).toMatchObject({
      heartbeatMs: 140,
      electionMsMin: 710,
      electionMsMax: 1_420,
    });
    for (const flushMs of [0.1, 7, 31, 123, 999]) {
      const { heartbeatMs, electionMsMin } = proposeTimeouts({ flushMs, stallMs: flushMs * 3 });
      expect(electionMsMin).toBeGreaterThanOrEqual(5 * heartbeatMs);
    }
  });
});

test('timeWrites() makes at least one write and stays within the file', async () => {
  const places: number[] = [];
  const write = async (position: number): Promise<void> => void places.push(position);
  const samples = await timeWrites({ bytes: 4, fileBytes: 8, durationMs: 0, write });
  expect([samples.length, places]).toEqual([1, [0]]);
  expect([percentile([1, 2, 3, 4], 0.5), percentile([1, 2, 3, 4], 0.99), percentile([7], 0.001)]).toEqual([2, 4, 7]);
});

test.each([
  ['sound', true, 'ok', '7 entries'],
  ['torn end', true, 'ok', '7 entries'],
  ['sound', false, 'warning', 'did not finish its shutdown'],
  ['damaged', true, 'warning', '/data/journal-1 is damaged'],
] as const)('a journal in the state %s, with a running node: %s, has the level %s', (state, isRunning, level, text) => {
  const file = { file: '/data/journal-1', kind: 'journal', groupId: undefined, bytes: 4096, entries: 7 } as const;
  const finding = checkJournal({ files: [{ ...file, state, findings: [] }], isRunning });
  expect(finding).toMatchObject({ level, found: expect.stringContaining(text) });
});

test('the verdict is the worst finding of all checks', () => {
  const readings: Readings = {
    flush: flushOf(0.2),
    fileSystem: { magic: 0x01021994, mount: undefined },
    space: { freeBytes: 50 * GiB, totalBytes: 100 * GiB },
    clock: {
      samples: [
        { wallMs: 0, monotonicMs: 0 },
        { wallMs: 20, monotonicMs: 20 },
      ],
    },
    eventLoop: { observedMs: 3_000, p99Ms: 1, maxMs: 2 },
    openFiles: { softLimit: 1_024 },
    memory: { limitBytes: undefined, heapLimitBytes: GiB },
    runtime: { version: 'v26.14.0', threadPoolSize: 12 },
  };
  const { verdict, findings } = diagnose('/data', readings, 200);
  expect(verdict).toBe('failure');
  expect(findings.map(({ check, level }) => `${check} ${level}`)).toEqual([
    'file system failure',
    ...[
      'flush ok',
      'space ok',
      'clock ok',
      'event loop ok',
      'open files warning',
      'memory ok',
      'node ok',
      'threads ok',
    ],
  ]);
});

test('a directory that cannot be written is a finding, and the other checks still run', async () => {
  // The path of a file fails for root as well.
  const place = fileURLToPath(import.meta.url);
  const { verdict, findings, timeouts } = diagnose(place, await takeReadings(place, 1), 200);
  expect([verdict, timeouts]).toEqual(['failure', undefined]);
  expect(findings).toHaveLength(9);
  const found = expect.stringContaining(process.platform === 'win32' ? 'ENOENT' : 'ENOTDIR');
  expect(findings[1]).toMatchObject({ check: 'flush', level: 'failure', found });
});
