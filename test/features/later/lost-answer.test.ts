/** A node that repeats a request, or sends it to several leaders, does not wrongly claim that it had no effect. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { LATER_TOPIC } from '../../../src/features/later/later-topic.ts';
import { LaterLeader } from '../../../src/features/later/leader.ts';
import { OutboxLeader } from '../../../src/features/later/outbox/leader.ts';
import { DeadLetterLeader } from '../../../src/features/queues/dead-letters/leader.ts';
import { LogError, partitionOfKey } from '../../../src/protocol/index.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { LogLine } from '../../broker/support/sim-env.ts';
import { valuesIn } from './support/later.ts';

afterEach(crashAll);
afterEach(() => vi.restoreAllMocks());

test('a prepare that is committed before its node repeats it fails with an unknown outcome', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const outbox = 'checkout';
  const prepare = (on: string, id: string) =>
    cluster.broker(on).run('prepare', { outbox, id, records: [{ topic: 'orders', value: id }] });
  await cluster.wait(prepare('n1', 'first'));
  await cluster.ready();
  const partition = partitionOfKey(Buffer.from(outbox), LATER_TOPIC.partitions);
  const isElection = ({ message, fields }: LogLine): boolean => {
    const led: { readonly topic?: string; readonly partition?: number } = fields;
    return message === 'leads a partition' && led.topic === LATER_TOPIC.name && led.partition === partition;
  };
  const leader = THREE.find((id) => cluster.node(id).lines.some(isElection))!;
  const follower = THREE.find((id) => id !== leader)!;

  // The leader stores the records, but its answer is lost.
  const store = OutboxLeader.prototype.prepare;
  vi.spyOn(OutboxLeader.prototype, 'prepare').mockImplementationOnce(function (this: OutboxLeader, ...parameters) {
    cluster.cut.add(`${leader}>${follower}`);
    return store.apply(this, parameters);
  });
  const failure = prepare(follower, 'second').catch((error: unknown) => error);
  await cluster.until(() => cluster.cut.size > 0, 'the leader has the request');
  await cluster.wait(cluster.broker(leader).run('decide', { outbox, id: 'second', verdict: 'commit' }));
  cluster.disconnect(leader, follower);
  cluster.cut.clear();
  cluster.connect(leader, follower);

  expect(await cluster.wait(failure)).toMatchObject({ code: 'DECIDED', outcome: 'unknown' });
  await cluster.time.advance(1_000);
  expect(await valuesIn(cluster)).toEqual(['second']);
  // A request that is refused at its first attempt has had no effect.
  await expect(cluster.wait(prepare(follower, 'second'))).rejects.toMatchObject({ code: 'DECIDED', outcome: 'none' });
});

test.each([
  [0, 'none'],
  [3, 'unknown'],
])(
  'a drop that fails in one partition and drops %i records in another has the outcome %s',
  async (records, outcome) => {
    const cluster = await started(['n1']);
    const run = (name: string, fields: Record<string, unknown>) => cluster.wait(cluster.broker('n1').run(name, fields));
    await cluster.createTopic('orders', { partitions: 2 });
    await run('createQueue', { topic: 'orders', queue: 'mails' });
    await run('prepare', { outbox: 'checkout', records: [{ topic: 'orders', value: 'x' }] });
    await cluster.ready();
    const refusal = new LogError('STORAGE_FULL');
    vi.spyOn(LaterLeader.prototype, 'resolve').mockRejectedValueOnce(refusal).mockResolvedValueOnce(records);
    vi.spyOn(DeadLetterLeader.prototype, 'resolve').mockRejectedValueOnce(refusal).mockResolvedValueOnce(records);

    const expected = { code: 'STORAGE_FULL', outcome };
    await expect(run('resolveLater', { topic: 'orders', drop: true })).rejects.toMatchObject(expected);
    const letters = run('resolveDeadLetters', { topic: 'orders', queue: 'mails', drop: true });
    await expect(letters).rejects.toMatchObject(expected);
  },
);
