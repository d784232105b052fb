/** Unfinished work that only 0.3.0 stores in this form: refs of outboxes, hourly waits, and deleted queues. */
import { describe, expect, test } from 'vitest';
import { type Client, type Job, utf8 } from '../../src/client/index.ts';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased } from '../support/released.ts';
import { createJobs, work } from '../tools/backup/support/scene.ts';
import { newFolder, withNode } from './support/stored-node.ts';

const MINUTE_MS = 60_000;

function recordsOf(client: Client) {
  return listOf(client.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' }));
}

describe.runIf(hasReleased)('after an upgrade from 0.3.0', () => {
  test('an outbox knows its committed refs, and asks about its open transactions', async () => {
    const dataDir = newFolder();
    const prepare = (outbox: ReturnType<Client['outbox']>, ref: string) =>
      outbox.prepare({ topic: 'orders', value: ref }, { ref });
    await withNode('0.3.0', dataDir, async ({ client }) => {
      await client.admin.ensureTopic({ name: 'orders' });
      const outbox = client.outbox('checkout', { check: () => 'rollback' });
      await (await prepare(outbox, 'a')).commit();
      await (await prepare(outbox, 'rolled back')).rollback();
      for (const ref of ['a', 'b']) await prepare(outbox, ref);
      await eventually(async () => (await recordsOf(client)).length === 1, { what: 'the first order' });
    });
    await withNode('today', dataDir, async ({ client }) => {
      const asked = new Set<string>();
      const check = (ref: string): 'commit' => {
        asked.add(ref);
        return 'commit';
      };
      const outbox = client.outbox('checkout', { check });
      await eventually(() => asked.has('b'), { what: 'the check', timeoutMs: 5 * MINUTE_MS, pollMs: 1_000 });
      await eventually(async () => (await recordsOf(client)).length > 1, { what: 'the open order' });
      for (const ref of ['a', 'b']) expect(await (await prepare(outbox, ref)).commit()).toBe('repeated');
      expect((await recordsOf(client)).map(({ value }) => value)).toEqual(['a', 'b']);
    });
  });

  test('a job that waits with an hourly run continues at its answer, with the result of its step', async () => {
    const dataDir = newFolder();
    const results: unknown[] = [];
    const handler = async (job: Job<string, string>): Promise<void> => {
      const quote = await job.step('quote', () => [Buffer.from('hi'), new Map([['a', 1]])]);
      await job.waitFor('approval');
      results.push(quote);
    };
    const waiting = async ({ admin }: Client) =>
      (await listOf(admin.listJobs('orders', 'ship', { state: 'postponed' })))[0];
    const { job } = await withNode('0.3.0', dataDir, async ({ client }) => {
      await client.admin.ensureTopic({ name: 'orders' });
      await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
      await client.topic('orders', utf8).append({ value: 'book' });
      await using _worker = client.topic('orders', utf8).queue('ship').work(handler);
      return await eventually(() => waiting(client), { what: 'the wait' });
    });
    await withNode('today', dataDir, async ({ client }) => {
      const queue = client.topic('orders', utf8).queue('ship');
      await using _worker = queue.work(handler);
      await queue.answer(job, 'approval', true);
      await eventually(() => results.length > 0, { what: 'the job to continue' });
      expect(results).toStrictEqual([[Uint8Array.of(104, 105), {}]]);
    });
  });

  test('the dead letter of a queue that was deleted and created again is redriven once', async () => {
    const dataDir = newFolder();
    const recreate = async ({ admin }: Client): Promise<void> => {
      await admin.deleteQueue('orders', 'mails');
      await admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'latest' });
    };
    await withNode('0.3.0', dataDir, async ({ client }) => {
      await createJobs(client, ['one book']);
      await work(client, 1, (job) => job.reject('no address'));
      await recreate(client);
    });
    await withNode('today', dataDir, async ({ client }) => {
      await recreate(client);
      expect(await client.admin.redriveQueue('orders', 'mails')).toBe(1);
      expect(await client.admin.redriveQueue('orders', 'mails')).toBe(0);
      expect(await work(client, 1)).toEqual(['one book']);
    });
  });

  test('delayed records arrive once if their topic gains partitions, and new ones follow their keys', async () => {
    const dataDir = newFolder();
    const keys = ['ann', 'bob', 'cem', 'dee', 'eve', 'fay'];
    const delay = async (client: Client, value: string, afterMs: number): Promise<void> => {
      for (const key of keys) await client.topic('orders', utf8).appendLater({ key, value }, { afterMs });
    };
    await withNode('0.3.0', dataDir, async ({ client }) => {
      await client.admin.ensureTopic({ name: 'orders' });
      await delay(client, 'old', MINUTE_MS);
    });
    await withNode('today', dataDir, async ({ client }) => {
      await client.admin.setPartitions('orders', 4);
      await delay(client, 'new', 0);
      const haveArrived = async (): Promise<boolean> => (await recordsOf(client)).length >= 2 * keys.length;
      await eventually(haveArrived, { what: 'all records', timeoutMs: 5 * MINUTE_MS, pollMs: 5_000 });
      const records = await recordsOf(client);
      expect(records.flatMap(({ key, value }) => (value === 'old' ? key : [])).sort()).toEqual(keys);
      const routed = records.flatMap(({ key, value, partition }) => (value === 'new' ? `${key} ${partition}` : []));
      expect(routed.sort()).toEqual(keys.map((key) => `${key} ${partitionOfKey(Buffer.from(key), 4)}`));
    });
  });
});
