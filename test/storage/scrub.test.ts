/** The scrub finds damage in entries that are never read, at a limited rate, whatever happens to the segments
 *  meanwhile. */
import { closeSync, mkdtempSync, openSync, readFileSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Log, type LogEvent, MemoryDisk, NodeDisk } from '../../storage/index.ts';
import { nextEntries, openLog, readAll } from '../support/storage-fixture.ts';

/** Several sealed segments, and entries in the active one. */
async function fill(log: Log, segments = 4): Promise<void> {
  for (let i = 0; i < segments; i++) {
    log.append(nextEntries(log, [{ payloadBytes: 5_000 }, { payloadBytes: 7_000 }, { payloadBytes: 300, records: 2 }]));
    await log.roll();
  }
  log.append(nextEntries(log, [{ payloadBytes: 100 }]));
  await log.flush();
}

const AT_ONCE = async (): Promise<void> => undefined;

describe('a scrub', () => {
  test('of real files finds and reports a flipped bit, and reads every byte once', async () => {
    const path = mkdtempSync(join(tmpdir(), 'logdrive-scrub-'));
    try {
      const events: LogEvent[] = [];
      const { directory, log } = await openLog(new NodeDisk(), { path, observe: (event) => void events.push(event) });
      await fill(log);
      const sealed = log.segments().filter(({ isSealed }) => isSealed);
      let read = 0;
      const count = async (bytes: number): Promise<void> => {
        read += bytes;
      };
      expect(await log.scrub(count)).toBe(0);
      const fileBytes = sealed.reduce((sum, { bytes }) => sum + bytes, 0);
      // Every byte, and about a page of the footer.
      expect(read).toBeGreaterThanOrEqual(fileBytes);
      expect(read).toBeLessThan(fileBytes * 1.5);
      const victim = `${path}/logs/0000000001/0000000000000002.segment`;
      flip(victim, 12_000);
      const before = events.length;
      expect(await log.scrub(AT_ONCE)).toBe(1);
      expect(events.slice(before)).toEqual([{ kind: 'damage', file: victim, position: expect.any(Number), index: 5 }]);
      expect(log.damage).toMatchObject([{ file: victim, firstIndex: 5, lastIndex: 5, where: 'sealed' }]);
      // It is known now, so the next pass does not report it.
      expect(await log.scrub(AT_ONCE)).toBe(0);
      await directory.close();
    } finally {
      rmSync(path, { recursive: true });
    }
  });

  test('restores a damaged header and a damaged footer, and reports it', { tags: 'slow' }, async () => {
    const path = mkdtempSync(join(tmpdir(), 'logdrive-scrub-'));
    try {
      const events: LogEvent[] = [];
      const { directory, log } = await openLog(new NodeDisk(), { path, observe: (event) => void events.push(event) });
      await fill(log);
      const file = (id: number): string => join(path, `logs/0000000001/000000000000000${id}.segment`);
      const sound = [readFileSync(file(1)), readFileSync(file(3))];
      flip(file(1), 30);
      flip(file(3), sound[1]!.length - 20);
      const before = events.length;
      expect(await log.scrub(AT_ONCE)).toBe(0);
      expect(events.slice(before)).toEqual([
        { kind: 'repaired', file: file(1) },
        { kind: 'repaired', file: file(3) },
      ]);
      expect([readFileSync(file(1)), readFileSync(file(3))]).toEqual(sound);
      await directory.close();
    } finally {
      rmSync(path, { recursive: true });
    }
  });

  test('continues when segments are trimmed and new ones are sealed meanwhile', async () => {
    const { log } = await openLog(new MemoryDisk(), {});
    await fill(log, 6);
    const { lastIndex } = log.segments()[2]!;
    const point = { index: lastIndex, term: log.termAt(lastIndex)!, nextOffset: 6, appendTimeMs: 9 };
    const chain = await log.chainBefore(lastIndex + 1);
    await log.saveSnapshot({ ...point, chain, state: new Uint8Array(8) });
    let pieces = 0;
    const found = await log.scrub(async () => {
      pieces++;
      if (pieces === 3) expect(await log.trimPrefix(lastIndex + 1)).toBe(lastIndex + 1);
      if (pieces === 5) await fill(log, 2);
    });
    expect(found).toBe(0);
    expect(log.damage).toEqual([]);
    expect(await readAll(log)).toHaveLength(log.lastIndex - log.firstIndex + 1);
  });

  test('ends when its log is closed', async () => {
    const { log } = await openLog(new MemoryDisk(), {});
    await fill(log);
    const scrubbing = log.scrub(() => log.close());
    await expect(scrubbing).rejects.toMatchObject({ code: 'CLOSED' });
  });
});

describe('a scrub of the active segment', () => {
  /** A log on real files whose only segment has six flushed entries of 100 KB, each in a frame of its own. */
  async function activeLog(): Promise<{ log: Log; file: string; events: LogEvent[] }> {
    const path = mkdtempSync(join(tmpdir(), 'logdrive-scrub-'));
    const events: LogEvent[] = [];
    const observe = (event: LogEvent): void => void events.push(event);
    const { directory, log } = await openLog(new NodeDisk(), { path, observe, segmentBytes: 4 * 1024 * 1024 });
    onTestFinished(async () => {
      await directory.close();
      rmSync(path, { recursive: true });
    });
    for (let i = 0; i < 6; i++) await append(log, 100_000);
    events.length = 0;
    return { log, file: `${path}/logs/0000000001/0000000000000001.segment`, events };
  }

  async function append(log: Log, payloadBytes: number): Promise<void> {
    log.append(nextEntries(log, [{ payloadBytes }]));
    await log.flush();
  }

  test.each([2, 6])('finds a flipped bit in entry %i once that is committed', async (index) => {
    const { log, file } = await activeLog();
    flip(file, index * 100_000 - 50_000);
    log.setCommitHint(index - 1);
    expect(await log.scrub(AT_ONCE)).toBe(0);
    log.setCommitHint(index);
    expect(await log.scrub(AT_ONCE)).toBe(1);
    expect(log.damage).toMatchObject([{ file, firstIndex: index, lastIndex: index, where: 'tail' }]);
    expect(await log.scrub(AT_ONCE)).toBe(0);
  });

  test('restores its header', async () => {
    const { log, file, events } = await activeLog();
    const sound = readFileSync(file).subarray(0, 600_000);
    flip(file, 30);
    expect(await log.scrub(AT_ONCE)).toBe(0);
    expect(events).toEqual([{ kind: 'repaired', file }]);
    expect(readFileSync(file).subarray(0, 600_000).equals(sound)).toBe(true);
  });

  const CHANGES: Record<string, (log: Log) => Promise<unknown>> = {
    'an append': (log) => append(log, 70_000),
    'a roll': (log) => log.roll(),
    'a cut whose entries are replaced and committed': async (log) => {
      log.truncateSuffix(3);
      for (let i = 0; i < 5; i++) await append(log, 90_000);
      log.setCommitHint(log.lastIndex);
    },
  };

  const moments = Object.keys(CHANGES).flatMap((name) => [1, 2, 3, 4, 5].map((read) => [name, read] as const));
  test.each(moments)('takes %s after read %i for no damage', async (name, read) => {
    const { log, events } = await activeLog();
    log.setCommitHint(2);
    let reads = 0;
    const found = await log.scrub(async () => {
      if (++reads === read) await CHANGES[name]!(log);
    });
    expect(reads).toBeGreaterThanOrEqual(read);
    expect([found, await log.scrub(AT_ONCE), log.damage]).toEqual([0, 0, []]);
    expect(events.filter(({ kind }) => kind === 'damage' || kind === 'repaired')).toEqual([]);
  });
});

function flip(path: string, position: number): void {
  const fd = openSync(path, 'r+');
  const byte = new Uint8Array(1);
  readSync(fd, byte, 0, 1, position);
  byte[0]! ^= 0x20;
  writeSync(fd, byte, 0, 1, position);
  closeSync(fd);
}
