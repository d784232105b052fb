/** An accepted loss starts a timeline before its log opens. */
import { afterEach, expect, test } from 'vitest';
import { followsLoss, seenIn } from '../../src/protocol/index.ts';
import { acceptEnd } from '../../storage/index.ts';
import { started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { append } from './support/records.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

async function changeEnd(cluster: SimCluster, change: (bytes: Buffer) => Buffer): Promise<void> {
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000001')).at(-1)!;
  await putFile(cluster, 'n1', path, change(Buffer.from(await fileBytes(cluster, 'n1', path))));
}

/** Stops all nodes. The only replica of `t`, on n1, then loses offset 1. */
async function damaged(ids: readonly string[], options = {}): Promise<SimCluster> {
  const cluster = await started(ids, options);
  await cluster.createTopic('t', { replicas: 1 });
  for (const value of ['early', 'paid']) await append(cluster, 'n1', value);
  for (const id of ids) await cluster.stop(id);
  await changeEnd(cluster, (bytes) => bytes.fill(0, bytes.indexOf('paid')));
  return cluster;
}

async function start(cluster: SimCluster, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) await cluster.start(id);
  await cluster.time.advance(4_000);
}

/** The offsets at which losses have started timelines. */
async function forksOf(cluster: SimCluster): Promise<readonly number[]> {
  const { timelines = [] } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  return timelines.filter(followsLoss).map(({ firstOffsets }) => firstOffsets[0]!);
}

test('a torn write after the acceptance does not prevent the timeline, and a restart adds no other', async () => {
  const cluster = await damaged(['n1']);
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await changeEnd(cluster, (bytes) => Buffer.concat([bytes, Buffer.from('torn')]));
  await start(cluster, 'n1');
  await append(cluster, 'n1', 'new');
  await cluster.stop('n1');
  await start(cluster, 'n1');
  expect(await forksOf(cluster)).toEqual([1]);
});

test('the log stays closed until the catalog has a leader, also across a restart', async () => {
  const cluster = await damaged(THREE);
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await start(cluster, 'n1');
  await expect(append(cluster, 'n1', 'too early')).rejects.toMatchObject({ retriable: true });
  expect(cluster.node('n1').lines.map(({ message }) => message)).toContain('an accepted loss waits for the catalog');
  await cluster.stop('n1');
  await start(cluster, ...THREE);
  await append(cluster, 'n1', 'new');
  expect(await forksOf(cluster)).toEqual([1]);
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:new']);
});

test('below level 13, the log opens without a timeline, and the level stays', async () => {
  const cluster = await damaged(['n1'], { initialLevel: 12 });
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await start(cluster, 'n1');
  await append(cluster, 'n1', 'new');
  expect(await forksOf(cluster)).toEqual([]);
});

test('a cursor notices the fork after exactly the records before it are trimmed', async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('t', { replicas: 1 });
  for (const value of ['early', 'paid']) await append(cluster, 'n1', value);
  const from = { kind: 'offset', offset: 2 } as const;
  const request = { topic: { name: 't' }, partition: 0, start: from, bytesMax: 1, waitMs: 0, level: 'any' } as const;
  const seen = seenIn(await cluster.wait(cluster.broker('n1').read(request)));
  await cluster.stop('n1');
  await changeEnd(cluster, (bytes) => bytes.fill(0, bytes.indexOf('paid')));
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await start(cluster, 'n1');
  await append(cluster, 'n1', 'new');
  await cluster.wait(cluster.broker('n1').run('takeSnapshot', { topic: 't', partition: 0 }));
  await append(cluster, 'n1', 'next');
  await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', before: 2 }));
  await cluster.time.advance(3_000);
  await cluster.stop('n1');
  await start(cluster, 'n1');
  const reading = cluster.wait(cluster.broker('n1').read({ ...request, seen }));
  await expect(reading).rejects.toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: 1 } });
});
