/** What earlier releases make of timelines: as a node that is to get a copy, and as a worker of a promoted topic. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { copyTopic, listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';

const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];

test.runIf(hasReleased)('a node of 0.3.0 refuses a history as UNSUPPORTED', { tags: 'slow' }, async () => {
  const testing = await (await Released.build('0.3.0')).module('logdrive/testing');
  await using broker = await testing.testBroker({ listen: true });
  await using client = await connect(broker.url!);
  const { admin } = client;
  const { id } = await admin.createTopic({ name: 'orders' });
  await admin.setMirror('orders', mirror);
  const calls = [
    () => admin.createTopic({ name: 'copy', mirror, timelines }),
    () => admin.setMirror('orders', mirror, { timelines }),
    () => admin.setMirror('orders', mirror, { topicId: id }),
    () => admin.promoteTopic('orders'),
    () => admin.promoteTopic('orders', { topicId: id }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  expect(await listOf(admin.listTopics())).toMatchObject([{ name: 'orders', mirror }]);
});

test.runIf(hasReleased)('a node of 0.4.0 takes a history, and continues it at a promotion', async () => {
  const testing = await (await Released.build('0.4.0')).module('logdrive/testing');
  await using broker = await testing.testBroker({ listen: true });
  await using client = await connect(broker.url!);
  await client.admin.createTopic({ name: 'copy', mirror, timelines });
  expect((await client.admin.promoteTopic('copy')).timelines).toMatchObject([...timelines, { firstOffsets: [0] }]);
});

test.runIf(hasReleased).each(['0.3.0', '0.4.0'] as const)(
  'a worker of %s is answered by its own id after a promotion',
  async (version) => {
    const released = await (await Released.build(version)).client();
    await using eu = await testBroker();
    await using us = await testBroker({ listen: true });
    const [source, target] = [eu.client(), us.client()];
    const original = await source.admin.createTopic({ name: 'orders' });
    await source.topic('orders', utf8).append({ value: 'book' });
    await copyTopic(source, target, 'orders');
    const { id } = await target.admin.promoteTopic('orders');
    await target.admin.ensureQueue({ topic: 'orders', name: 'ship', from: 'earliest', steps: true });
    await using old = await released.connect(us.url!);
    const queue = old.topic('orders', released.utf8).queue('ship');
    const [ids, answers]: [string[], unknown[]] = [[], []];
    const worker = queue.work(async (job) => {
      ids.push(job.id);
      answers.push(await job.waitFor('approval'));
    });
    const postponed = () => listOf(target.admin.listJobs('orders', 'ship', { state: 'postponed' }));
    await eventually(async () => (await postponed()).length === 1, { what: 'the wait' });
    expect(ids).toEqual([`${version === '0.3.0' ? id : original.id}-0-0`]);
    await queue.answer(ids[0]!, 'approval', 'yes');
    await eventually(() => answers.length > 0, { what: 'the answer' });
    expect(answers).toEqual(['yes']);
    await worker.drain();
  },
);
