import { expect, test } from 'vitest';
import { testBroker } from '../../../src/testing/index.ts';
import type { SavedQueue } from '../../../src/tools/state/index.ts';
import { importState, itemsOfSummary } from '../../../src/tools/state/index.ts';

test('a queue names its dead-letter topic only to users who may know it', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  for (const name of ['orders', 'suspects']) await admin.createTopic({ name });
  await admin.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: 'suspects' });
  await admin.ensureQueue({ topic: 'orders', name: 'mails' });
  const seenBy = async (name: string, topics: readonly string[]): Promise<unknown[]> => {
    await admin.setUser({ name, read: topics, manage: topics });
    const user = broker.client({ auth: { token: (await admin.createToken(name)).token } }).admin;
    const queues = [
      await user.describeQueue('orders', 'checks'),
      await user.setQueue('orders', 'checks', { holdMs: 5_000 }),
    ];
    const seen = queues.map(({ deadLetters }) => deadLetters);
    for await (const { deadLetters } of user.listQueues('orders')) seen.push(deadLetters);
    return seen.sort();
  };
  expect(await seenBy('shop', ['orders'])).toEqual(['(hidden)', '(hidden)', '(hidden)', 'orders.dead']);
  expect(await seenBy('audit', ['orders', 'suspects'])).toEqual(['orders.dead', 'suspects', 'suspects', 'suspects']);
});

test('the error about different settings does not name the dead-letter topic', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: 'suspects' });
  await admin.setUser({ name: 'shop', read: ['orders'] });
  const user = broker.client({ auth: { token: (await admin.createToken('shop')).token } }).admin;
  await expect(user.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: false })).rejects.toThrow(
    'exists with other settings: deadLetters is another topic, not false.',
  );
});

test('errors about a dead-letter topic name it only to users who may know it', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: 'suspects' });
  await admin.setUser({ name: 'shop', manage: ['orders'] });
  const user = broker.client({ auth: { token: (await admin.createToken('shop')).token } }).admin;
  const expectHidden = async (code: string, request: (caller: typeof admin) => Promise<unknown>): Promise<void> => {
    const [known, hidden] = await Promise.all([admin, user].map((caller) => request(caller).catch((error) => error)));
    expect([known, hidden]).toMatchObject([{ code }, { code }]);
    expect(JSON.stringify(known)).toContain('suspects');
    expect(JSON.stringify(hidden)).not.toContain('suspects');
  };
  await expectHidden('PARTITION_NOT_FOUND', (caller) => caller.redriveQueue('orders', 'checks', { partition: 7 }));
  await admin.deleteTopic('suspects');
  await expectHidden('TOPIC_NOT_FOUND', (caller) => caller.redriveQueue('orders', 'checks', { offset: 0 }));
  await admin.createTopic({ name: 'suspects', compaction: { tombstoneRetentionMs: 1_000 } });
  await expectHidden('INVALID', (caller) => caller.setQueue('orders', 'checks', { holdMs: 5_000 }));
});

test('no queue gets a dead-letter topic that its user may not create', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.setUser({ name: 'shop', manage: ['orders'] });
  const shop = broker.client({ auth: { token: (await admin.createToken('shop')).token } }).admin;
  const refusal = { code: 'FORBIDDEN', message: expect.stringContaining('topic "orders.dead"') };
  await expect(shop.ensureQueue({ topic: 'orders', name: 'checks' })).rejects.toMatchObject(refusal);
  await expect(admin.describeQueue('orders', 'checks')).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  await shop.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: false });
  await expect(shop.setQueue('orders', 'checks', { deadLetters: 'orders.dead' })).rejects.toMatchObject(refusal);
  expect(await admin.describeQueue('orders', 'checks')).toMatchObject({ deadLetters: false });
});

test('only a user who may manage a deleted dead-letter topic creates it again', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'checks', deadLetters: 'suspects' });
  const changes = [
    (user: typeof admin) => user.setQueue('orders', 'checks', { holdMs: 5_000 }),
    (user: typeof admin) => user.ensureQueue({ topic: 'orders', name: 'checks' }),
  ];
  const userWith = async (name: string, manage: readonly string[]): Promise<typeof admin> => {
    await admin.setUser({ name, manage });
    return broker.client({ auth: { token: (await admin.createToken(name)).token } }).admin;
  };
  const shop = await userWith('shop', ['orders', 'orders.dead']);
  const audit = await userWith('audit', ['orders', 'orders.dead', 'suspects']);
  for (const change of changes) {
    await admin.deleteTopic('suspects');
    await change(shop);
    await expect.soft(admin.describeTopic('suspects')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    await change(audit);
    expect(await admin.describeTopic('suspects')).toMatchObject({ name: 'suspects' });
  }
});

test('a permission on some streams does not show the size of their topic', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'chats', streams: true });
  await admin.setUser({ name: 'guest', read: ['chats/u42~*'] });
  const user = broker.client({ auth: { token: (await admin.createToken('guest')).token } }).admin;
  expect((await admin.describeTopic('chats')).partitions[0]!.storedBytes).toBeDefined();
  const seen = [await user.describeTopic('chats')];
  for await (const topic of user.listTopics()) seen.push(topic);
  expect(seen).toHaveLength(2);
  expect(JSON.stringify(seen)).not.toMatch(/"(storedBytes|diskBytes)":\d/);
});

test('a queue that was saved with a hidden dead-letter topic is restored with the default one', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const warnings: string[] = [];
  const queues = [{ name: 'checks', from: 'earliest', deadLetters: '(hidden)', firstOffsets: [0] }];
  await importState(
    { client, stage: 'prepare', tails: new Map([['orders', [0]]]), warn: (line) => warnings.push(line) },
    itemsOfSummary('orders', { queues: queues as unknown as SavedQueue[] }),
  );
  expect((await client.admin.describeQueue('orders', 'checks')).deadLetters).toBe('orders.dead');
  expect(warnings).toEqual([expect.stringContaining('default dead-letter topic')]);
});
