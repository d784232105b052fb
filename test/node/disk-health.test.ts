/** Disks that fill up and get space again: what the node reports, what its partitions may do, which work is tried
 *  again. */

import { describe, expect, test } from 'vitest';
import { DiskHealth } from '../../src/node/disk-health.ts';
import { StorageError } from '../../storage/index.ts';
import { WriteBacklog } from '../../storage/log/write-backlog.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

const GiB = 1024 ** 3;

interface FakePartition {
  readonly groupId: number;
  leader: string | undefined;
  readonly membership: { readonly voters: readonly string[] };
}

function bench() {
  const time = new SimTime();
  const lines: LogLine[] = [];
  const metrics = new Map<string, number>();
  const changes: boolean[] = [];
  const space = { freeBytes: 500 * GiB, totalBytes: 1_000 * GiB };
  const partitions: FakePartition[] = [];
  /** Other nodes that take leaderships. */
  const willing = new Set<string>();
  /** Groups that were notified. */
  const notified: number[] = [];
  /** Whether a quota leaves space for the reserve, and how often that was tried. */
  const quota = { isRoomy: true, attempts: 0 };
  const refillReserve = async (): Promise<boolean> => {
    quota.attempts += 1;
    return quota.isRoomy;
  };
  const health = new DiskHealth({
    options: {
      space: { warnBelowBytes: 4 * GiB, warnBelowPercent: 15, rejectBelowBytes: GiB, rejectBelowPercent: 5 },
      tickMs: 100,
      timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 },
    },
    dependencies: {
      env: simEnv(time, 1, lines),
      metrics: { add: () => undefined, set: (name, value) => void metrics.set(name, value), observe: () => undefined },
      directory: {
        space: async () => ({ ...space }),
        oldestFlush: undefined,
        backlog: new WriteBacklog(),
        refillReserve,
      },
    },
    partitions: () => partitions.map((one) => ({ ...one, diskChanged: () => notified.push(one.groupId) })),
    isFullAt: () => false,
    canLead: (node) => willing.has(node),
    onChange: () => changes.push(health.isFull),
  });
  const run = async (ms: number): Promise<void> => {
    for (const endMs = time.nowMs + ms; time.nowMs < endMs;) {
      health.tick();
      await time.advance(100);
    }
  };
  return { health, space, quota, partitions, willing, notified, changes, lines, metrics, run };
}

describe('a disk that fills up', () => {
  test('is reported before appends are refused, each level once, and as a metric', async () => {
    const { health, space, changes, lines, metrics, run } = bench();
    await run(2_000);
    expect([changes, lines]).toEqual([[], []]);
    space.freeBytes = 4 * GiB - 1;
    await run(5_000);
    expect(health.isFull).toBe(false);
    expect(metrics.get('logdrive_disk_space_level')).toBe(1);
    space.freeBytes = GiB - 1;
    await run(5_000);
    expect(changes).toEqual([true]);
    expect(metrics.get('logdrive_disk_space_level')).toBe(2);
    expect(lines.map(({ level }) => level)).toEqual(['warn', 'error']);
    expect(health.spaceDetail).toContain('no space');
  });

  test('is no longer full a second after space was freed, but not for a single byte', async () => {
    const { health, space, changes, run } = bench();
    space.freeBytes = GiB - 1;
    await run(2_000);
    space.freeBytes = GiB;
    await run(5_000);
    expect(health.isFull).toBe(true);
    space.freeBytes = 1.2 * GiB;
    await run(1_100);
    expect(changes).toEqual([true, false]);
  });

  test('stays full until there is space for the reserve, which is not tried all the time', async () => {
    const { health, space, quota, run } = bench();
    space.freeBytes = GiB - 1;
    await run(2_000);
    Object.assign(quota, { isRoomy: false });
    space.freeBytes = 100 * GiB;
    await run(12_000);
    expect([health.isFull, quota.attempts]).toEqual([true, 3]);
    Object.assign(quota, { isRoomy: true });
    await run(6_000);
    expect(health.isFull).toBe(false);
  });

  test('is measured in percent where it is small', async () => {
    const { health, space, run } = bench();
    space.totalBytes = 10 * GiB;
    space.freeBytes = 0.6 * GiB;
    await run(2_000);
    expect(health.spaceDetail).toContain('little');
    space.freeBytes = 0.4 * GiB;
    await run(2_000);
    expect(health.isFull).toBe(true);
  });

  test('is full as soon as a write of a log finds no space, whatever the free space says', async () => {
    const { health, changes, run } = bench();
    health.logChanged(7, true, undefined);
    health.logChanged(8, true, undefined);
    await run(1_100);
    expect(health.isFull).toBe(true);
    health.logChanged(7, false, undefined);
    await run(1_100);
    expect(changes).toEqual([true]);
    health.logClosed(8);
    await run(1_100);
    expect(changes).toEqual([true, false]);
  });
});

describe('a node with a full disk', () => {
  test('leads a group only if no node with space can, or if none did for a second', async () => {
    const { health, space, partitions, willing, notified, run } = bench();
    partitions.push(
      { groupId: 1, leader: 'n2', membership: { voters: ['n1', 'n2'] } },
      { groupId: 2, leader: 'n3', membership: { voters: ['n1', 'n3'] } },
      { groupId: 3, leader: undefined, membership: { voters: ['n1', 'n2'] } },
    );
    willing.add('n2');
    const mayLead = (): number[] => [1, 2, 3].filter((groupId) => health.mayLead(groupId));
    await run(1_000);
    expect([mayLead(), notified]).toEqual([[1, 2, 3], []]);
    space.freeBytes = 1;
    await run(1_000);
    expect([mayLead(), notified]).toEqual([[2], [1, 2, 3]]);
    await run(1_000);
    expect(mayLead()).toEqual([2, 3]);
    partitions[2]!.leader = 'n2';
    await run(1_000);
    expect(mayLead()).toEqual([2]);
    space.freeBytes = 100 * GiB;
    await run(1_000);
    expect(mayLead()).toEqual([1, 2, 3]);
  });
});

test.each(['writes again', 'is closed'])('a log without a file handle is no full disk, until it %s', async (end) => {
  const { health, changes, lines, metrics, run } = bench();
  // A log that was blocked while it opened is first reported without a cause.
  health.logChanged(7, true, undefined);
  health.logChanged(7, true, new StorageError('FULL', 'open failed', { cause: { code: 'EMFILE' } }));
  await run(2_000);
  expect(health).toMatchObject({ isFull: false, isOutOfFiles: true, isFitToLead: false });
  expect([metrics.get('logdrive_disk_space_level'), lines.filter(({ level }) => level === 'error')]).toEqual([
    undefined,
    [],
  ]);
  if (end === 'is closed') health.logClosed(7);
  else health.logChanged(7, false, undefined);
  expect([health.isFitToLead, changes.length]).toEqual([true, 2]);
});

describe('work on the files of a log', () => {
  const failure = (code: 'FULL' | 'IO', errno: string): StorageError =>
    new StorageError(code, `open failed: ${errno}`, { cause: Object.assign(new Error(errno), { code: errno }) });

  test.each([
    ['ENOSPC', failure('FULL', 'ENOSPC')],
    // When a file is opened to read: connections took all handles.
    ['EMFILE', failure('IO', 'EMFILE')],
  ])('that fails with %s is tried again until it succeeds', async (_, error) => {
    const { health, lines, run } = bench();
    let attempts = 0;
    const work = async (): Promise<void> => {
      attempts += 1;
      if (attempts > 1) expect(health.waitCause(7)).toBe(error);
      if (attempts < 3) throw error;
    };
    const done = health.retry(7, work, () => false);
    await run(2_000);
    await done;
    expect([lines.map(({ level }) => level), health.waitCause(7)]).toEqual([['warn', 'info'], undefined]);
  });

  test('that is cancelled ends at once when it is woken', async () => {
    const { health } = bench();
    let isCancelled = false;
    const work = async (): Promise<void> => Promise.reject(failure('FULL', 'ENOSPC'));
    const done = health.retry(7, work, () => isCancelled);
    await new Promise(setImmediate);
    isCancelled = true;
    health.retryAllNow();
    await done;
    expect(health.waitCause(7)).toBeUndefined();
  });

  test('that fails permanently is not tried again', async () => {
    const { health } = bench();
    const work = async (): Promise<void> => Promise.reject(failure('IO', 'EIO'));
    await expect(health.retry(7, work, () => false)).rejects.toMatchObject({ code: 'IO' });
  });
});
