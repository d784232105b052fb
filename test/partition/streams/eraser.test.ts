/** Erasing reaches the node's journal, and forces no needless checkpoint. */
// @module-tag slow
import { expect, test } from 'vitest';
import { KeyMap } from '../../../src/partition/index.ts';
import { Eraser } from '../../../src/partition/streams/eraser.ts';
import { IndexFiles } from '../../../src/partition/streams/index-files.ts';
import { StreamIndex } from '../../../src/partition/streams/stream-index.ts';
import { crc32cPortable, encodeRecordBatch, MARKER_HEADER, patchBatch } from '../../../src/protocol/index.ts';
import { filesWith, idle, startPair } from '../../storage/journal/fixture.ts';
import { holdCalls } from '../../storage/support/hold-calls.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { entriesAfter } from '../support/entries.ts';

const SECRET = Buffer.from('the secret of ann');
const DELETION = { value: new Uint8Array(0), headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }] };
const POLICY = { eraseMs: 1_000 };

/** Starts a log whose journal holds a record and the deletion of its stream. */
async function withDeletedStream() {
  const disk = new ModelDisk();
  const { node, a } = await startPair(disk);
  node.promises.clear();
  const { log } = a;
  const timers = { soon: queueMicrotask };
  const files = IndexFiles.none({ ...log.home, timers, span: 1_024, markersFrom: 0, read: async () => undefined });
  const index = new StreamIndex([1, 2], files);
  const state = { highWatermark: 0, compactedByAll: 0, appliedIndex: 0 };
  const append = async (stream: string, record: { value: Uint8Array }): Promise<void> => {
    const payload = encodeRecordBatch([{ key: Buffer.from(stream), ...record }], { nowMs: 1, crc32c: crc32cPortable });
    const { lastIndex, nextOffset, lastChain: chain } = log;
    patchBatch(payload, nextOffset, 1);
    log.append(entriesAfter({ index: lastIndex, nextOffset, chain }, { payload }));
    index.append(payload);
    await idle();
    log.setCommitHint(log.lastIndex);
    index.committed(log.nextOffset);
    Object.assign(state, { highWatermark: log.nextOffset, appliedIndex: log.lastIndex });
  };
  const eraser = new Eraser({
    log,
    state,
    reads: state,
    streams: { whole: index },
    cache: { dropUpTo: () => undefined },
    segmentBytes: 32 * 1024,
    seal: () => a.snapshot().then(() => ({ kind: 'taken', snapshot: log.latestSnapshot })),
  });
  const run = (nowMs: number) =>
    eraser.run({ policy: POLICY, nowMs, map: new KeyMap(24 * 1024), pace: async () => undefined });
  await append('ann', { value: SECRET });
  await append('ann', DELETION);
  return { disk, node, a, index, eraser, append, run };
}

test.each(['retention', 'a snapshot'])('a deletion that %s removes is erased only with the journal', async (by) => {
  const { disk, a, index, eraser, run } = await withDeletedStream();
  if (by === 'retention') {
    await a.trim((await a.snapshot()) + 1);
    await index.trim(2);
  } else {
    await a.install({ index: 9, term: 1, nextOffset: 2, appendTimeMs: 1, chain: { high: 5, low: 6 } });
    index.clear();
    eraser.reset();
  }
  const observe = async () => [filesWith(disk, SECRET), eraser.cleanOffset, await eraser.isDue(POLICY, 1)];
  expect(await observe()).toEqual([['/data/journal-1'], 0, true]);
  expect(await run(1)).toMatchObject({ kind: 'done' });
  expect(await observe()).toEqual([[], 2, false]);
});

test.each([
  [1, 1],
  [1_000, 0],
])('a purge after retention keeps the schedule of later deletions (at %i ms, %i waiting)', async (nowMs, waiting) => {
  const { disk, a, index, eraser, append, run } = await withDeletedStream();
  await a.trim((await a.snapshot()) + 1);
  await index.trim(2);
  await append('bob', { value: Buffer.from('later') });
  await append('bob', DELETION);
  await run(nowMs);
  expect([filesWith(disk, SECRET), eraser.waiting]).toEqual([[], waiting]);
});

test.each([false, true])('a pass needs just one checkpoint since its deletions (periodic: %s)', async (isPeriodic) => {
  const { disk, node, eraser, append, run } = await withDeletedStream();
  if (isPeriodic) await node.passTime();
  await append('bob', { value: Buffer.from('later') });
  await run(1_000);
  expect([filesWith(disk, SECRET), eraser.cleanOffset, node.count('checkpoint')]).toEqual([[], 3, 1]);
});

test.each(['a pass', 'retention', 'retention and a checkpoint'])(
  'after %s, erasing waits for the deletion of the segment',
  async (by) => {
    const { disk, node, a, index, eraser, run } = await withDeletedStream();
    const held = holdCalls(disk, 'remove', '.segment');
    if (by !== 'a pass') {
      await a.trim((await a.snapshot()) + 1);
      await index.trim(2);
    }
    if (by === 'retention and a checkpoint') await node.passTime();
    const running = run(1_000);
    await idle();
    expect([held.waiting, eraser.cleanOffset]).toEqual([1, 0]);
    held.release();
    await Promise.all([running, idle()]);
    expect([filesWith(disk, SECRET), eraser.cleanOffset]).toEqual([[], 2]);
  },
);
