/** Today's client against a node of the previous release, also while its cluster is below the lowest feature level. */
// @module-tag slow
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { hasReleased, Released } from '../support/released.ts';

const value = 'a';

async function connectToReleased(featureLevelMax = LEVEL_MIN): Promise<Client> {
  const { createBroker } = await (await Released.build()).module('logdrive');
  const log = { level: 'silent' } as const;
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', featureLevelMax, log });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = await connect(broker.url!);
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'mails', streams: true });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send' });
  return client;
}

describe.runIf(hasReleased)('a node of the previous release', () => {
  const job = { name: 'nightly', value };

  test.each<[string, (client: Client) => Promise<unknown>]>([
    ['one job', (client) => client.topic('mails', utf8).enqueue(job)],
    ['a list', (client) => client.topic('mails', utf8).enqueue([job])],
    [
      'an outbox',
      async (client) => {
        const outbox = client.outbox('shop', { check: () => 'commit' });
        await (await outbox.prepare({ topic: 'mails', ...job })).commit();
      },
    ],
  ])('frees the name of a finished job on a topic with streams: %s', async (_, enqueue) => {
    const client = await connectToReleased();
    const leases = client.topic('mails', utf8).queue('send').leases();
    for (let round = 0; round < 2; round++) {
      await enqueue(client);
      await enqueue(client);
      const taken = await leases.take({ max: 5, waitMs: 5_000 });
      expect(taken.map(({ name, key }) => [name, key])).toEqual([['nightly', undefined]]);
      await leases.settle(taken[0]!, { how: 'ack' });
    }
  });

  test('checks the cursor of a batch in a seek', async () => {
    const client = await connectToReleased();
    const mails = client.topic('mails', utf8);
    const append = () => mails.appendBatch(['a', 'b'].map((each) => ({ key: 'ann', value: each })));
    await append();
    const [first] = await Array.fromAsync(mails.subscribe({ to: 'tail' }).batches({ maxRecords: 1 }));
    async function resume(): Promise<unknown> {
      const subscription = mails.subscribe({ group: 'sink', onGained: (): void => subscription.seek(first!.cursor) });
      for await (const record of subscription) return record.value;
      return undefined;
    }
    expect(await resume()).toBe('b');
    await client.admin.deleteTopic('mails');
    await client.admin.createTopic({ name: 'mails', streams: true });
    await append();
    await expect(resume()).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  });

  test('never gets ifVersions, which it would ignore, and serves folds from snapshots', async () => {
    const mails = (await connectToReleased()).topic('mails', utf8);
    const appending = mails.appendBatch([{ key: 'a', value }], { ifVersions: { a: 7 } });
    await expect(appending).rejects.toMatchObject({ code: 'UNSUPPORTED', outcome: 'none' });
    await mails.appendBatch([{ key: 'a', value }]);
    const from = await mails.stream('a').fold((count) => count + 1, 0);
    expect(await mails.stream('a').fold((count) => count + 1, 0, { from })).toMatchObject({ state: 1, version: 0 });
  });

  test('stores no schedule whose time zone is an abbreviation', async () => {
    const { admin } = await connectToReleased();
    const storing = admin.storeSchedule('s', { cron: '@daily', timeZone: 'BST' }, { topic: 'mails', value });
    await expect(storing).rejects.toMatchObject({ code: 'INVALID' });
  });

  test('that is held at a low level refuses job options, and never ignores them', async () => {
    const client = await connectToReleased(11);
    const mails = client.topic('mails', utf8);
    const refusal = { code: 'UNSUPPORTED' };
    await expect(mails.enqueue(job)).rejects.toMatchObject(refusal);
    await expect(mails.enqueue({ value, priority: 1 })).rejects.toMatchObject(refusal);
    await mails.enqueue({ value });
    await expect(mails.queue('send').leases().take()).rejects.toMatchObject(refusal);
    expect(await mails.queue('send').counts()).toMatchObject({ waiting: 1, running: 0 });
  });

  test('adds no partitions below the lowest level, where they would reorder keys', async () => {
    const { admin } = await connectToReleased(LEVEL_MIN - 1);
    await admin.createTopic({ name: 'orders' });
    const refusal = { code: 'UNSUPPORTED', message: expect.stringContaining('logdrive cluster upgrade') };
    await expect(admin.setPartitions('orders', 2)).rejects.toMatchObject(refusal);
    const ensuring = admin.ensureTopic({ name: 'orders', partitions: 2 }, { update: { addPartitions: true } });
    await expect(ensuring).rejects.toMatchObject(refusal);
    expect((await admin.describeTopic('orders')).partitions).toHaveLength(1);
  });
});
