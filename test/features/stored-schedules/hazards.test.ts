/** A stored schedule skips no run in silence. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { ScheduleAuthors } from '../../../src/api/schedule-authors.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { warningsOf } from '../../broker/support/warnings.ts';

afterEach(crashAll);
afterEach(() => void vi.restoreAllMocks());

const DAY_MS = 86_400_000;
const schedule = 'digest';

function store(cluster: SimCluster, times: { everyMs: number; missed?: string }): Promise<unknown> {
  return cluster.wait(
    cluster.broker('n1').run('storeSchedule', { schedule, topic: 'mails', record: { value: 'a' }, ...times }),
  );
}

async function withTopic(): Promise<SimCluster> {
  const cluster = await started(['n1']);
  await cluster.createTopic('mails');
  return cluster;
}

test('it warns once a clock that was ahead has been corrected', async () => {
  const cluster = await withTopic();
  await store(cluster, { everyMs: 1_000 });
  await cluster.time.advance(5_000);
  cluster.node('n1').life.skewMs = DAY_MS;
  await cluster.time.advance(5_000);
  expect(warningsOf(cluster, 'stored schedule')).toEqual([]);
  cluster.node('n1').life.skewMs = 0;
  await cluster.time.advance(5_000);
  expect(warningsOf(cluster, 'skips its runs')).toMatchObject([{ schedule }]);
});

test.each(['all', 'one'])("with missed: '%s', a ninth change drops no wanted run in silence", async (missed) => {
  const cluster = await withTopic();
  vi.spyOn(ScheduleAuthors.prototype, 'append').mockRejectedValue(
    new LogError('STORAGE_FULL', '', { outcome: 'none' }),
  );
  for (let change = 0; change <= 8; change += 1) {
    await store(cluster, { everyMs: 1_000 + change, missed });
    await cluster.time.advance(2_000);
  }
  const ninth = await store(cluster, { everyMs: 2_000, missed }).then(
    () => 'stored',
    ({ code }) => code,
  );
  expect(ninth).toBe(missed === 'all' ? 'INVALID' : 'stored');
  expect(warningsOf(cluster, 'a pause has dropped')).toEqual([]);
  await cluster.wait(cluster.broker('n1').run('pauseSchedule', { schedule }));
  expect(warningsOf(cluster, 'a pause has dropped')).toEqual(missed === 'all' ? [{ schedule }] : []);
});
