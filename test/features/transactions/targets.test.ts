/** A topic changes while a transaction uses it: the transaction stays whole, or the change waits. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { TargetGate } from '../../../src/features/transactions/target-gate.ts';
import { decodeRecords } from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { killAll } from '../../broker/support/endings.ts';
import { COARSE_TICKS } from '../support/node-options.ts';
import { Billing, BOTH } from './support/billing.ts';

let billing: Billing;

beforeEach(async () => {
  billing = await Billing.start(COARSE_TICKS);
});
afterEach(killAll);

async function stall(): Promise<void> {
  await billing.stopMails();
  await expect(billing.commit(BOTH)).rejects.toMatchObject({ code: 'TIMEOUT' });
}

async function outcome(): Promise<unknown> {
  return [await billing.values('invoices'), await billing.values('mails'), await billing.position()];
}

describe('a staged batch arrives', () => {
  const topic = 'invoices';
  const changes: Record<string, () => Promise<unknown>> = {
    'compaction, although it has no key': () => billing.run('configureTopic', { topic, compaction: {} }),
    'added partitions, a queue and a quota': async () => {
      await billing.run('setPartitions', { topic, partitions: 4 });
      await billing.run('createQueue', { topic, queue: 'send' });
      await billing.run('setUser', { user: 'transactions', quota: { appendBytesPerSecond: 1 } });
    },
    'a lower size limit': async () => {
      for (const id of THREE) await billing.cluster.stop(id);
      for (const id of THREE) await billing.cluster.start(id, { batchBytesMax: 1_024, recordBytesMax: 512 });
      await billing.cluster.ready();
    },
  };

  test.each(Object.keys(changes))('after %s', async (change) => {
    const value = 'x'.repeat(5_000);
    const finish = await billing.begin([{ topic, value }]);
    await changes[change]!();
    await finish();
    expect(await billing.values(topic)).toEqual([value]);
  });

  test('unless its topic was deleted, even if that was created again', async () => {
    const finish = await billing.begin(BOTH);
    await billing.run('deleteTopic', { topic });
    await billing.cluster.createTopic(topic);
    await finish();
    expect([await billing.values(topic), await billing.values('mails')]).toEqual([[], ['mail']]);
  });
});

describe('the name of a job', () => {
  /** Stores a named job through an outbox, and returns a copy of its record. */
  async function namedJobIn(topic: string): Promise<object> {
    const records = [{ topic, value: 'a', name: 'welcome' }];
    const { outbox, id } = await billing.run('prepare', { outbox: 'shop', records });
    await billing.run('decide', { outbox, id, verdict: 'commit', waitMs: 1_000 });
    const request = { topic: { name: topic }, partition: 0, bytesMax: 1_000, waitMs: 1_000 };
    const page = await billing.cluster.wait(
      billing.api.read({ ...request, start: { kind: 'earliest' }, level: 'any' }),
    );
    const job = decodeRecords(page.batches[0]!)[0]!;
    const headers = Object.fromEntries(job.headers.map(({ key, value }) => [key, Buffer.from(value).toString()]));
    return { key: job.key && Buffer.from(job.key).toString(), value: 'a', headers };
  }

  /** A named job as releases up to 0.11.0 stored it on a topic with streams. */
  const marked = { key: 'welcome', value: 'a', headers: { 'logdrive-job': 'named' } };

  test.each(['a job', 'a marked job'])('is refused in headers that were copied from %s', async (source) => {
    const copy = { topic: 'invoices', ...(source === 'a job' ? await namedJobIn('invoices') : marked) };
    await expect(billing.commit([...BOTH, copy])).rejects.toThrow('named job "welcome"');
    expect(await billing.values('mails')).toEqual([]);
  });

  test('is accepted in a header that has no effect in the target', async () => {
    await billing.commit([{ topic: 'mails', ...(await namedJobIn('invoices')) }]);
    expect(await billing.values('mails')).toEqual(['a']);
  });
});

describe('the switch to streams', () => {
  const enable = (): Promise<unknown> => billing.run('enableStreams', { topic: 'invoices' });

  test('waits for a commit, which can continue, and then refuses transactions', async () => {
    const finish = await billing.begin([{ topic: 'invoices', value: 'a' }]);
    await expect(enable()).rejects.toMatchObject({ code: 'NOT_YET' });
    await finish();
    await billing.commit([{ topic: 'invoices', value: 'b' }], { from: 1 });
    await enable();
    await expect(billing.commit(BOTH)).rejects.toThrow('has streams');
    expect(await billing.values('invoices')).toEqual(['a', 'b']);
  });

  test('waits for a stalled commit', async () => {
    await stall();
    await expect(enable()).rejects.toMatchObject({ code: 'NOT_YET' });
  });

  test('is refused if a transaction uses a home that has drained already', async () => {
    // These groups have different homes.
    const finishFirst = await billing.begin([{ topic: 'invoices', value: 'a' }], 'a');
    using drain = vi.spyOn(TargetGate.prototype, 'drain');
    const enabling = billing.api.run('enableStreams', { topic: 'invoices' }).catch((error: Error) => error.message);
    const drained = (): number => drain.mock.settledResults.filter(({ type }) => type === 'fulfilled').length;
    await billing.cluster.until(() => drained() === 7, 'the other homes have drained');
    const finishSecond = await billing.begin([{ topic: 'invoices', value: 'b' }], 'b');
    await finishFirst();
    expect(drain.mock.settledResults.slice(0, 8).map(({ value }) => value)).toEqual(Array(8).fill(true));
    expect(await billing.cluster.wait<unknown>(enabling)).toContain('transactions that have not ended');
    await finishSecond();
    expect(await billing.values('invoices')).toEqual(['a', 'b']);
  });
});

describe('a demotion', () => {
  test('fails for the input and for each target of a stalled commit, which then completes', async () => {
    const topics = ['orders', 'invoices', 'mails'];
    await billing.cluster.createTopic('other');
    await stall();
    expect([await billing.values('invoices'), await billing.position()]).toEqual([['invoice'], undefined]);
    for (const topic of topics) await expect(billing.setDemoted(topic)).rejects.toThrow('transactions that have not');
    await billing.setDemoted('other');
    await billing.startMails();
    for (const topic of topics) await billing.setDemoted(topic);
    expect(await outcome()).toEqual([['invoice'], ['mail'], 1]);
  });

  test('of the input lets no commit begin until the input is reinstated', async () => {
    await billing.setDemoted('orders');
    await expect(billing.commit(BOTH)).rejects.toMatchObject({ retriable: true });
    expect(await outcome()).toEqual([[], [], undefined]);
    await billing.setDemoted('orders', false);
    await billing.commit(BOTH);
    expect(await outcome()).toEqual([['invoice'], ['mail'], 1]);
  });
});

describe('for the open transaction of a Kafka producer', () => {
  test('the switch to streams waits, and then refuses its batches', async () => {
    const enable = (): Promise<unknown> => billing.run('enableStreams', { topic: 'invoices' });
    const open = await billing.open();
    await open.stage('invoices', 'a');
    await expect(enable()).rejects.toMatchObject({ code: 'NOT_YET' });
    await open.stage('invoices', 'b');
    await open.commit();
    await enable();
    await expect((await billing.open()).stage('invoices', 'c')).rejects.toThrow('has streams');
    expect(await billing.values('invoices')).toEqual(['a', 'b']);
  });

  test('a deleted target loses its records, and the rest commits', async () => {
    const open = await billing.open();
    for (const name of ['invoices', 'mails']) await open.stage(name, 'a');
    await billing.run('deleteTopic', { topic: 'invoices' });
    await billing.cluster.createTopic('invoices');
    await open.commit();
    expect([await billing.values('invoices'), await billing.values('mails')]).toEqual([[], ['a']]);
    const lines = THREE.flatMap((id) => billing.cluster.node(id).lines);
    const warnings = lines.filter(({ message }) => message.includes('a commit has dropped its records'));
    expect(warnings).toMatchObject([{ level: 'warn', fields: { batches: 1 } }]);
  });

  test('a demotion does not wait, and the commit waits instead', async () => {
    const open = await billing.open();
    for (const topic of ['invoices', 'mails']) await open.stage(topic, 'a');
    await billing.setDemoted('mails');
    await expect(open.commit()).rejects.toMatchObject({ reason: 'busy' });
    expect(await billing.values('invoices')).toEqual([]);
    await billing.setDemoted('mails', false);
    await open.commit();
    expect([await billing.values('invoices'), await billing.values('mails')]).toEqual([['a'], ['a']]);
  });

  test('no commit is possible after a failback', async () => {
    const topic = 'invoices';
    const open = await billing.open();
    await open.stage(topic, 'a');
    await billing.setDemoted(topic);
    await billing.run('setMirror', { topic, mirror: { source: 'us', clusterId: 'other', topicId: 1, epoch: 1 } });
    await billing.cluster.time.advance(1_000);
    await billing.run('promoteTopic', { topic });
    await expect(open.commit()).rejects.toMatchObject({ reason: 'fenced' });
    expect(await billing.values(topic)).toEqual([]);
  });
});
