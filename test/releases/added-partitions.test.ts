/** Partitions are added while nodes or clients of 0.9.0 take part, which neither check nor name the count. */
import { expect, onTestFinished, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { makeLeader } from '../processes/support/under-leader.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

const key = [...'abcdefgh'].find((one) => partitionOfKey(Buffer.from(one), 2) === 1)!;
const COMMON = { storage: 'memory', bootstrap: true, log: { level: 'silent' } } as const;

const addressesOf = async (count: number): Promise<string[]> =>
  (await freePorts(count)).map((port) => `127.0.0.1:${port}`);

test.runIf(hasReleased)('beside a node of 0.9.0, every node accepts the old count, whoever leads', async () => {
  const released = await (await Released.build('0.9.0')).module('logdrive');
  const addresses = await addressesOf(6);
  const peers = { n1: addresses[3]!, n2: addresses[4]!, n3: addresses[5]! };
  const brokers = await Promise.all(
    Object.entries(peers).map(([nodeId, peerListen], at) => {
      const config = { ...COMMON, nodeId, peers, peerListen, listen: addresses[at]! };
      return nodeId === 'n1' ? released.createBroker(config) : createBroker(config);
    }),
  );
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  await using operator = await connect(addresses[1]!);
  for (const leader of ['n1', 'n2']) {
    const name = `led-by-${leader}`;
    await operator.admin.createTopic({ name });
    await makeLeader(operator, name, 0, leader);
    await using old = await connect(addresses[0]!, { discover: false });
    await using upgraded = await connect(addresses[2]!, { discover: false });
    const topics = [old, upgraded].map((client) => client.topic(name, utf8));
    for (const topic of topics) await topic.append({ key, value: 'before' });
    const { featureLevel } = await operator.admin.cluster();
    await operator.admin.setPartitions(name, 2);
    for (const topic of topics) await topic.append({ key, value: 'after' });
    const { partitions } = await operator.admin.describeTopic(name);
    expect(partitions.map(({ tail }) => tail)).toEqual([4, 0]);
    expect(await operator.admin.cluster()).toMatchObject({ featureLevel });
  }
});

test.runIf(hasReleased)('a client of 0.9.0 keeps appending by its old count after the fence', async () => {
  const released = await (await Released.build('0.9.0')).module('logdrive');
  const [listen] = await addressesOf(1);
  const broker = await createBroker({ ...COMMON, listen: listen! });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  const clients = [await released.connect(listen!), await connect(listen!)];
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const producers = clients.map((client) => client.topic('orders', utf8).producer());
  const sendAll = () => Promise.all(producers.map((producer) => producer.send({ key, value: 'a' })));
  await sendAll();
  await admin.setPartitions('orders', 2);
  expect((await sendAll()).map(({ partition }) => partition)).toEqual([0, 1]);
});
