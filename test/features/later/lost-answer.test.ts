/** A node that repeats a request to a leader does not claim that the request had no effect. */
import { afterEach, expect, test, vi } from 'vitest';
import { LATER_TOPIC } from '../../../src/features/later/later-topic.ts';
import { OutboxLeader } from '../../../src/features/later/outbox/leader.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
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
