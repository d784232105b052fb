/** An accepted loss starts a timeline before its log opens. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Topics } from '../../src/broker/topics/topics.ts';
import { followsLoss, LogError, seenIn } from '../../src/protocol/index.ts';
import { acceptEnd } from '../../storage/index.ts';
import { withoutCatalogReports } from './support/catalog-reports.ts';
import { failure, leaderOf, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { append } from './support/records.ts';
import { batchOf, type SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

async function changeEnd(cluster: SimCluster, change: (bytes: Buffer) => Buffer, id = 'n1'): Promise<void> {
  const path = (await segmentsOf(cluster, id, '/data/logs/0000000001')).at(-1)!;
  await putFile(cluster, id, path, change(Buffer.from(await fileBytes(cluster, id, path))));
}

/** A stopped node loses its replica of `t` from this text on, and the loss is accepted. */
async function lose(cluster: SimCluster, id: string, text: string): Promise<void> {
  await changeEnd(cluster, (bytes) => bytes.fill(0, bytes.indexOf(text)), id);
  expect(await acceptEnd(cluster.node(id).disk, '/data', 1)).toBe(true);
}

/** Starts three nodes. The only replica of `t` is on n1, and has two records. */
async function withRecords(options = {}): Promise<SimCluster> {
  const cluster = await started(THREE, options);
  await cluster.createTopic('t', { replicas: 1 });
  for (const value of ['early', 'paid']) await append(cluster, 'n1', value);
  return cluster;
}

/** Makes n2 the only voter of `t`. The catalog does not learn that until the result is disposed. */
async function unfinishedMove(cluster: SimCluster): Promise<Disposable> {
  const { change } = Topics.prototype;
  let isMoved = false;
  const spy = vi.spyOn(Topics.prototype, 'change').mockImplementation(function (this: Topics, command, ...rest) {
    isMoved ||= command.kind === 'moved';
    return command.kind === 'moved' ? Promise.reject(new LogError('NO_LEADER')) : change.call(this, command, ...rest);
  });
  await cluster.wait(cluster.broker('n1').run('moveReplica', { topic: 't', partition: 0, from: 'n1', to: 'n2' }));
  await cluster.until(() => isMoved, 'the change of voters');
  return spy;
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
async function forksOf(cluster: SimCluster, id = 'n1'): Promise<readonly number[]> {
  const { timelines = [] } = await cluster.wait(cluster.broker(id).run('describeTopic', { topic: 't' }));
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

test('a second loss below the first moves the earlier timeline back', async () => {
  const cluster = await withRecords();
  await append(cluster, 'n1', 'shipped');
  for (const [at, text] of ['shipped', 'paid'].entries()) {
    await cluster.stop('n1');
    await changeEnd(cluster, (bytes) => bytes.fill(0, bytes.indexOf(text)));
    expect(await acceptEnd(cluster.node('n1').disk, '/data', 1)).toBe(true);
    await start(cluster, 'n1');
    await append(cluster, 'n1', `new${at}`);
  }
  expect(await forksOf(cluster)).toEqual([1, 1]);
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:new1']);
});

test('the target of an unfinished move starts a timeline', async () => {
  const cluster = await withRecords();
  using _ = await unfinishedMove(cluster);
  await append(cluster, 'n2', 'shipped');
  await cluster.stop('n2');
  await lose(cluster, 'n2', 'shipped');
  await start(cluster, 'n2');
  expect(await forksOf(cluster)).toEqual([2]);
});

test('a replica that has lost the move of its partition starts no timeline', async () => {
  const cluster = await withRecords();
  {
    using _ = await unfinishedMove(cluster);
    await cluster.stop('n1');
  }
  await cluster.time.advance(5_000);
  await lose(cluster, 'n1', 'paid');
  await start(cluster, 'n1');
  expect([await leaderOf(cluster, 't'), await forksOf(cluster)]).toEqual(['n2', []]);
});

test('calls that wait for the log to open use the ids of the new timeline', async () => {
  const cluster = await withRecords();
  const place = { topic: 't', queue: 'q' };
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...place, deadLetters: false }));
  const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  for (const node of THREE) await cluster.stop(node);
  await lose(cluster, 'n1', 'paid');
  await start(cluster, 'n1');
  const result = failure(cluster.broker('n1').run('jobResult', { ...place, job: `${id}-0-1` }));
  const request = { topic: { name: 't' }, partition: 0, producer: undefined, redirect: false, job: {} };
  const enqueued = cluster.broker('n1').append({ ...request, batch: batchOf(['new']) });
  await start(cluster, 'n2');
  const { timelines } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  expect((await cluster.wait(enqueued)).jobId).toBe(`${timelines!.at(-1)!.number}-0-1`);
  expect((await cluster.wait(result)).code).toBe('INVALID');
});

test('a worker before 0.4.0 gets the answers to its own ids, which lookups refuse', async () => {
  const cluster = await damaged(['n1']);
  await acceptEnd(cluster.node('n1').disk, '/data', 1);
  await start(cluster, 'n1');
  const broker = cluster.broker('n1');
  const place = { topic: 't', queue: 'q' };
  await cluster.wait(broker.run('createQueue', { ...place, deadLetters: false }));
  await cluster.wait(broker.run('createTopic', { name: 't.steps', streams: true }));
  await append(cluster, 'n1', 'new');
  const job = `${(await cluster.wait(broker.run('describeTopic', { topic: 't' }))).id}-0-1`;
  await cluster.wait(broker.run('answerJob', { ...place, job, name: 'approval', value: true }));
  const { streams } = await cluster.wait(broker.run('listStreams', { topic: 't.steps' }));
  expect(streams).toMatchObject([{ stream: `q/${job}/approval` }]);
  expect((await cluster.wait(failure(broker.run('jobResult', { ...place, job })))).code).toBe('INVALID');
});

test('a node that has missed the timeline names it in the reads that it forwards', async () => {
  withoutCatalogReports();
  const cluster = await withRecords();
  // Another node leads the catalog from here on.
  await cluster.stop('n1');
  await lose(cluster, 'n1', 'paid');
  await cluster.time.advance(4_000);
  const leader = cluster.broker('n2').cluster().catalogLeader!;
  const lagging = leader === 'n2' ? 'n3' : 'n2';
  await cluster.start('n1');
  cluster.disconnect(leader, lagging);
  await cluster.time.advance(4_000);
  await append(cluster, 'n1', 'new');
  const request = { topic: { name: 't' }, partition: 0, bytesMax: 1, waitMs: 0, level: 'linearizable' } as const;
  const readOn = (id: string) => cluster.wait(cluster.broker(id).read({ ...request, start: { kind: 'latest' } }));
  expect(await readOn(lagging)).toMatchObject({ tail: 2, lineage: (await readOn('n1')).lineage });
  expect([await forksOf(cluster), await forksOf(cluster, lagging)]).toEqual([[1], []]);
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
