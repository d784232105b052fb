import { expect, test } from 'vitest';
import type { LogEntry } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, openLog } from '../support/storage-fixture.ts';

const SEGMENT_BYTES = 16 * 1024;

// Otherwise the Raft core would get a wrong term for committed entries.
test('a rewritten segment has the right terms of intact entries that damage had hidden', async () => {
  const disk = new ModelDisk();
  const path = '/data/logs/0000000001/0000000000000001.segment';
  const { log, directory } = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
  for (const term of [1, 1, 1, 2, 2, 2]) {
    log.append(nextEntries(log, [{ payloadBytes: 300, records: 2, term }]));
    await log.flush();
  }
  log.setCommitHint(6);
  const runs = log.termRuns();
  await directory.close();
  const [from, end] = [4096 + 492, 4096 + 5 * 492];
  const sound = disk.peek(path).slice(from, end);
  const put = (bytes: Uint8Array) =>
    disk.damage(path, (all) => {
      all.set(bytes, from);
      return all;
    });
  put(new Uint8Array(end - from).fill(0xee));
  const again = await openLog(disk, { segmentBytes: SEGMENT_BYTES });
  expect(again.log.damage).toMatchObject([{ firstIndex: 2, lastIndex: 5 }]);
  expect(again.log.termAt(3)).toBe(2);
  put(sound);
  const plan = {
    keep: ({ payload }: LogEntry) => payload,
    throttle: async () => undefined,
    supply: async () => undefined,
  };
  expect(await again.log.rewrite(2, 2, plan)).toBeDefined();
  expect(again.log.damage).toEqual([]);
  expect(again.log.termRuns()).toEqual(runs);
  await again.directory.close();
});
