/** Concurrent calls of today's client, which merges them, while the leadership passes to the previous release. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../src/client/connection/connection.ts';
import { connect, LogError, utf8 } from '../../src/client/index.ts';
import { outcomeOf } from '../client/support/setup.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { makeLeader } from '../processes/support/under-leader.ts';
import { hasReleased, PREVIOUS } from '../support/released.ts';

test.runIf(hasReleased)('jobs whose responses are lost survive the change of the leader', async () => {
  await using cluster = await TestCluster.create({ released: { n3: PREVIOUS } });
  const { address } = cluster.node('n1');
  await using operator = await connect(address);
  await operator.admin.ensureTopic({ name: 'mails', streams: true });
  await makeLeader(operator, 'mails', 0, 'n1');
  await using client = await connect(address);
  const mails = client.topic('mails', utf8);
  await mails.enqueue({ name: 'first', value: 'first' });

  let transfer: Promise<void> | undefined;
  let isLosing = true;
  const { append } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'append').mockImplementation(function (this: Connection, ...call) {
    const [message, batch, handler] = call;
    const lose = async (): Promise<void> => {
      isLosing = false;
      transfer ??= makeLeader(operator, 'mails', 0, 'n3');
      await transfer;
      handler.onNack(new LogError('NOT_LEADER', undefined, { outcome: 'unknown' }));
    };
    append.call(this, message, batch, isLosing ? { ...handler, onAck: () => void lose() } : handler);
  });
  onTestFinished(() => spy.mockRestore());
  const jobs = [{ name: 'a' }, { name: 'b' }, {}, {}].map((job) => mails.enqueue({ ...job, value: 'job' }));
  expect(await Promise.all(jobs.map(outcomeOf))).toEqual(jobs.map(() => 'ok'));

  // Today's node forwards these to the released leader.
  await using near = await connect(address, { discover: false });
  const forwarded = near.topic('mails', utf8);
  const results = await Promise.all([...'acd'].map((name) => forwarded.enqueue({ name, value: 'job' })));
  expect(results.map(({ isNew }) => isNew)).toEqual([false, true, true]);
  expect(await mails.tail()).toMatchObject({ offset: 7 });
});
