/** A process that is killed while it saves a vote can leave two slots that are equal only in the page cache. */
import { expect, test } from 'vitest';
import { ModelDisk } from '../support/model-disk.ts';
import { openLog } from '../support/storage-fixture.ts';

const HARD_STATE = '/data/logs/0000000001/hard-state';
const VOTE = { term: 4, votedFor: 'n2' };

test.each([0, 1])(
  'the next start flushes the vote, so that it survives a power cut and damage to slot %i',
  async (slot) => {
    let writes = 0;
    const disk = new ModelDisk({
      onCall: ({ kind, path }) =>
        kind === 'writeDurable' && path === HARD_STATE && ++writes === 2 ? 'stop' : undefined,
    });
    const { log } = await openLog(disk);
    await Promise.race([log.saveHardState(VOTE), disk.stopped]);
    expect(disk.flushedCopy().peek(HARD_STATE)).not.toEqual(disk.peek(HARD_STATE));

    const restarted = disk.afterKill();
    expect((await openLog(restarted)).log.hardState).toEqual(VOTE);
    const damaged = restarted.flushedCopy();
    damaged.damage(HARD_STATE, (bytes) => bytes.fill(7, slot * 4096, slot * 4096 + 64));
    expect((await openLog(damaged)).log.hardState).toEqual(VOTE);
  },
);
