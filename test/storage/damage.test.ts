/**
 * Damaged files: every byte of every file of a small log is flipped, and every file is truncated at every length. The
 * result may be a refusal, no effect, or damage that is reported, kept and repaired from a peer. It must never be other
 * data than was written, or a log that is shorter than the rule for torn tails allows. `npm test` tries a part of them
 * and the long suite all.
 */
import { beforeAll, describe, expect, test } from 'vitest';
import { isStorageError, type Log, type LogEntry, type LogEvent } from '../../storage/index.ts';
import { IS_LONG, STRIDE } from '../support/amount.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { HANG_MS } from '../support/real-time.ts';
import { bytesOf, describeEntries, nextEntries, type Opened, openLog, readAll } from '../support/storage-fixture.ts';
import { shareScanBuffers } from './support/shared-scan-buffers.ts';

shareScanBuffers();

const SEGMENT_BYTES = 16 * 1024;
const TIMEOUT_MS = IS_LONG ? 3_600_000 : HANG_MS;
const LOG_PATH = '/data/logs/0000000001';

let pristine: ModelDisk;
let entries: LogEntry[];
let texts: string[];
let files: string[];

/** Two sealed segments, an active one, a snapshot and a vote. The log was closed, so its end is proven. */
beforeAll(async () => {
  pristine = new ModelDisk();
  const { directory, log } = await openLog(pristine, { segmentBytes: SEGMENT_BYTES });
  await log.saveHardState({ term: 3, votedFor: 'n2' });
  for (const term of [1, 2, 3]) {
    log.append(
      nextEntries(log, [
        { term, payloadBytes: 200 },
        { payloadBytes: 40, records: 3 },
      ]),
    );
    await log.flush();
    log.append(nextEntries(log, [{ payloadBytes: 0 }, { payloadBytes: 333 }, { payloadBytes: 90, records: 1 }]));
    await log.flush();
    log.setCommitHint(log.lastIndex);
    if (term === 3) continue;
    const { index } = await log.roll();
    const chain = log.lastChain;
    const { nextOffset, lastAppendTimeMs: appendTimeMs } = log;
    await log.saveSnapshot({ index, term, nextOffset, appendTimeMs, chain, state: bytesOf(index, 50) });
  }
  entries = await readAll(log);
  texts = describeEntries(entries);
  await directory.close();
  files = pristine.files().filter((path) => !path.endsWith('/reserve'));
});

function spots(path: string): number[] {
  const bytes = pristine.peek(path);
  const chosen: number[] = [];
  let lastSet = -100;
  for (let at = 0; at < bytes.length; at++) {
    if (bytes[at] !== 0) lastSet = at;
    // Elsewhere there is only padding.
    if (IS_LONG || at - lastSet < 8 || at % 211 === 0) chosen.push(at);
  }
  return chosen.filter((_, n) => n % STRIDE === 0);
}

function flipped(bytes: Uint8Array, at: number): Uint8Array {
  const copy = bytes.slice();
  copy[at]! ^= 1 << (at % 8);
  return copy;
}

/** Opens the changed directory; undefined when that was refused with a StorageError. */
async function openOrRefuse(disk: ModelDisk, story: string): Promise<Opened | undefined> {
  try {
    return await openLog(disk, { segmentBytes: SEGMENT_BYTES });
  } catch (error) {
    expect(isStorageError(error), `${story}: ${error}`).toBe(true);
    expect(['CORRUPT', 'FOREIGN', 'UNSUPPORTED']).toContain((error as { code: string }).code);
    return undefined;
  }
}

/** Reads every entry alone: the right one, or undefined where the log reports CORRUPT. */
async function readEach(log: Log, story: string): Promise<(string | undefined)[]> {
  const found: (string | undefined)[] = [];
  for (let index = log.firstIndex; index <= log.lastIndex; index++) {
    try {
      const [entry] = await log.read(index, 1);
      found.push(describeEntries([entry!])[0]);
    } catch (error) {
      expect(isStorageError(error, 'CORRUPT'), `${story}: ${error}`).toBe(true);
      found.push(undefined);
    }
  }
  return found;
}

function assertNothingWrong(found: readonly (string | undefined)[], story: string): void {
  for (const [i, text] of found.entries()) if (text !== undefined) expect(text, story).toBe(texts[i]);
}

/** Repairs the damaged entries, as with a peer, and checks again after another start. */
async function assertHeals(opened: Opened, disk: ModelDisk, story: string): Promise<void> {
  const { log } = opened;
  for (let turn = 0; log.damage.length > 0; turn++) {
    expect(turn, `${story}: damage does not shrink`).toBeLessThan(entries.length);
    await log.repair(entries[log.damage[0]!.firstIndex - 1]!);
  }
  expect(describeEntries(await readAll(log)), `${story}: after repair`).toEqual(texts);
  await opened.directory.close();
  const again = await openLog(disk.afterCrash(5), { segmentBytes: SEGMENT_BYTES });
  expect(describeEntries(await readAll(again.log)), `${story}: after repair and a start`).toEqual(texts);
  expect(again.log.damage, story).toEqual([]);
}

describe('a flipped bit', () => {
  test('anywhere is refused, harmless or repairable, and never yields wrong data', {
    tags: 'slow',
    timeout: TIMEOUT_MS,
  }, async () => {
    const outcomes = { refused: 0, harmless: 0, healed: 0 };
    for (const path of files) {
      for (const at of spots(path)) {
        const story = `bit ${at % 8} of byte ${at} of ${path}`;
        const disk = pristine.afterCrash(0);
        disk.damage(path, (bytes) => flipped(bytes, at));
        const opened = await openOrRefuse(disk, story);
        if (opened === undefined) {
          outcomes.refused++;
          continue;
        }
        expect(opened.log.hardState, story).toEqual({ term: 3, votedFor: 'n2' });
        expect(opened.log.lastIndex, story).toBe(entries.length);
        assertNothingWrong(await readEach(opened.log, story), story);
        const isHarmless = opened.log.damage.length === 0;
        if (isHarmless) outcomes.harmless++;
        else outcomes.healed++;
        if (IS_LONG || !isHarmless || at % 16 === 0) await assertHeals(opened, disk, story);
      }
    }
    // Copies, footers, headers and frame headers are restored, and entries repaired.
    expect(outcomes.harmless).toBeGreaterThan(500 / STRIDE);
    expect(outcomes.healed).toBeGreaterThan(500 / STRIDE);
  });
});

describe('a cut file', () => {
  test('at any length loses only a torn tail, or is reported', { tags: 'slow', timeout: TIMEOUT_MS }, async () => {
    const active = `${LOG_PATH}/0000000000000003.segment`;
    for (const path of files) {
      for (const at of spots(path)) {
        const story = `${path} cut at ${at}`;
        const disk = pristine.afterCrash(0);
        disk.damage(path, (bytes) => bytes.slice(0, at));
        const opened = await openOrRefuse(disk, story);
        if (opened === undefined) continue;
        expect(opened.log.hardState, story).toEqual({ term: 3, votedFor: 'n2' });
        if (path !== active) expect(opened.log.lastIndex, story).toBe(entries.length);
        assertNothingWrong(await readEach(opened.log, story), story);
      }
    }
  });

  test('without its sealed entries keeps the last index, the hard state and all other entries', async () => {
    const disk = pristine.afterCrash(0);
    disk.damage(`${LOG_PATH}/0000000000000001.segment`, (bytes) => bytes.slice(0, 4200));
    const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    expect(opened.log.damage).toMatchObject([{ firstIndex: 1, lastIndex: 5, where: 'sealed' }]);
    expect((await readEach(opened.log, 'cut')).slice(5)).toEqual(texts.slice(5));
    await assertHeals(opened, disk, 'sealed segment cut');
  });
});

describe('misplaced blocks', () => {
  test('of zeros, or copied from elsewhere in the file, are detected', { tags: 'slow' }, async () => {
    for (const path of files.filter((file) => file.endsWith('.segment'))) {
      const size = pristine.peek(path).length;
      for (let at = 4096; at < size; at += 128) {
        for (const from of [undefined, 4096, 4096 + 256]) {
          if (from === at) continue;
          const story = `${path}: 128 bytes at ${at} ${from === undefined ? 'zeroed' : `copied from ${from}`}`;
          const disk = pristine.afterCrash(0);
          disk.damage(path, (bytes) => {
            const copy = bytes.slice();
            if (from === undefined) copy.fill(0, at, at + 128);
            else copy.copyWithin(at, from, from + 128);
            return copy;
          });
          const opened = await openOrRefuse(disk, story);
          if (opened === undefined) continue;
          expect(opened.log.hardState, story).toEqual({ term: 3, votedFor: 'n2' });
          assertNothingWrong(await readEach(opened.log, story), story);
        }
      }
    }
  });

  test('trailing garbage counts as a torn tail, and is durably truncated and overwritten', {
    tags: 'slow',
  }, async () => {
    for (const garbage of [bytesOf('garbage', 700), new Uint8Array(700).fill(0xff), new Uint8Array(700)]) {
      const disk = pristine.afterCrash(0);
      disk.damage(`${LOG_PATH}/0000000000000003.segment`, (bytes) => new Uint8Array([...bytes, ...garbage]));
      const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
      expect(describeEntries(await readAll(opened.log))).toEqual(texts);
      opened.log.append(nextEntries(opened.log, [{ payloadBytes: 50 }]));
      await opened.log.flush();
      const again = await openLog(disk.afterCrash(3), { segmentBytes: SEGMENT_BYTES });
      expect(again.log.lastIndex).toBe(entries.length + 1);
      expect(again.log.damage).toEqual([]);
    }
  });
});

/** Raft truncates a damaged entry when another one was committed in its place. */
test('a damaged entry above the commit hint can be truncated, whichever bytes are wrong', {
  tags: 'slow',
}, async () => {
  const uncommitted = new ModelDisk();
  const { directory, log } = await openLog(uncommitted, { segmentBytes: SEGMENT_BYTES });
  for (const count of [3, 2, 1]) {
    log.append(nextEntries(log, Array(count).fill({ payloadBytes: 90 })));
    await log.flush();
    if (count === 3) log.setCommitHint(2);
  }
  const all = describeEntries(await readAll(log));
  await directory.close();
  const [segment] = uncommitted.files().filter((path) => path.endsWith('.segment'));
  const dataEnd = uncommitted.peek(segment!).findLastIndex((byte) => byte !== 0);
  const cuts = new Map<number, number>();
  for (let at = 4_096; at < dataEnd; at += 5) {
    const disk = uncommitted.afterCrash(0);
    disk.damage(segment!, (bytes) => flipped(bytes, at));
    const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    const [damage] = opened.log.damage;
    if (damage === undefined || damage.firstIndex <= opened.log.commitHint) continue;
    const from = damage.firstIndex;
    opened.log.truncateSuffix(from);
    const [added] = nextEntries(opened.log, [{ term: 2, payloadBytes: 300 }]);
    opened.log.append([added!]);
    await opened.log.flush();
    expect(opened.fatal, `byte ${at}`).toEqual([]);
    const expected = [...all.slice(0, from - 1), ...describeEntries([added!])];
    const again = await openLog(disk.afterCrash(at), { segmentBytes: SEGMENT_BYTES });
    expect(again.log.damage, `byte ${at}`).toEqual([]);
    expect(describeEntries(await readAll(again.log)), `byte ${at}`).toEqual(expected);
    cuts.set(from, (cuts.get(from) ?? 0) + 1);
  }
  // Inside a frame and at its start, each time with a damaged header, payload or frame header.
  expect([...cuts.keys()].sort()).toEqual([3, 4, 5, 6]);
  for (const [from, count] of cuts) expect(count, `cuts at ${from}`).toBeGreaterThan(15);
});

// A truncation that does not find its position ends the process. The lowest possible truncation is right after the last
// committed entry.
test.each([1, 4])(
  'after a repair the log can be truncated anywhere above commit %i, also at entries that were hidden',
  { tags: 'slow' },
  async (commit) => {
    const written = new ModelDisk();
    const { directory, log } = await openLog(written, { segmentBytes: SEGMENT_BYTES });
    log.append(nextEntries(log, Array(6).fill({ payloadBytes: 90 })));
    await log.flush();
    log.setCommitHint(commit);
    const all = await readAll(log);
    await directory.close();
    const [segment] = written.files().filter((path) => path.endsWith('.segment'));
    const dataEnd = written.peek(segment!).findLastIndex((byte) => byte !== 0);
    let hidden = 0;
    for (let at = 4_096; at < dataEnd; at += 11) {
      for (let from = Math.max(3, commit + 1); from <= 6; from += 1) {
        const disk = written.afterCrash(0);
        disk.damage(segment!, (bytes) => flipped(bytes, at));
        const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
        const [damage] = opened.log.damage;
        if (damage === undefined || damage.lastIndex === damage.firstIndex || damage.firstIndex >= from) continue;
        await opened.log.repair(all[damage.firstIndex - 1]!);
        expect(describeEntries(await readAll(opened.log))).toEqual(describeEntries(all));
        opened.log.truncateSuffix(from);
        opened.log.append(nextEntries(opened.log, [{ term: 2, payloadBytes: 300 }]));
        await opened.log.flush();
        expect(opened.fatal, `byte ${at}, cut at ${from}`).toEqual([]);
        const again = await openLog(disk.afterCrash(at), { segmentBytes: SEGMENT_BYTES });
        expect([again.log.lastIndex, again.log.damage], `byte ${at}, cut at ${from}`).toEqual([from, []]);
        hidden += 1;
      }
    }
    expect(hidden).toBeGreaterThan(10);
  },
);

test('a sealed segment can be truncated after any entry that was read, whatever was damaged at open', {
  tags: 'slow',
}, async () => {
  const written = new ModelDisk();
  const { directory, log } = await openLog(written, { segmentBytes: SEGMENT_BYTES });
  for (const count of [3, 3]) {
    log.append(nextEntries(log, Array(count).fill({ payloadBytes: 90 })));
    await log.flush();
  }
  await log.roll();
  log.append(nextEntries(log, [{ payloadBytes: 90 }]));
  await log.flush();
  await directory.close();
  const [sealed] = written.files().filter((path) => path.endsWith('.segment'));
  const dataEnd = written.peek(sealed!).findLastIndex((byte) => byte !== 0);
  const cuts = { repaired: 0, damaged: 0 };
  for (let at = 4_096; at < dataEnd; at += 7) {
    const disk = written.afterCrash(0);
    disk.damage(sealed!, (bytes) => flipped(bytes, at));
    const { log: opened } = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    await readEach(opened, `byte ${at}`);
    const [damage] = opened.damage;
    const from = damage?.firstIndex ?? 6;
    opened.truncateSuffix(from);
    expect(opened.lastIndex, `byte ${at}`).toBe(from - 1);
    cuts[damage === undefined ? 'repaired' : 'damaged'] += 1;
  }
  expect(cuts.repaired).toBeGreaterThan(10);
  expect(cuts.damaged).toBeGreaterThan(10);
});

test('a damaged frame header in a segment that was deleted while it is open does not end the log', async () => {
  const disk = new ModelDisk();
  const { log } = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
  log.append(nextEntries(log, Array(3).fill({ payloadBytes: 90 })));
  await log.flush();
  await log.roll();
  const [sealed] = disk.files().filter((path) => path.endsWith('.segment'));
  await readEach(log, 'intact');
  disk.damage(sealed!, (bytes) => flipped(flipped(bytes, 4_096 + 1), 4_096 + 200));
  disk.lose(sealed!);
  await readEach(log, 'deleted');
  log.append(nextEntries(log, [{ payloadBytes: 90 }]));
  await log.flush();
  expect(log.lastIndex).toBe(4);
});

test('a search by time never skips a damaged entry', { tags: 'slow' }, async () => {
  const active = files.filter((path) => path.endsWith('.segment')).at(-1)!;
  const outcomes = { found: 0, refused: 0 };
  for (let at = 4_096; at < 4_096 + 500; at += 7) {
    const disk = pristine.afterCrash(0);
    disk.damage(active, (bytes) => flipped(bytes, at));
    const { log } = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    for (const { header } of entries) {
      const first = entries.find((entry) => entry.header.appendTimeMs >= header.appendTimeMs)!.header;
      const found = await log.offsetOfTime(header.appendTimeMs).catch((error) => error.code);
      expect([first.baseOffset, 'CORRUPT'], `byte ${at}, entry ${header.index}`).toContain(found);
      outcomes[found === 'CORRUPT' ? 'refused' : 'found'] += 1;
    }
  }
  expect(Math.min(outcomes.found, outcomes.refused)).toBeGreaterThan(10);
});

describe('missing and foreign files', () => {
  async function refusal(change: (disk: ModelDisk) => Promise<void>): Promise<string> {
    const disk = pristine.afterCrash(0);
    await change(disk);
    try {
      await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    } catch (error) {
      if (isStorageError(error)) return `${error.code} ${error.file}`;
      throw error;
    }
    return 'opened';
  }

  test('never make the log start empty: the missing file is reported', async () => {
    for (const name of ['manifest', 'hard-state', '0000000000000003.segment']) {
      expect(await refusal((disk) => disk.remove(`${LOG_PATH}/${name}`))).toBe(`CORRUPT ${LOG_PATH}/${name}`);
    }
    expect(await refusal((disk) => disk.remove('/data/identity'))).toBe('CORRUPT /data/identity');
  });

  test.each([
    ['one', [1]],
    ['all', [1, 2]],
  ])('of %s sealed segments are repairable damage; hard state and end stay', async (_, ids) => {
    const disk = pristine.afterCrash(0);
    const gone = ids.map((id) => `${LOG_PATH}/000000000000000${id}.segment`);
    for (const path of gone) await disk.remove(path);
    const events: LogEvent[] = [];
    const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES, observe: (event) => events.push(event) });
    const { log } = opened;
    expect(events.flatMap((event) => (event.kind === 'missing-segment' ? event.file : []))).toEqual(gone);
    expect([log.lastIndex, log.hardState]).toEqual([entries.length, { term: 3, votedFor: 'n2' }]);
    expect(log.damage.map(({ file, where }) => [file, where])).toEqual(gone.map((file) => [file, 'sealed']));
    const found = await readEach(log, 'missing');
    const isLost = (index: number): boolean =>
      log.damage.some(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex);
    expect(found).toEqual(texts.map((text, i) => (isLost(i + 1) ? undefined : text)));
    // Opened again before any repair, the result is the same.
    const { damage } = log;
    await opened.directory.close();
    const again = await openLog(disk.afterCrash(3), { segmentBytes: SEGMENT_BYTES });
    expect(again.log.damage).toEqual(damage);
    await again.directory.close();
    const last = disk.afterCrash(4);
    await assertHeals(await openLog(last, { segmentBytes: SEGMENT_BYTES }), last, 'missing');
  });

  test('of a sealed segment give the same result after a crash at any call of recovery', async () => {
    const disk = pristine.afterCrash(0);
    await disk.remove(`${LOG_PATH}/0000000000000001.segment`);
    await disk.syncDirectory(LOG_PATH);
    for (let stopAt = 1; ; stopAt += 1) {
      const stopping = disk.afterCrash(stopAt, { onCall: ({ number }) => (number === stopAt ? 'stop' : undefined) });
      const isOver = await Promise.race([
        openLog(stopping, { segmentBytes: SEGMENT_BYTES }).then(() => true),
        stopping.stopped.then(() => false),
      ]);
      const { log, directory } = await openLog(stopping.afterCrash(stopAt), { segmentBytes: SEGMENT_BYTES });
      expect(
        log.damage.map(({ firstIndex }) => firstIndex),
        `stop at ${stopAt}`,
      ).toEqual([1]);
      await directory.close();
      if (isOver) break;
    }
  });

  test('sealed segments with swapped names count as damage to all their entries', async () => {
    const [first, second] = ['0000000000000001', '0000000000000002'].map((id) => `${LOG_PATH}/${id}.segment`);
    const disk = pristine.afterCrash(0);
    await disk.rename(first!, `${first}.x`);
    await disk.rename(second!, first!);
    await disk.rename(`${first}.x`, second!);
    const opened = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    const { damage } = opened.log;
    expect([...new Set(damage.map(({ file }) => file))].sort()).toEqual([first, second]);
    expect(damage[0]!.firstIndex).toBe(1);
    const damaged = damage.reduce((sum, { firstIndex, lastIndex }) => sum + lastIndex - firstIndex + 1, 0);
    expect(damaged).toBe(Math.max(...damage.map(({ lastIndex }) => lastIndex)));
    await assertHeals(opened, disk, 'swapped');
  });

  test('of another log are refused', async () => {
    const first = `${LOG_PATH}/0000000000000001.segment`;
    const other = await openLog(new ModelDisk(), { groupId: 2, segmentBytes: SEGMENT_BYTES });
    await other.directory.close();
    for (const path of [`${LOG_PATH}/manifest`, `${LOG_PATH}/hard-state`, first]) {
      const otherDisk = new ModelDisk();
      const opened = await openLog(otherDisk, { groupId: 2, segmentBytes: SEGMENT_BYTES });
      await opened.directory.close();
      const foreign = otherDisk.peek(path.replace('0000000001/', '0000000002/'));
      expect(await refusal(async (disk) => disk.damage(path, () => foreign))).toBe(`FOREIGN ${path}`);
    }
  });

  test('a segment newer than the manifest is an error; one left by a crash is removed', async () => {
    const content = pristine.peek(`${LOG_PATH}/0000000000000003.segment`);
    const add = (id: string) => async (disk: ModelDisk) => {
      const file = await disk.open(`${LOG_PATH}/${id}.segment`, 'create');
      await file.write(0, [content]);
    };
    expect(await refusal(add('0000000000000009'))).toBe(`CORRUPT ${LOG_PATH}/0000000000000009.segment`);
    const disk = pristine.afterCrash(0);
    await add('0000000000000004')(disk);
    const { log } = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
    expect(disk.files()).not.toContain(`${LOG_PATH}/0000000000000004.segment`);
    expect(describeEntries(await readAll(log))).toEqual(texts);
  });
});
