/** A log keeps few snapshots, and rebuilds the one that a trim needs. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Log } from '../../storage/index.ts';
import { killAll } from './support/endings.ts';
import { damageFile, segmentsOf } from './support/files.ts';
import { Growing } from './support/growth.ts';

afterEach(killAll);

const LOG = '/data/logs/0000000001';
const OPTIONS = { segmentBytes: 65_536, cacheBytesMax: 1 };

/** Fills about one segment with each ten records. */
async function append(cluster: Growing, records: number): Promise<void> {
  for (let left = records; left > 0; left -= 1) await cluster.append(0, 6_000);
  await cluster.time.advance(500);
}

async function trim(cluster: Growing, before: number): Promise<void> {
  await cluster.run('trim', { topic: 't', partition: 0, before });
  cluster.acked.splice(
    0,
    cluster.acked.findIndex(({ offset }) => offset >= before),
  );
  await cluster.time.advance(3_000);
}

async function snapshotsOn(cluster: Growing, id: string): Promise<number> {
  return (await cluster.node(id).disk.list(LOG)).filter(({ name }) => name.startsWith('snapshot-')).length;
}

test('a start removes the snapshots that an earlier release has kept', async () => {
  const keeping = vi.spyOn(Log.prototype, 'dropSnapshots').mockResolvedValue();
  onTestFinished(() => keeping.mockRestore());
  const cluster = await Growing.of(3, { replicas: 3 }, () => OPTIONS);
  await append(cluster, 75);
  await trim(cluster, 25);
  await cluster.stop('n3');
  expect(await snapshotsOn(cluster, 'n3')).toBeGreaterThan(4);
  keeping.mockRestore();
  await cluster.start('n3', OPTIONS);
  await cluster.ready();
  expect([await snapshotsOn(cluster, 'n3'), await cluster.missing('n3')]).toEqual([2, []]);
});

test('a follower that is behind the log start gets the rebuilt snapshot', async () => {
  const cluster = await Growing.of(3, { replicas: 3 }, () => OPTIONS);
  await cluster.stop('n3');
  await append(cluster, 75);
  await trim(cluster, 35);
  expect(await snapshotsOn(cluster, 'n1')).toBe(2);
  await cluster.start('n3', OPTIONS);
  await cluster.ready();
  expect(await cluster.missing('n3')).toEqual([]);
});

test.each([1, 3])('damage in trimmed records stops none of %i replicas, and a later trim removes it', async (nodes) => {
  const cluster = await Growing.of(nodes, { replicas: nodes }, () => OPTIONS);
  await append(cluster, 45);
  const [damaged] = await segmentsOf(cluster, 'n1', LOG);
  await damageFile(cluster, 'n1', damaged!, 15_000);
  await trim(cluster, 25);
  await append(cluster, 30);
  expect(await cluster.missing()).toEqual([]);
  await trim(cluster, 55);
  expect(await segmentsOf(cluster, 'n1', LOG)).not.toContain(damaged);
  expect([await snapshotsOn(cluster, 'n1'), await cluster.missing()]).toEqual([2, []]);
});
