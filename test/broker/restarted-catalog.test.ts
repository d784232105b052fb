/** A change of the catalog that has returned stays in effect on a node that restarts without a leader. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Log } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { THREE } from './support/clients.ts';
import { endLater, killAll } from './support/endings.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(killAll);
afterEach(() => vi.restoreAllMocks());

async function started(): Promise<SimCluster> {
  const cluster = new SimCluster(THREE);
  endLater(cluster);
  for (const node of cluster.nodes.values()) node.disk = new ModelDisk();
  await cluster.startAll();
  await cluster.ready();
  return cluster;
}

test.each(THREE)('every node refuses a user whom %s deleted just before a power cut', async (through) => {
  const cluster = await started();
  const api = cluster.broker(through);
  await cluster.wait(api.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(api.run('setUser', { user: 'shop', read: ['orders'] }));
  const { token } = await cluster.wait(api.run('createToken', { user: 'shop' }));
  const listOn = async (id: string): Promise<unknown> => {
    const shop = await cluster.broker(id).login({ address: '10.0.0.1', protocol: 'http', isForwarded: false, token });
    return await shop.run('listTopics', {});
  };
  expect(await cluster.wait(listOn(through))).toEqual({ topics: [] });
  const cutPower = (): void => {
    for (const [id, node] of cluster.nodes) {
      cluster.kill(id);
      node.disk = (node.disk as ModelDisk).afterCrash(1);
    }
  };
  await cluster.wait(api.run('deleteUser', { user: 'shop' }).then(cutPower));
  for (const id of THREE) {
    await cluster.start(id);
    await cluster.time.advance(1_500);
    // The node cannot confirm that the token is unknown, so its refusal is retriable.
    await expect(cluster.wait(listOn(id))).rejects.toMatchObject({ code: 'NO_LEADER' });
    cluster.kill(id);
  }
});

test('a change waits for no heartbeat, and half a second for flushes that hang', async () => {
  const cluster = await started();
  await cluster.createTopic('orders');
  const durationOf = async (maxRecords: number): Promise<number> => {
    const beganMs = cluster.time.nowMs;
    await cluster.wait(cluster.broker('n1').run('setRetention', { topic: 'orders', maxRecords }));
    return cluster.time.nowMs - beganMs;
  };
  for (const maxRecords of [1, 2, 3]) expect(await durationOf(maxRecords)).toBeLessThanOrEqual(15);
  vi.spyOn(Log.prototype, 'flushCommitHint').mockReturnValue(new Promise(() => undefined));
  expect(await durationOf(4)).toSatisfy((ms) => ms >= 500 && ms <= 520);
});
