/** Where the records of carried jobs are stored: on every replica, as long as they are needed, and no longer. */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { crc32c } from '../../../src/partition/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { encodeRecordBatch, type FieldsOf, type OperationName } from '../../../src/protocol/index.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { damageFile, fileBytes, segmentsOf } from '../../broker/support/files.ts';
import { COARSE_TICKS } from '../support/node-options.ts';
import { holdersOf } from './stored-text.ts';
import { A, acked, leaderOf, take } from './workers.ts';

const KIB = 1024;
const OPTIONS = {
  ...COARSE_TICKS,
  segmentBytes: 64 * KIB,
  batchBytesMax: 32 * KIB,
  eraseMs: 2_000,
  compactionPeriods: { lookMs: 200, retryMs: 1_000, reportMs: 200 },
  queueLimits: new Map([['mails', { carryAfterMs: 500, repackAfterMs: 2_000 }]]),
};

async function mailer(retention: FieldsOf<'createTopic'>['retention'], streams = false, settings = {}) {
  const cluster = await started(THREE, OPTIONS);
  const run = <Name extends OperationName>(name: Name, fields: FieldsOf<Name>) =>
    cluster.wait(cluster.broker('n1').run(name, fields));
  await run('createTopic', { name: 'mails', retention, streams });
  await run('createQueue', { topic: 'mails', queue: 'send', maxDeliveries: 1_000, ...settings });
  /** Appends a job, and postpones it for a day if it has a key. @returns its offset. */
  const add = async (value: string, key?: string): Promise<number> => {
    const record = { value: Buffer.from(value), ...(key && { key: Buffer.from(key) }) };
    const batch = encodeRecordBatch([record], { nowMs: 0, crc32c });
    const request = { topic: { name: 'mails' }, partition: 0, batch, producer: undefined, redirect: false };
    await cluster.wait(cluster.broker('n1').append(request));
    const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
    const later = taken.map((range) => ({ ...range, how: 'return', delayMs: 86_400_000 }) as const);
    await cluster.wait(take(cluster, A, { settle: key === undefined ? acked(taken) : later, max: 0 }));
    return taken[0]!.first;
  };
  /** Completes jobs until retention has removed all records that exist now. */
  const expire = async (): Promise<void> => {
    const bounds = () => cluster.wait(cluster.broker('n1').tail({ name: 'mails' }, 0));
    const { tail } = await bounds();
    for (let left = 100; left > 0 && (await bounds()).earliest < tail; left -= 1) {
      await add('x'.repeat(20 * KIB));
      await cluster.time.advance(500);
    }
    expect((await bounds()).earliest).toBeGreaterThanOrEqual(tail);
  };
  const wake = async (): Promise<readonly string[]> => {
    const { jobs } = await run('listJobs', { topic: 'mails', queue: 'send', state: 'postponed' });
    for (const { job } of jobs) await run('runJob', { topic: 'mails', queue: 'send', job });
    const { taken, values } = await cluster.wait(take(cluster, A, { max: 100, waitMs: 1_000 }));
    await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
    return values.map((value) => value.trim());
  };
  /** Runs the first postponed job, which fails and is postponed again. */
  const repeat = async (error: string): Promise<void> => {
    const { jobs } = await run('listJobs', { topic: 'mails', queue: 'send', state: 'postponed' });
    await run('runJob', { topic: 'mails', queue: 'send', job: jobs[0]!.job });
    const { taken } = await cluster.wait(take(cluster, A, { waitMs: 1_000 }));
    const settle = taken.map((range) => ({ ...range, how: 'retry', delayMs: 86_400_000, error }) as const);
    await cluster.wait(take(cluster, A, { settle, max: 0 }));
  };
  /** Damages a text on every replica. */
  const damage = async (text: string): Promise<void> => {
    for (const id of THREE) await cluster.stop(id);
    for (const id of THREE) {
      for (const { name } of await cluster.wait(cluster.node(id).disk.list('/data/logs'))) {
        for (const path of await cluster.wait(segmentsOf(cluster, id, `/data/logs/${name}`))) {
          const position = Buffer.from(await cluster.wait(fileBytes(cluster, id, path))).indexOf(text);
          if (position >= 0) await cluster.wait(damageFile(cluster, id, path, position));
        }
      }
    }
    await cluster.startAll();
  };
  return { cluster, run, add, expire, wake, repeat, damage };
}

test('a replica that was down while a job was carried gets its record, also after a crash of all nodes', async () => {
  const it = await mailer({ maxAgeMs: 2_000 });
  const { cluster } = it;
  if ((await leaderOf(cluster)) !== 'n1') await it.run('transferLeader', { topic: 'mails', partition: 0, to: 'n1' });
  await cluster.stop('n3');
  await it.add('reminder', 'ada');
  await it.expire();
  await it.expire();
  await cluster.start('n3');
  await cluster.time.advance(10_000);
  for (const id of THREE) await cluster.crash(id);
  await cluster.startAll();
  await cluster.ready();
  if ((await leaderOf(cluster)) !== 'n3') await it.run('transferLeader', { topic: 'mails', partition: 0, to: 'n3' });
  expect(await it.wake()).toEqual(['reminder']);
  await it.expire();
  await it.expire();
  await cluster.time.advance(2_000);
  expect(await holdersOf(cluster, 'reminder')).toEqual([]);
});

test('deleting a stream erases the copies of its jobs on every node, and no others', async () => {
  const it = await mailer({ maxAgeMs: 2_000 }, true);
  await it.add('secret of ada', 'ada');
  await it.add('secret of bob', 'bob');
  await it.expire();
  await it.run('setRetention', { topic: 'mails' });
  expect(await holdersOf(it.cluster, 'secret of ada')).toEqual(THREE);
  await it.run('deleteStream', { topic: 'mails', stream: 'ada' });
  await it.cluster.time.advance(10_000);
  expect(await holdersOf(it.cluster, 'secret of ada')).toEqual([]);
  for (const id of THREE) await it.cluster.crash(id);
  await it.cluster.startAll();
  await it.cluster.ready();
  expect(await it.wake()).toEqual(['secret of bob']);
});

test('a size limit carries the oldest jobs as far as they fit into half of it, and removes the others', async () => {
  const it = await mailer({ maxBytes: 100 * KIB });
  for (const key of ['a', 'b', 'c', 'd']) await it.add(key.padEnd(20 * KIB), key);
  for (let round = 0; round < 3; round += 1) await it.expire();
  expect(await it.wake()).toEqual(['a', 'b']);
});

test('the copies of finished jobs do not count toward the share of a size limit', async () => {
  const it = await mailer({ maxBytes: 200 * KIB });
  await it.add('sleeper', 'a');
  await it.expire();
  const canceled: number[] = [];
  for (const key of ['b', 'c', 'd', 'e']) canceled.push(await it.add(key.padEnd(20 * KIB), key));
  for (const key of ['x', 'y', 'z']) await it.add(key.padEnd(20 * KIB));
  for (const key of ['f', 'g']) await it.add(key.padEnd(20 * KIB), key);
  const earliest = async () => (await it.cluster.wait(it.cluster.broker('n1').tail({ name: 'mails' }, 0))).earliest;
  while ((await earliest()) <= canceled.at(-1)!) {
    await it.add('x'.repeat(10 * KIB));
    await it.cluster.time.advance(1_500);
  }
  const { jobs } = await it.run('listJobs', { topic: 'mails', queue: 'send', state: 'postponed' });
  for (const { job, offset } of jobs) {
    if (canceled.includes(offset)) await it.run('dropJobs', { topic: 'mails', queue: 'send', job });
  }
  await it.expire();
  expect(await it.wake()).toEqual(['sleeper', 'f', 'g']);
});

test('a size limit that removes all records keeps the parcels that it has just written', async () => {
  const it = await mailer({});
  const keys = ['a', 'b', 'c', 'd', 'e'];
  for (const key of keys) await it.add(key.padEnd(20 * KIB), key);
  // Jobs that run and are postponed again fill the log with commands.
  for (let round = 0; round < 350; round += 1) await it.repeat(round.toString().padEnd(1_000, '.'));
  await it.run('setRetention', { topic: 'mails', maxBytes: 256 * KIB });
  await it.cluster.time.advance(5_000);
  expect(await it.cluster.wait(it.cluster.broker('n1').tail({ name: 'mails' }, 0))).toMatchObject({ earliest: 5 });
  expect(await it.wake()).toEqual(keys);
});

test('a parcel that is damaged on every replica is reported, although its segment has no readable record', async () => {
  const it = await mailer({ maxAgeMs: 2_000 });
  const { cluster } = it;
  // The parcels of these jobs fill several segments.
  for (const key of 'abcdefghij') await it.add(`reminder ${key}`.padEnd(20 * KIB), key);
  await cluster.time.advance(10_000);
  expect(await cluster.wait(cluster.broker('n1').tail({ name: 'mails' }, 0))).toMatchObject({ earliest: 10 });
  await it.damage('reminder a');
  await cluster.time.advance(5_000);
  await it.wake().catch(() => undefined);
  await cluster.time.advance(20_000);
  expect(THREE.map((id) => cluster.damageOn(id)).join()).toContain('damaged or missing on every replica');
});

describe('damage', () => {
  const KEEP_MS = 60_000;

  /** Runs the jobs a to j at the given time. The first four fill a segment. */
  async function ended(atMs: number) {
    const it = await mailer({ maxAgeMs: KEEP_MS }, false, { history: true, maxCrashes: 5 });
    for (const key of 'abcdefghij') await it.add(`reminder ${key}`.padEnd(14 * KIB), key);
    await it.cluster.time.advance(atMs - 0.7 * KEEP_MS);
    // Retention removes this record after the jobs have ended, so it must pass them.
    const later = await it.add('later');
    await it.cluster.time.advance(0.7 * KEEP_MS);
    const { jobs } = await it.run('listJobs', { topic: 'mails', queue: 'send', state: 'postponed' });
    await it.wake();
    // A replica that has to replay a damaged entry would stop.
    for (const to of THREE) {
      await it.run('transferLeader', { topic: 'mails', partition: 0, to });
      await it.run('takeSnapshot', { topic: 'mails', partition: 0 });
    }
    /** The keys of the jobs that have their records, once retention has passed them. */
    const kept = async (): Promise<string> => {
      await it.add('newer');
      await it.cluster.time.advance(KEEP_MS / 2);
      const { earliest } = await it.cluster.wait(it.cluster.broker('n1').tail({ name: 'mails' }, 0));
      expect(earliest).toBeGreaterThan(later);
      let keys = '';
      for (const { job } of jobs) {
        const { record } = await it.run('getJob', { topic: 'mails', queue: 'send', job });
        keys += record?.key ?? '';
      }
      return keys;
    };
    return { ...it, kept };
  }

  test('to a batch costs only its own ended job', async () => {
    const it = await ended(0.8 * KEEP_MS);
    const { read } = Reads.prototype;
    const failing = vi.spyOn(Reads.prototype, 'read').mockImplementation(async function (this: Reads, offset, bytes) {
      const outcome = await read.call(this, offset, bytes);
      const isHit = outcome.kind === 'batches' && Buffer.concat(outcome.batches).includes('reminder c');
      return isHit ? { kind: 'damaged', file: undefined, position: undefined } : outcome;
    });
    onTestFinished(() => failing.mockRestore());
    expect(await it.kept()).toBe('abdefghij');
  });

  test('to a parcel of ended jobs, on every replica, costs only those', async () => {
    const it = await ended(1.8 * KEEP_MS);
    await it.damage('reminder a');
    expect(await it.kept()).toBe('efghij');
  });
});
