/** On a topic with streams, a name with a key or `keepNameMs` has none of the surprises of a name that is a stream. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const NAME = { name: 'sync', keepNameMs: 0 };

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const open = async (name: string) => {
    await client.admin.createTopic({ name, streams: true, partitions: 1 });
    await client.admin.ensureQueue({ topic: name, name: 'send' });
    const topic = client.topic(name, utf8);
    /** Runs the jobs that are due. @returns the value and name of each. */
    const run = async (fails = false): Promise<readonly string[]> => {
      const ran: string[] = [];
      const worker = topic.queue('send').work(async (job) => {
        ran.push(`${job.value} ${job.name}`);
        if (fails) await job.reject('no');
      });
      await broker.idle();
      await worker.drain();
      return ran.sort();
    };
    return { topic, run };
  };
  return { admin: client.admin, open, ...(await open('mails')) };
}

test.each([false, true])('a redrive runs a dead job whose name was reused (record trimmed: %s)', async (isTrimmed) => {
  const { admin, topic, run } = await setUp();
  await topic.enqueue({ ...NAME, value: 'dead' });
  await run(true);
  await topic.enqueue({ ...NAME, value: 'next', replace: true });
  expect(await run()).toEqual(['next sync']);
  if (isTrimmed) await admin.trim('mails', 2);
  await admin.redriveQueue('mails', 'send');
  expect(await run()).toEqual(['dead sync']);
});

test('ordinary records with the name as their key do not block the name', async () => {
  const { topic, run } = await setUp();
  await topic.append({ key: 'sync', value: 'ordinary' });
  expect(await topic.enqueue({ ...NAME, value: 'job' })).toMatchObject({ isNew: true });
  expect(await run()).toEqual(['job sync', 'ordinary undefined']);
});

test('a copy of the record in another topic has neither its name nor its delay', async () => {
  const { topic, open } = await setUp();
  const other = await open('copies');
  await topic.enqueue({ ...NAME, key: 'ann', value: 'job', afterMs: 3_600_000 });
  const { records } = await topic.read({ from: { offset: 0 } });
  for (const { key, value, headers } of records) await other.topic.append({ key, value, headers });
  expect(await other.run()).toEqual(['job undefined']);
});
