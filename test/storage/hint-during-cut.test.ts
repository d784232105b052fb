/**
 * A follower truncates its log, appends the leader's entries and learns that they are committed, all before the files
 * are truncated. Until then the files hold other entries at those indexes, which a stored commit hint must not cover.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import type { Log } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, openLog, readAll } from '../support/storage-fixture.ts';
import { holdCalls } from './support/hold-calls.ts';

/** Replaces the entries from `index` on by two committed ones of term 3. */
function replaceFrom(log: Log, index: number): void {
  log.truncateSuffix(index);
  log.append(nextEntries(log, [{ term: 3 }, {}]));
  log.setCommitHint(log.lastIndex);
}

const ACTIONS = {
  'a trim that overtakes the cut': async (log: Log) => {
    replaceFrom(log, 3);
    await log.trimPrefix(2);
  },
  'an earlier cut': async (log: Log, disk: ModelDisk) => {
    const reading = holdCalls(disk, 'read', '.segment');
    log.truncateSuffix(6);
    await disk.until(() => reading.waiting > 0);
    replaceFrom(log, 3);
    reading.release();
  },
};

test.each(Object.entries(ACTIONS))('%s stores no commit hint for entries that are truncated', async (_, act) => {
  const crashed: ModelDisk[] = [];
  let isWatching = false;
  const disk: ModelDisk = new ModelDisk({ onBegun: () => void (isWatching && crashed.push(disk.afterCrash(1))) });
  const { log } = await openLog(disk);
  log.append(nextEntries(log, [{ term: 1 }]));
  const point = { ...(await log.roll()), nextOffset: log.nextOffset, chain: log.lastChain };
  await log.saveSnapshot({ ...point, appendTimeMs: log.lastAppendTimeMs, state: new Uint8Array(10) });
  log.append(nextEntries(log, [{}, { term: 2 }, {}, {}, {}]));
  await log.flush();

  isWatching = true;
  await act(log, disk);
  await log.flush();

  expect(crashed.length).toBeGreaterThan(10);
  for (const each of crashed) {
    const recovered = (await openLog(each)).log;
    const committed = (await readAll(recovered)).filter(({ header }) => header.index <= recovered.commitHint);
    expect(committed.map(({ header }) => header.term)).not.toContain(2);
  }
});
