/** Concurrent calls of today's client with released nodes, which take merged appends but no lists of jobs. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../src/client/connection/connection.ts';
import { connect, LogError, utf8 } from '../../src/client/index.ts';
import { outcomeOf } from '../client/support/setup.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { makeLeader } from '../processes/support/under-leader.ts';
import { hasReleased } from '../support/released.ts';

test.runIf(hasReleased).each(['0.2.0', '0.5.0'] as const)('a node of %s answers each call', async (version) => {
  await using cluster = await TestCluster.create({ nodes: 1, released: { n1: version } });
  await using client = await connect(cluster.nodes[0]!.address);
  const hasJobs = version === '0.5.0';
  await client.admin.ensureTopic({ name: 'mails', ...(hasJobs && { streams: true }) });
  const mails = client.topic('mails', utf8);
  const acks = await Promise.all([...'abc'].map((value) => mails.append({ value })));
  expect(acks.map(({ offset }) => offset)).toEqual([0, 1, 2]);
  expect((await mails.readBatches({ from: 'earliest' })).batches).toHaveLength(1);

  const calls = [...'ded'].map((name) => mails.enqueue({ name, value: name }));
  expect(await Promise.all(calls.map(outcomeOf))).toEqual(calls.map(() => (hasJobs ? 'ok' : 'UNSUPPORTED none')));
  if (hasJobs) expect(new Set((await Promise.all(calls)).map(({ id }) => id)).size).toBe(2);
  const { records } = await mails.read({ from: 'earliest' });
  expect(records.map(({ value }) => value).sort()).toEqual([...(hasJobs ? 'abcde' : 'abc')]);
});

test.runIf(hasReleased)('jobs whose responses are lost survive a change to a leader of 0.5.0', async () => {
  await using cluster = await TestCluster.create({ released: { n3: '0.5.0' } });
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
