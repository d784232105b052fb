/** Damage to the last flush of a log looks like a torn write, although its entries may have been acknowledged. */
import { expect, test } from 'vitest';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, openLog } from '../support/storage-fixture.ts';

const ACTIVE = '/data/logs/0000000001/0000000000000001.segment';
const FIRST_FRAME = 4096;
const FRAME_BYTES = 96 + 196;

async function endOn(disk: ModelDisk): Promise<object> {
  const { lastIndex, isEndInDoubt } = (await openLog(disk)).log;
  return { lastIndex, isEndInDoubt };
}

test('a misdirected write over the last frame puts the end of the log in doubt', async () => {
  const written = new ModelDisk();
  const { log } = await openLog(written);
  for (let frame = 0; frame < 2; frame += 1) {
    log.append(nextEntries(log, [{ payloadBytes: 100 }]));
    await log.flush();
  }
  expect(await endOn(written.flushedCopy())).toEqual({ lastIndex: 2, isEndInDoubt: false });

  const disk = written.flushedCopy();
  disk.damage(ACTIVE, (bytes) => bytes.copyWithin(FIRST_FRAME + FRAME_BYTES, 0, FRAME_BYTES));
  expect(await endOn(disk)).toEqual({ lastIndex: 1, isEndInDoubt: true });
});
