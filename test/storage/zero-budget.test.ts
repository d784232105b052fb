/** The rate of the zeros that all logs of a data directory write ahead of their frames. */
import { expect, test } from 'vitest';
import { zeroBudgets } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { nextEntries, openLog } from '../support/storage-fixture.ts';

const MIB = 2 ** 20;

test('a budget grants 2 MiB per second and a burst, and saves nothing while it is idle', () => {
  let nowMs = 3_600_000;
  const { segments, journal } = zeroBudgets({ monotonicMs: () => nowMs });
  let granted = 0;
  for (const endMs = nowMs + 10_000; nowMs < endMs; nowMs++) while (segments.take(MIB)) granted++;
  expect(granted).toBe(22);
  expect(journal.take(MIB)).toBe(true);
});

test('a log writes no zeros while the budget is spent, and resumes later', async () => {
  let [nowMs, fills] = [0, 0];
  const disk = new ModelDisk({
    onCall: ({ kind, path }) => void (kind === 'write' && path.endsWith('.segment') && fills++),
  });
  const zeros = zeroBudgets({ monotonicMs: () => nowMs });
  const { log } = await openLog(disk, { segmentBytes: 64 * MIB, zeros });
  const fillsOfAppends = async () => {
    fills = 0;
    for (let frame = 0; frame < 50; frame++) {
      log.append(nextEntries(log, [{ payloadBytes: 2_000 }]));
      await log.flush();
    }
    return fills;
  };
  zeros.segments.take(4 * MIB);
  expect(await fillsOfAppends()).toBe(0);
  nowMs += 2_000;
  expect(await fillsOfAppends()).toBeGreaterThan(0);
});
