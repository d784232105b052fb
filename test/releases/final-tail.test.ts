/** A node of the previous release does not report its flushes of the catalog, and still counts for a final tail. */
import { expect, onTestFinished, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { setDemotion } from '../../src/tools/copy/demotion.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased).for(['n1', 'n3'])('a topic that %s leads is demoted during an upgrade', async (leader) => {
  const released = await (await Released.build()).module('logdrive');
  const ids = ['n1', 'n2', 'n3'];
  const ports = await freePorts(ids.length);
  const peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]));
  const brokers = await Promise.all(
    ids.map((nodeId) => {
      const config = { nodeId, peers, peerListen: peers[nodeId]!, storage: 'memory', bootstrap: true } as const;
      const create = nodeId === 'n3' ? createBroker : released.createBroker;
      return create({ ...config, listen: false, log: { level: 'silent' } });
    }),
  );
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  const client = brokers[2]!.client();
  const topic = await client.admin.createTopic({ name: 'orders' });
  await client.admin.transferLeader('orders', 0, leader);
  await setDemotion(client, topic, { reason: 'switch', clusterId: 'us' });
  expect(await client.admin.describeTopic('orders')).toMatchObject({
    demotion: { reason: 'switch' },
    partitions: [{ leader }],
  });
});
