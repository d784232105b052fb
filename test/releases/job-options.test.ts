/** Today's client against a node of 0.5.0, which would ignore job options that it does not know. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { outcomeOf } from '../client/support/setup.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { hasReleased } from '../support/released.ts';

test.runIf(hasReleased)('a node of 0.5.0 runs the released calls, and each new option is UNSUPPORTED', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, released: { n1: '0.5.0' } });
  await using client = await connect(cluster.nodes[0]!.address);
  await using other = await connect(cluster.nodes[0]!.address);
  const { admin } = client;
  await admin.ensureTopic({ name: 'mails' });
  const [mails, value, name, key] = [client.topic('mails', utf8), 'a', 'n', 'k'];
  expect(await outcomeOf(mails.enqueue({ name, value }))).toBe('INVALID none');
  // The client's metadata does not show the streams yet.
  await other.admin.ensureTopic({ name: 'mails', streams: true });
  const first = await mails.enqueue({ name, value, afterMs: 1, priority: 0 });
  expect(await mails.enqueue({ name, value })).toEqual({ id: first.id, isNew: false });

  await admin.ensureQueue({ topic: 'mails', name: 'send', history: true, steps: true });
  const queue = mails.queue('send');
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  const options = [{ name, keepNameMs: 0 }, { at: 1 }, { priority: 1 }, { maxDeliveries: 1 }, { backoffMs: [1] }];
  const outcomes = await Promise.all(
    [
      ...options.flatMap((one) => [mails.enqueue({ value, ...one }), outbox.prepare({ topic: mails, value, ...one })]),
      mails.enqueue({ name, key, value }),
      mails.enqueue([{ value }]),
      outbox.prepare({ topic: mails, value, name, replace: false }),
      queue.result({ name, key }),
      queue.answer({ name, key }, 'approval', true),
      admin.getJob('mails', 'send', { name, key }),
      admin.dropJobs('mails', 'send', { name, key }),
    ].map(outcomeOf),
  );
  expect(outcomes).toEqual(outcomes.map(() => 'UNSUPPORTED none'));
  // Version 0.5.0 ignored such a field with a warning.
  await (await client.schedule('yearly', { cron: '@yearly' }, { topic: mails, value, priority: 1 })).stop();
  expect(await mails.tail()).toMatchObject({ offset: 1 });
  queue.work((job) => job.name);
  expect(await queue.result({ name })).toBe(name);
});
