/** A repair makes the end of an entry known again, even if nobody reads that entry before a truncation. */
import { expect, test } from 'vitest';
import { ModelDisk } from '../support/model-disk.ts';
import { describeEntries, nextEntries, openLog, readAll } from '../support/storage-fixture.ts';

const ACTIVE = '/data/logs/0000000001/0000000000000001.segment';
const FIRST_FRAME = 4096;
const FRAME_BYTES = 96 + 196;

test('a log can be truncated between two repaired entries', async () => {
  const written = new ModelDisk();
  const first = await openLog(written);
  for (let frame = 0; frame < 5; frame += 1) {
    first.log.append(nextEntries(first.log, [{ payloadBytes: 100 }]));
    await first.log.flush();
  }
  const entries = await readAll(first.log);
  const disk = written.flushedCopy();
  disk.damage(ACTIVE, (bytes) => bytes.fill(0xee, FIRST_FRAME + FRAME_BYTES, FIRST_FRAME + 3 * FRAME_BYTES));
  const { log, fatal } = await openLog(disk);
  expect(log.damage).toMatchObject([{ firstIndex: 2, lastIndex: 3 }]);

  for (const entry of entries.slice(1, 3)) await log.repair(entry);
  log.truncateSuffix(3);
  await log.flush();
  expect(fatal).toEqual([]);
  expect(describeEntries(await readAll(log))).toEqual(describeEntries(entries.slice(0, 2)));
});
