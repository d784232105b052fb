/** A failed write or flush stops its log permanently, and loses nothing that was acknowledged. */
import { describe, expect, test } from 'vitest';
import type { StorageError } from '../../storage/index.ts';
import { type Call, type CallOutcome, ModelDisk } from '../support/model-disk.ts';
import { CLUSTER_ID, ManualTimers, nextEntries, openLog, readAll } from '../support/storage-fixture.ts';

const SMALL = { payloadBytes: 100 };

describe('a failed flush', () => {
  function failing(kind: Call['kind'], outcome: CallOutcome): { disk: ModelDisk; arm(): void } {
    let isArmed = false;
    const disk = new ModelDisk({
      onCall: (call) => {
        if (!isArmed || call.kind !== kind) return undefined;
        isArmed = false;
        return outcome;
      },
    });
    return {
      disk,
      arm: () => {
        isArmed = true;
      },
    };
  }

  test('is fatal: it is reported once and never retried, and nothing more is acknowledged', async () => {
    const { disk, arm } = failing('writeDurable', 'EIO');
    const { log, fatal, flushed } = await openLog(disk);
    log.append(nextEntries(log, [SMALL]));
    await log.flush();
    arm();
    log.append(nextEntries(log, [SMALL]));
    const calls = disk.calls;
    await expect(log.flush()).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
    expect(disk.calls - calls).toBeLessThanOrEqual(2);
    expect(fatal.map((error) => error.code)).toEqual(['FLUSH_FAILED']);
    expect(flushed.at(-1)).toEqual({ term: 1, index: 1 });
    expect(() => log.append(nextEntries(log, [SMALL]))).toThrow(/writing the log failed/);
    await expect(log.roll()).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
  });

  test('is redone with its data if a restart finds the entries only in the page cache', async () => {
    const { disk, arm } = failing('writeDurable', 'EIO');
    const { log } = await openLog(disk);
    log.append(nextEntries(log, [SMALL]));
    await log.flush();
    arm();
    log.append(nextEntries(log, [SMALL, { payloadBytes: 9_000 }]));
    await expect(log.flush()).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
    const restarted = disk.afterKill();
    const { flushed } = (await openLog(restarted)).log;
    expect((await openLog(restarted.afterCrash(1))).log.flushed).toEqual(flushed);
  });

  test('of a hard state is fatal too', async () => {
    const { disk, arm } = failing('writeDurable', 'EIO');
    const { log, fatal } = await openLog(disk);
    arm();
    await expect(log.saveHardState({ term: 1, votedFor: 'n1' })).rejects.toMatchObject({ code: 'IO' });
    expect(fatal).toHaveLength(1);
    expect(() => log.append(nextEntries(log, [SMALL]))).toThrow();
  });

  test('of any kind, during all kinds of work, is fatal and loses nothing acknowledged', { tags: 'slow' }, async () => {
    for (const kind of ['flush', 'syncDirectory', 'writeDurable', 'rename', 'setBytes'] as const) {
      for (let nth = 1; nth <= 6; nth++) {
        let seen = 0;
        let isArmed = false;
        const disk = new ModelDisk({
          onCall: (call) => (isArmed && call.kind === kind && ++seen === nth ? 'EIO' : undefined),
        });
        const { log, fatal, flushed } = await openLog(disk, { segmentBytes: 8192 });
        isArmed = true;
        const failures: StorageError[] = [];
        const attempt = (work: Promise<unknown>) => work.catch((error: StorageError) => void failures.push(error));
        try {
          for (let i = 0; i < 4; i++) {
            log.append(nextEntries(log, [{ payloadBytes: 3000 }, SMALL]));
            await attempt(log.flush());
            await attempt(log.roll());
          }
          log.truncateSuffix(6);
          await attempt(log.flush());
        } catch (error) {
          failures.push(error as StorageError);
        }
        if (seen < nth) continue;
        expect(fatal, `${kind} ${nth}`).toHaveLength(1);
        expect(failures[0]?.code).toBe('FLUSH_FAILED');
        const reported = flushed.reduce((most, at) => Math.max(most, at.index), 0);
        const again = await openLog(disk.afterCrash(nth), { segmentBytes: 8192 });
        expect(again.log.lastIndex, `${kind} ${nth}`).toBeGreaterThanOrEqual(Math.min(reported, 5));
        // Entries that the next process finds in the page cache and reports as flushed must be durable.
        const restarted = disk.afterKill();
        const { log: next } = await openLog(restarted, { segmentBytes: 8192 });
        const { log: last } = await openLog(restarted.afterCrash(nth), { segmentBytes: 8192 });
        expect([last.flushed, last.damage], `${kind} ${nth}`).toEqual([next.flushed, []]);
        expect((await readAll(last)).length).toBe(last.lastIndex);
      }
    }
  });

  test.each([
    ['the frame that proves the end', 'writeDurable'],
    ['the cut of what is not used', 'setBytes'],
  ] as const)('during a close is fatal too, and the log is closed: %s', async (_what, kind) => {
    const { disk, arm } = failing(kind, 'EIO');
    const { log, directory, fatal } = await openLog(disk);
    log.append(nextEntries(log, [SMALL]));
    await log.flush();
    arm();
    await expect(log.close()).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
    expect(fatal.map((error) => error.code)).toEqual(['FLUSH_FAILED']);
    // The process continues in this test, so the files must be closed.
    await directory.removeLog(1);
    expect(await directory.groups()).toEqual([]);
  });

  test('of the standing of a new log leaves no log open', async () => {
    const { disk, arm } = failing('rename', 'ENOSPC');
    const { directory, log } = await openLog(disk);
    const rename = disk.rename.bind(disk);
    disk.rename = (from, to) => {
      if (to.includes('/standing/')) arm();
      return rename(from, to);
    };
    const timers = new ManualTimers();
    const options = { timers, clusterId: CLUSTER_ID, onFlushed: () => undefined };
    await expect(directory.openLog(2, options)).rejects.toMatchObject({ code: 'FULL' });
    expect(timers.pending).toBe(0);
    disk.rename = rename;
    const again = await directory.openLog(2, options);
    expect(again.lastIndex).toBe(0);
    await log.close();
  });
});
