/** A node loses the end of a log, and its witness proves that. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { ReadLevels } from '../../src/node/index.ts';
import { Rejoining } from '../../src/partition/repair/rejoining.ts';
import { acceptEnd, isBad, StorageError, verifyFiles } from '../../storage/index.ts';
import { later } from '../features/later/support/later.ts';
import { A, take } from '../features/queues/workers.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { started, THREE, valuesOn } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { append } from './support/records.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

/** Stops a node with the topics `t` and `salaries`, and zeroes one of its logs from this text on. */
async function damaged(log: number, from: string): Promise<SimCluster> {
  const cluster = await started(['n1'], { anonymous: 'yes' });
  for (const name of ['t', 'salaries']) await cluster.createTopic(name, { replicas: 1 });
  for (const value of ['early', 'paid', 'shipped']) await append(cluster, 'n1', value);
  await append(cluster, 'n1', 'secret', 'salaries');
  await cluster.stop('n1');
  await zero(cluster, 'n1', log, from);
  return cluster;
}

async function zero(cluster: SimCluster, id: string, log: number, from: string): Promise<void> {
  const path = (await segmentsOf(cluster, id, `/data/logs/000000000${log}`)).at(-1)!;
  const bytes = await fileBytes(cluster, id, path);
  await putFile(cluster, id, path, bytes.fill(0, Buffer.from(bytes).indexOf(from)));
}

async function start(cluster: SimCluster): Promise<void> {
  await cluster.start('n1');
  await cluster.time.advance(1_500);
}

async function findings(cluster: SimCluster): Promise<string[]> {
  const found: string[] = [];
  for await (const file of verifyFiles(cluster.node('n1').disk, '/data'))
    if (isBad(file.state)) found.push(...file.findings.map(({ what }) => what));
  return found;
}

async function accept(cluster: SimCluster, fields = {}, api = cluster.broker('n1')): Promise<object> {
  const { node, logs } = await cluster.wait(api.run('listLogEnds', {}));
  const { log, lostEntries } = logs[0]!;
  return await cluster.wait(api.run('acceptLogEnd', { node, log, lostEntries, ...fields }));
}

test('every report has the number of entries, also after a restart, until the loss is accepted', async () => {
  const cluster = await damaged(1, 'paid');
  const what = 'the log has lost at least 2 flushed entries at its end (3..4)';
  expect(await findings(cluster)).toEqual([what]);
  await start(cluster);
  expect(cluster.node('n1').lines.find(({ message }) => message.includes('has lost'))?.fields).toMatchObject({
    entries: 2,
  });
  await cluster.stop('n1');
  expect(await findings(cluster)).toEqual([what]);
  await start(cluster);
  expect(cluster.damageOn('n1')).toContain(`stopped groups: 1 (${what}`);
  await expect(append(cluster, 'n1', 'new')).rejects.toMatchObject({ code: 'STORAGE_CORRUPT' });
  await append(cluster, 'n1', 'unaffected', 'salaries');
  const { logs } = await cluster.wait(cluster.broker('n1').run('listLogEnds', {}));
  expect(logs).toMatchObject([{ log: 1, topic: 't', partition: 0, state: 'stopped', lostEntries: 2, nextOffset: 1 }]);
  await accept(cluster);
  await append(cluster, 'n1', 'new');
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:new']);
  expect(cluster.node('n1').metrics.get('logdrive_partitions_stopped')).toBe(0);
  expect(await findings(cluster)).toEqual([]);
});

test('only the listed loss is accepted, and only once', async () => {
  const cluster = await damaged(1, 'paid');
  await start(cluster);
  await expect(accept(cluster, { lostEntries: 1 })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await expect(accept(cluster, { node: 'n2' })).rejects.toMatchObject({ code: 'INVALID' });
  await expect(accept(cluster, { log: 2 })).rejects.toMatchObject({ code: 'INVALID' });
  const twice = [1, 2].map(() => cluster.broker('n1').run('acceptLogEnd', { node: 'n1', log: 1, lostEntries: 2 }));
  expect(await cluster.wait(Promise.allSettled(twice))).toMatchObject([
    { status: 'fulfilled' },
    { status: 'rejected' },
  ]);
});

test('deleting a stopped topic ends the report', async () => {
  const cluster = await damaged(1, 'paid');
  await start(cluster);
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 't' }));
  expect(cluster.damageOn('n1')).toBe('no damage known');
});

test('only the owner of the data directory accepts the end of the catalog', async () => {
  const cluster = await damaged(0, 'salaries');
  await start(cluster);
  const credential = { token: undefined, isForwarded: false, address: '127.0.0.1', protocol: 'http' } as const;
  await expect(accept(cluster, {}, await cluster.broker('n1').login(credential))).rejects.toThrow('--data-dir');
  await expect(append(cluster, 'n1', 'new')).rejects.toThrow('The catalog is stopped');
  await accept(cluster);
  await cluster.createTopic('news', { replicas: 1 });
  await append(cluster, 'n1', 'first', 'news');
  expect(await valuesOn(cluster, 'n1', 'news')).toEqual(['0:first']);
  const [kept] = await segmentsOf(cluster, 'n1', '/data/logs/0000000002.forgotten-1');
  expect(Buffer.from(await fileBytes(cluster, 'n1', kept!)).includes('secret')).toBe(true);
});

test('no topic is created while the log of a forgotten one cannot be set aside', async () => {
  const cluster = await damaged(0, 'salaries');
  const { disk } = cluster.node('n1');
  const rename = disk.rename.bind(disk);
  vi.spyOn(disk, 'rename').mockImplementation((from, to) =>
    to.includes('forgotten') ? Promise.reject(new StorageError('IO', 'failed')) : rename(from, to),
  );
  await start(cluster);
  await accept(cluster);
  await expect(cluster.createTopic('news', { replicas: 1 })).rejects.toThrow('cannot be set aside');
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 't' }));
  await cluster.time.advance(1_000);
  expect(await disk.stat('/data/logs/0000000002')).toBeDefined();
});

test.each([2, 3])('two of %i nodes set a forgotten log aside before their catalog is current', async (replicas) => {
  const ids = THREE.slice(0, replicas);
  const cluster = await started(ids);
  await cluster.createTopic('salaries', { replicas });
  await append(cluster, 'n1', 'secret', 'salaries');
  await cluster.time.advance(1_000);
  for (const id of ids) await cluster.stop(id);
  const unanswered = vi.spyOn(ReadLevels.prototype, 'requestReadIndex').mockReturnValue(new Promise(() => undefined));
  onTestFinished(() => unanswered.mockRestore());
  const left = ['n1', 'n2'];
  for (const id of left) {
    await zero(cluster, id, 0, 'salaries');
    await cluster.start(id);
  }
  await cluster.time.advance(4_000);
  for (const id of left) await accept(cluster, {}, cluster.broker(id));
  await cluster.time.advance(3_000);
  for (const id of left) expect(await cluster.node(id).disk.stat('/data/logs/0000000001.forgotten-1')).toBeDefined();
});

test('a catalog without any entry is not accepted', async () => {
  const cluster = await damaged(0, 'birth');
  await start(cluster);
  await expect(accept(cluster)).rejects.toThrow('restore a backup');
  await cluster.stop('n1');
  await acceptEnd(cluster.node('n1').disk, '/data', 0);
  await start(cluster);
  expect(cluster.damageOn('n1')).toContain('restore a backup');
});

test.each([
  [0, 'salaries'],
  [1, 'paid'],
])('the loss of log %i can be accepted offline before any start', async (log, from) => {
  const cluster = await damaged(log, from);
  const { disk } = cluster.node('n1');
  for (const id of [0, 1, 2]) expect(await acceptEnd(disk, '/data', id)).toBe(id === log);
  expect((await disk.list(`/data/logs/000000000${log}`)).some(({ name }) => name.startsWith('accepted-'))).toBe(true);
  await start(cluster);
  await append(cluster, 'n1', 'new');
  expect(cluster.damageOn('n1')).toBe('no damage known');
});

test('a loss after which 0.5.0 has continued stops nothing, even after a torn write', async () => {
  const cluster = await damaged(1, 'paid');
  await start(cluster);
  await cluster.stop('n1');
  // That release removes only this file when it ends a doubt.
  await cluster.node('n1').disk.remove('/data/logs/0000000001/doubt');
  expect(await findings(cluster)).toEqual([]);
  await start(cluster);
  await append(cluster, 'n1', 'new');
  await cluster.stop('n1');
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000001')).at(-1)!;
  await putFile(cluster, 'n1', path, Buffer.concat([await fileBytes(cluster, 'n1', path), Buffer.from('torn')]));
  await start(cluster);
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:new']);
});

test('new delayed records are not taken for duplicates of lost ones', async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('t', { replicas: 1 });
  const deliver = async (value: string): Promise<void> => {
    await cluster.wait(later(cluster, [value], { delayMs: 100 }, { topic: 't' }));
    await cluster.time.advance(2_000);
  };
  for (const value of ['early', 'paid']) await deliver(value);
  for (const [lost, next] of [
    ['paid', 'packed'],
    ['packed', 'shipped'],
  ] as const) {
    await cluster.stop('n1');
    // This partition of `.later` sends to log 1.
    await zero(cluster, 'n1', 3, lost);
    await start(cluster);
    await accept(cluster);
    await deliver(next);
  }
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:paid', '2:packed', '3:shipped']);
});

/** Loses the first job of `mails` on the returning nodes, after it has become a dead letter. */
async function withLostLetter(ids: readonly string[], returning = ids): Promise<SimCluster> {
  const cluster = await started(ids, { segmentBytes: 65_536 });
  for (const name of ['mails', 'dead']) await cluster.createTopic(name, { replicas: ids.length });
  await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'send', deadLetters: 'dead' }));
  await finish(cluster, 'paid', 'reject');
  for (const id of ids) await cluster.stop(id);
  for (const id of returning) {
    await zero(cluster, id, 1, 'paid');
    await cluster.start(id);
  }
  await cluster.time.advance(4_000);
  return cluster;
}

async function finish(cluster: SimCluster, value: string, how: 'ack' | 'reject'): Promise<void> {
  await append(cluster, 'n1', value, 'mails');
  const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
  await cluster.wait(take(cluster, A, { settle: taken.map((job) => ({ ...job, how })), max: 0 }));
  await cluster.time.advance(2_000);
}

test('new dead letters are not taken for duplicates of lost ones', async () => {
  const cluster = await withLostLetter(['n1']);
  await accept(cluster);
  await finish(cluster, 'shipped', 'reject');
  expect(await valuesOn(cluster, 'n1', 'dead')).toEqual(['0:paid', '1:shipped']);
});

test.each([1, 2])('a group of %i delivers new dead letters after more segments and a restart', async (voters) => {
  const ids = THREE.slice(0, voters);
  // Two voters commit past the lost entries before their doubt ends, as they can under load.
  const unchecked = vi.spyOn(Rejoining.prototype, 'check').mockReturnValue();
  onTestFinished(() => unchecked.mockRestore());
  const cluster = await withLostLetter(ids);
  if (voters === 1) await accept(cluster);
  for (let job = 0; job < 8; job += 1) await finish(cluster, 'x'.repeat(40_000), 'ack');
  unchecked.mockRestore();
  await finish(cluster, 'packed', 'ack');
  for (const id of ids) await cluster.stop(id);
  for (const id of ids) await cluster.start(id);
  await cluster.time.advance(4_000);
  await finish(cluster, 'shipped', 'reject');
  expect(await valuesOn(cluster, 'n1', 'dead')).toEqual(['0:paid', '1:shipped']);
  // After a rollback to 0.8.0, senders would change their epochs only because of this file.
  const files = await cluster.node('n1').disk.list('/data/logs/0000000001');
  expect(files.filter(({ name }) => name.startsWith('accepted-'))).toHaveLength(1);
});

test('new dead letters and delayed records also arrive after a loss that nothing proves', async () => {
  const cluster = new SimCluster(['n1']);
  const disk = new ModelDisk();
  cluster.node('n1').disk = disk;
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  for (const name of ['mails', 'dead']) await cluster.createTopic(name, { replicas: 1 });
  await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'send', deadLetters: 'dead' }));
  const deliverAndStop = async (value: string): Promise<void> => {
    await cluster.wait(later(cluster, [`${value} later`], { delayMs: 1_000 }, { topic: 'dead' }));
    await finish(cluster, value, 'reject');
    await cluster.stop('n1');
  };
  await deliverAndStop('early');
  const earlier = disk.afterCrash(1);
  await start(cluster);
  await deliverAndStop('paid');
  // Only the target keeps its later state.
  cluster.node('n1').disk = earlier;
  for (const { name } of await disk.list('/data/logs/0000000002')) {
    const path = `/data/logs/0000000002/${name}`;
    await putFile(cluster, 'n1', path, disk.peek(path));
  }
  await start(cluster);
  await deliverAndStop('shipped');
  await start(cluster);
  expect((await valuesOn(cluster, 'n1', 'dead')).slice(3)).toEqual(['3:paid later', '4:shipped', '5:shipped later']);
});

test('two of three voters that accept a loss deliver new dead letters', async () => {
  const cluster = await withLostLetter(THREE, ['n1', 'n2']);
  for (const id of ['n1', 'n2']) await accept(cluster, {}, cluster.broker(id));
  await cluster.time.advance(4_000);
  await finish(cluster, 'shipped', 'reject');
  expect(await valuesOn(cluster, 'n1', 'dead')).toEqual(['0:paid', '1:shipped']);
});

test('without a loss, a node deletes a log that has moved away while it was down', async () => {
  const cluster = await started([...THREE, 'n4']);
  await cluster.createTopic('t', { replicas: 3 });
  await append(cluster, 'n1', 'paid');
  await cluster.stop('n2');
  await cluster.time.advance(4_000);
  await cluster.wait(cluster.broker('n1').run('moveReplica', { topic: 't', partition: 0, from: 'n2', to: 'n4' }));
  await cluster.time.advance(10_000);
  // At the second start, the catalog already shows the move, so the log is never opened.
  const { disk } = cluster.node('n2');
  const unanswered = vi.spyOn(ReadLevels.prototype, 'requestReadIndex').mockReturnValue(new Promise(() => undefined));
  onTestFinished(() => unanswered.mockRestore());
  await cluster.start('n2');
  await cluster.time.advance(4_000);
  await cluster.stop('n2');
  unanswered.mockRestore();
  expect(await disk.stat('/data/logs/0000000001')).toBeDefined();
  await cluster.start('n2');
  await cluster.time.advance(4_000);
  expect((await disk.list('/data/logs')).filter(({ name }) => name.startsWith('0000000001'))).toEqual([]);
});

test('the target of a forgotten move keeps the only copy, with which the move can be repeated', async () => {
  const ids = ['n1', 'n2'];
  const cluster = await started(ids);
  await cluster.createTopic('t', { replicas: 1 });
  await append(cluster, 'n1', 'paid');
  await cluster.wait(cluster.broker('n1').run('moveReplica', { topic: 't', partition: 0, from: 'n1', to: 'n2' }));
  await cluster.time.advance(10_000);
  for (const id of ids) await cluster.stop(id);
  for (const id of ids) {
    await zero(cluster, id, 0, 'move-replicas');
    await cluster.start(id);
  }
  await cluster.time.advance(8_000);
  const [kept] = await segmentsOf(cluster, 'n2', '/data/logs/0000000001.forgotten-1');
  expect(Buffer.from(await fileBytes(cluster, 'n2', kept!)).includes('paid')).toBe(true);
  await cluster.wait(cluster.broker('n1').run('moveReplica', { topic: 't', partition: 0, from: 'n1', to: 'n2' }));
  await cluster.time.advance(1_000);
  await cluster.stop('n2');
  const { disk } = cluster.node('n2');
  await disk.rename('/data/logs/0000000001', '/data/logs/empty');
  await disk.rename('/data/logs/0000000001.forgotten-1', '/data/logs/0000000001');
  await cluster.start('n2');
  await cluster.time.advance(5_000);
  await append(cluster, 'n1', 'new');
  expect(await valuesOn(cluster, 'n2', 't')).toEqual(['0:paid', '1:new']);
});

test('an accepted loss lowers the tail that the readers of an added partition wait for', async () => {
  const cluster = await started(['n1'], { anonymous: 'yes' });
  await cluster.createTopic('t', { replicas: 1 });
  for (const value of ['early', 'paid', 'shipped']) await append(cluster, 'n1', value);
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 't', partitions: 2 }));
  await append(cluster, 'n1', 'later', 't', 1);
  await cluster.time.advance(1_000);
  const growths = async () => (await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).growths;
  expect(await growths()).toEqual([{ from: 1, tails: [3] }]);
  await cluster.stop('n1');
  await zero(cluster, 'n1', 1, 'paid');
  await start(cluster);
  await accept(cluster);
  await cluster.time.advance(1_000);
  expect(await growths()).toEqual([{ from: 1, tails: [1] }]);
});
