/** A damaged journal never shortens a log silently, and never changes an entry. */
// @module-tag slow
import { beforeAll, expect, test } from 'vitest';
import { type Log, readJournal } from '../../../storage/index.ts';
import { decodeIdentity, loadIdentity } from '../../../storage/log/identity.ts';
import { STRIDE } from '../../support/amount.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { DATA_PATH, describeEntries, nextEntries, readAll } from '../../support/storage-fixture.ts';
import { appendTo, idle, startNode, startPair } from './fixture.ts';

const FILE = `${DATA_PATH}/journal-1`;
let unwitnessed: ModelDisk;
let witnessed: ModelDisk;
let written: string[][];
/** The positions of the empty block, and of the blocks of both logs, of log 1, and of both logs. */
let starts: number[];
let end: number;

beforeAll(async () => {
  const disk = new ModelDisk();
  const { node, a, b } = await startPair(disk);
  await node.create(0);
  for (const logs of [[a, b], [a], [a, b]]) await appendTo(logs);
  written = [describeEntries(await readAll(a.log)), describeEntries(await readAll(b.log))];
  const [scan] = await readJournal(disk, DATA_PATH, (await loadIdentity(disk, DATA_PATH))!.identity.journal!);
  starts = scan!.blocks.map(({ position }) => position);
  end = scan!.intactBytes;
  disk.damage(FILE, (bytes) => bytes.subarray(0, 8192));
  unwitnessed = disk.flushedCopy();
  await node.directory.saveWitness();
  witnessed = disk.flushedCopy();
});

function damaged(change: (bytes: Uint8Array) => Uint8Array, from = unwitnessed): ModelDisk {
  const disk = from.copy();
  disk.damage(FILE, change);
  return disk;
}

function flipped(at: number): ModelDisk {
  return damaged((bytes) => bytes.fill(bytes[at]! ^ (1 << (at % 8)), at, at + 1));
}

async function expectPrefixesInDoubt(disk: ModelDisk, story = ''): Promise<Log[]> {
  const node = await startNode(disk);
  const logs = [(await node.open(1)).log, (await node.open(2)).log];
  for (const [at, log] of logs.entries()) {
    expect(describeEntries(await readAll(log)), story).toEqual(written[at]!.slice(0, log.lastIndex));
    expect(log.isEndInDoubt, story).toBe(true);
  }
  expect((await node.open(0)).log.isEndInDoubt, story).toBe(false);
  return logs;
}

test('any changed byte puts the logs in doubt, and ends only those of its block', {
  timeout: 4 * HANG_MS,
}, async () => {
  const ends = ['4,3', '1,1', '2,3', '3,2', '4,3'];
  for (let at = 0; at < end + 32; at += STRIDE) {
    const logs = await expectPrefixesInDoubt(flipped(at), `byte ${at}`);
    const block = [...starts, end].findLastIndex((start) => start <= at);
    expect(logs.map((log) => log.lastIndex).join(), `byte ${at}`).toBe(ends[block]);
  }
});

test('a zeroed or missing end puts the logs in doubt, at a block boundary through the witness', {
  timeout: 4 * HANG_MS,
}, async () => {
  for (let at = 0; at < end; at++) {
    if (at % (4 * STRIDE) !== 0 && !starts.includes(at)) continue;
    // The empty block ends in eight zeros.
    const from = starts.includes(at, 1) || (at >= 8 && at < starts[1]!) ? witnessed : unwitnessed;
    await expectPrefixesInDoubt(
      damaged((bytes) => bytes.fill(0, at), from),
      `zeros from ${at}`,
    );
    await expectPrefixesInDoubt(
      damaged((bytes) => bytes.subarray(0, at), from),
      `cut at ${at}`,
    );
  }
});

test.each(['lose', 'makeUnreadable'] as const)(
  'a file that cannot be read puts the logs in doubt (%s)',
  async (fault) => {
    const disk = unwitnessed.copy();
    disk[fault](FILE, 0);
    await expectPrefixesInDoubt(disk);
  },
);

test.each([0, 4096])('a checkpoint overwrites the damaged copy of the identity at %i first', async (at) => {
  const path = `${DATA_PATH}/identity`;
  const versions: Uint8Array[] = [];
  const disk: ModelDisk = new ModelDisk({
    onBegun: (call) => call.kind === 'writeDurable' && call.path === path && versions.push(disk.peek(path)),
  });
  const { node } = await startPair(disk);
  disk.damage(path, (bytes) => bytes.fill(0, at, at + 4096));
  versions.length = 0;
  await node.passTime();
  expect(versions.map((bytes) => decodeIdentity(bytes, path)?.isWhole)).toEqual([true, true]);
});

test('a segment that lost the entries before the journaled ones is in doubt', async () => {
  const disk = unwitnessed.copy();
  disk.damage(`${DATA_PATH}/logs/0000000001/0000000000000001.segment`, (bytes) => bytes.fill(0, 4096));
  const { log } = await (await startNode(disk)).open(1);
  expect([log.lastIndex, log.isEndInDoubt]).toEqual([0, true]);
});

test('neither the doubt nor the entries after a gap return once the log has continued differently', async () => {
  const disk = flipped(starts[2]! + 50);
  // Log 2 stays closed, so the file stays.
  const { log } = await (await startNode(disk)).open(1);
  log.append(nextEntries(log, [{ seed: 'other' }]));
  await log.endDoubt();
  await idle();
  expect(disk.files()).toContain(FILE);
  const again = (await (await startNode(disk.flushedCopy())).open(1)).log;
  expect([again.lastIndex, again.lastChain, again.isEndInDoubt]).toEqual([3, log.lastChain, false]);
});

test('a log that cannot be opened does not keep the journal, and is in doubt if it returns', async () => {
  const disk = unwitnessed.copy();
  const invertManifest = (): void =>
    disk.damage(`${DATA_PATH}/logs/0000000001/manifest`, (bytes) => bytes.map((byte) => ~byte));
  invertManifest();
  const node = await startNode(disk);
  await node.passTime();
  expect(disk.files()).not.toContain(FILE);
  invertManifest();
  expect((await node.open(1)).log).toMatchObject({ lastIndex: 1, isEndInDoubt: true });
  expect((await node.open(2)).log).toMatchObject({ lastIndex: 3, isEndInDoubt: false });
});
