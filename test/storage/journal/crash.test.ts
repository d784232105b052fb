/**
 * Power cuts and kills at every disk call of three logs that share a tiny journal, and at every call of the replay that
 * follows. Disk calls take random times, so that blocks, write-backs, cuts and checkpoints overlap.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import { isStorageError, replayJournal } from '../../../storage/index.ts';
import { amount, firstSeed, STRIDE } from '../../support/amount.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { seededRandom } from '../../support/model-tree.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { DATA_PATH } from '../../support/storage-fixture.ts';
import type { Promises } from '../support/promises.ts';
import { appendTo, identityVersion, idle, JournalNode, journalFiles, startNode, startPair } from './fixture.ts';

const SEEDS = Array.from({ length: amount(1, 2) }, (_, n) => firstSeed() + n);
const STEPS = 50;
const LIMIT = { timeout: HANG_MS + 120_000 };

async function pause(microtasks: number): Promise<void> {
  for (let n = 0; n < microtasks; n++) await undefined;
}

function delayCalls(disk: ModelDisk, random: () => number): void {
  const enter = disk.enter.bind(disk);
  disk.enter = async (kind, path, begin) => {
    await enter(kind, path, begin);
    await pause(random() ** 4 * (kind === 'writeDurable' ? 200 : 10));
  };
}

async function work(node: JournalNode, groupId: number, random: () => number): Promise<void> {
  const below = (count: number): number => Math.floor(random() * count);
  let used = await node.create(groupId);
  let term = 1;
  for (let step = 0; step < STEPS; step++) {
    const { log } = used;
    const choice = below(40);
    if (choice < 4 && log.lastIndex > log.commitHint) {
      used.truncate(Math.max(log.commitHint + 1, log.lastIndex - below(3)));
      used.append([{ term: ++term }]);
      log.setCommitHint(log.lastIndex - below(3));
    } else if (choice === 4) void used.vote({ term: ++term, votedFor: 'n2' });
    else if (choice === 5) used.append([{ term, payloadBytes: 17_000 }]);
    else if (choice === 6 && log.lastIndex > log.commitHint) await used.trim((await used.snapshot()) + 1);
    else if (choice === 7) node.timers.fire();
    else if (choice === 8) await log.purgeJournal();
    else if (choice === 9 && log.flushed.index === log.lastIndex) {
      const index = log.lastIndex + 10;
      await used.install({ index, term, nextOffset: 0, appendTimeMs: 9_000, chain: { high: 5, low: 6 } });
    } else if (choice === 10) {
      await log.close();
      node.promises.delete(groupId);
      await node.directory.removeLog(groupId);
      used = await node.create(groupId);
      term += 1;
    } else used.append(Array.from({ length: 1 + below(2) }, () => ({ term, payloadBytes: below(1_500) })));
    await pause(below(200));
  }
}

/** Checks a start, and that a power cut cannot take back what it has found. Returns whether a log is in doubt. */
async function expectRecovery(disk: ModelDisk, promised: Map<number, Promises>, story: string): Promise<boolean> {
  const logs = await (await startNode(disk)).expectKept(promised, story);
  const second = disk.flushedCopy();
  const node = await startNode(second);
  const again = await node.expectKept(promised, `${story}, started again`);
  expect(
    again.map((log) => log.flushed),
    story,
  ).toEqual(logs.map((log) => log.flushed));
  await node.directory.close();
  expect([journalFiles(second), identityVersion(second)], story).toEqual([[], 1]);
  return logs.some((log) => log.isEndInDoubt);
}

test.each(SEEDS)('a power cut or kill at any disk call breaks no promise (seed %i)', LIMIT, async (seed) => {
  const random = seededRandom(seed);
  const node = new JournalNode();
  const moments: { call: number; disk: ModelDisk; promised: Map<number, Promises> }[] = [];
  const disk: ModelDisk = new ModelDisk({
    onBegun: ({ number: call }) => {
      if (call % STRIDE !== 0) return;
      const promised = new Map([...node.promises].map(([groupId, promises]) => [groupId, promises.copy()]));
      moments.push({ call, disk: disk.copy(), promised });
    },
  });
  delayCalls(disk, random);
  await node.start(disk, { fileBytes: 16 * 1024 });
  await Promise.all([1, 2, 3].map((groupId) => work(node, groupId, random)));
  await node.directory.close();
  expect(node.fatal).toEqual([]);
  expect(node.count('block')).toBeGreaterThan(15);
  expect(node.count('checkpoint')).toBeGreaterThan(2);
  for (let moment = moments.pop(); moment !== undefined; moment = moments.pop()) {
    const { call, promised } = moment;
    await expectRecovery(moment.disk.afterCrash(call + seed), promised, `after a power cut at call ${call}`);
    expect(await expectRecovery(moment.disk, promised, `after a kill at call ${call}`), `doubt at ${call}`).toBe(false);
  }
});

const REPLAYS: Record<string, (disk: ModelDisk) => Promise<void>> = {
  'a start': async (disk) => {
    const node = await startNode(disk);
    await node.open(1);
    await node.directory.close();
  },
  'an offline replay': (disk) => replayJournal(disk, DATA_PATH),
};

test.each(Object.keys(REPLAYS))('a power cut at any disk call of %s keeps entries and doubts', LIMIT, async (name) => {
  const first = new ModelDisk();
  const { node, a, b } = await startPair(first);
  for (let n = 0; n < 3; n++) await appendTo([a, b], 3_000);
  first.damage(journalFiles(first)[0]!, (bytes) => bytes.fill(1, 30_000, 30_001));
  const moments: ModelDisk[] = [];
  const disk: ModelDisk = first.afterKill({ onBegun: () => moments.push(disk.copy()) });
  await REPLAYS[name]!(disk);
  expect(journalFiles(disk)).toEqual([]);
  for (const [call, moment] of moments.entries()) {
    for (let seed = 0; seed < amount(1, 8); seed++) {
      const logs = await (await startNode(moment.afterCrash(call * 8 + seed))).expectKept(node.promises, `at ${call}`);
      expect(logs.map((log) => log.isEndInDoubt)).toEqual([true, true]);
    }
  }
});

test.each(['ENOSPC', 'EIO'] as const)('%s from any write on breaks no promise', LIMIT, async (code) => {
  for (let failing = 1, writes = failing; writes >= failing; failing++) {
    let isFailing = false;
    writes = 0;
    const disk = new ModelDisk({
      onCall: ({ kind }) => {
        const isWrite = ['write', 'writeDurable', 'setBytes', 'flush', 'rename', 'syncDirectory', 'remove'].includes(
          kind,
        );
        return isFailing && isWrite && ++writes >= failing ? code : undefined;
      },
    });
    const { node, a, b } = await startPair(disk, { fileBytes: 8 * 1024 });
    isFailing = true;
    for (let n = 0; n < 8; n++) {
      await appendTo([a, b], 1_200).catch((error: unknown) => expect(isStorageError(error)).toBe(true));
      await idle();
    }
    isFailing = false;
    const story = `from write ${failing} on`;
    await expectRecovery(disk.afterCrash(failing), node.promises, story);
    await expectRecovery(disk.copy(), node.promises, story);
    expect(node.fatal.length > 0, story).toBe(code === 'EIO' && writes >= failing);
    if (code === 'EIO') continue;
    for (let n = 0; n < 3; n++) await node.passTime();
    const blocks = node.count('block');
    for (let n = 0; n < 2; n++) await appendTo([a, b]);
    expect(node.count('block'), story).toBeGreaterThan(blocks);
    expect(await expectRecovery(disk.flushedCopy(), node.promises, story)).toBe(false);
  }
});
