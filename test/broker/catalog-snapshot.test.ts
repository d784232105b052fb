/** The catalog keeps changing while its snapshot is written. A node that restarts from the snapshot must not differ. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Log } from '../../storage/index.ts';
import { killAll } from './support/endings.ts';
import { segmentsOf } from './support/files.ts';
import { Growing } from './support/growth.ts';

afterEach(killAll);
afterEach(() => vi.restoreAllMocks());

const OPTIONS = { segmentBytes: 65_536 };
const CATALOG_LOG = '/data/logs/0000000000';
/** Commands that name this topic fill a segment quickly. */
const LONG_NAME = 'x'.repeat(100);

test('topics that are created during and after a slow snapshot keep their records after a restart', async () => {
  const cluster = await Growing.of(1, { replicas: 1 }, () => OPTIONS);
  await cluster.run('deleteTopic', { topic: 't' });
  await cluster.createTopic(LONG_NAME, { replicas: 1 });
  const snapshotAt = Log.prototype.snapshotAt;
  let isDiskSlow = true;
  const slow = vi.spyOn(Log.prototype, 'snapshotAt').mockImplementation(async function (this: Log, index) {
    while (isDiskSlow) await new Promise<void>((resolve) => cluster.time.add(50, undefined, resolve));
    return snapshotAt.call(this, index);
  });
  while (slow.mock.calls.length === 0) await cluster.run('setRetention', { topic: LONG_NAME });
  expect(await segmentsOf(cluster, 'n1', CATALOG_LOG)).toHaveLength(2);
  await cluster.createTopic('during', { replicas: 1 });
  isDiskSlow = false;
  await cluster.time.advance(500);
  await cluster.createTopic('t', { replicas: 1 });
  await cluster.append();
  await cluster.stop('n1');
  await cluster.start('n1', OPTIONS);
  await cluster.ready();
  expect(await cluster.missing()).toEqual([]);
});
