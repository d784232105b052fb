/** Five replicas of internal topics, in a cluster that is being upgraded from 0.9.0. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { SCHEDULES_TOPIC } from '../../src/protocol/index.ts';
import { logdriveOk } from '../support/command.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

const IDS = ['n1', 'n2', 'n3', 'n4', 'n5'];

test.runIf(hasReleased)('an upgraded node raises them while 0.9.0 leads the catalog, and they stay', async () => {
  const released = await (await Released.build('0.9.0')).module('logdrive');
  const addresses = (await freePorts(IDS.length + 1)).map((port) => `127.0.0.1:${port}`);
  const peers = Object.fromEntries(IDS.map((id, at) => [id, addresses[at]!]));
  const server = addresses.at(-1)!;
  const brokers = await Promise.all(
    IDS.map((nodeId) => {
      const config = { nodeId, peers, peerListen: peers[nodeId]!, storage: 'memory', bootstrap: true } as const;
      const log = { level: 'silent' } as const;
      return nodeId === 'n5'
        ? createBroker({ ...config, log, listen: server })
        : released.createBroker({ ...config, log, listen: false });
    }),
  );
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  const { admin } = brokers.at(-1)!.client();
  const replicas = async () => (await admin.describeTopic(SCHEDULES_TOPIC)).partitions[0]!.replicas;
  await admin.drainNode('n5');
  await admin.createTopic({ name: 'orders' });
  expect(await replicas()).toHaveLength(3);
  const { featureLevel } = await admin.cluster();

  await logdriveOk(['cluster', 'replicas', '5', '--wait', '-s', server]);
  expect(await replicas()).toHaveLength(5);
  await sleep(15_000);
  expect(await replicas()).toHaveLength(5);
  expect(await admin.cluster()).toMatchObject({ featureLevel, catalogLeader: expect.not.stringMatching('n5') });
});
