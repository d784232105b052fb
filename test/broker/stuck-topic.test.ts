/** A topic without a leader collects appends up to the node's limit on bytes in flight. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { NODE_INFLIGHT_BYTES_MAX } from '../../src/protocol/index.ts';
import { append, failure, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf } from './support/sim-cluster.ts';

afterEach(crashAll);

test('a topic that cannot commit is refused and shed, and other topics are not', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  await cluster.createTopic('stuck', { replicas: 1 });
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'stuck' }));
  const [replica] = partitions[0]!.replicas;
  const on = THREE.find((id) => id !== replica)!;
  await cluster.crash(replica!);
  await cluster.time.advance(3_000);
  const batch = batchOf(['x'.repeat(1_000_000)]);
  const request = { topic: { name: 'stuck' }, partition: 0, batch, producer: undefined, redirect: false };
  const send = async (): Promise<unknown> => {
    const credential = { token: undefined, isForwarded: false, address: '', protocol: 'in-process' } as const;
    return await failure((await cluster.broker(on).login(credential)).append(request));
  };
  const waiting = Array.from({ length: Math.floor(NODE_INFLIGHT_BYTES_MAX / batch.length) }, send);
  expect(await send()).toMatchObject({ code: 'OVERLOADED', details: { limitBytes: NODE_INFLIGHT_BYTES_MAX } });
  const large = 'y'.repeat(900_000);
  await cluster.wait(append(cluster, 'orders', [large], { on }));

  await cluster.time.advance(6_000);
  const { metrics } = cluster.node(on);
  expect(metrics.get('NODE_INFLIGHT_BYTES_MAX')).toBeGreaterThan(0.99);
  expect(await send()).toMatchObject({ code: 'OVERLOADED', message: expect.stringContaining('refuses appends') });
  await cluster.wait(append(cluster, 'orders', ['next'], { on }));
  expect(await valuesOn(cluster, on, 'orders')).toEqual([`0:${large}`, '1:next']);
  await cluster.wait(Promise.all(waiting));
});
