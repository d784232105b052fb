/** Without a load balancer, each node advertises its own address, so the address of broker 0 changes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { type ClientName, driverOf, HAS_CLIENTS, LASTING_MEMBER, nameOf } from '../clients/drivers.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';

const CLIENTS: readonly ClientName[] = ['confluent-kafka', '@confluentinc/kafka-javascript'];
const PROTOCOLS = { classic: LASTING_MEMBER, consumer: { 'auto.commit.interval.ms': 300 } } as const;
/** A commit that librdkafka sends before it has noticed the crash would fail, and make it forget its coordinator. */
const IDLE_MS = 2_000;

test.skipIf(!HAS_CLIENTS)('an idle member of librdkafka commits on another node after its node has died', async () => {
  await using cluster = await ListenerCluster.start({ nodes: 3, shared: {} });
  const { admin } = cluster.client;
  await admin.ensureTopic({ name: 'orders' });
  const members = CLIENTS.flatMap((client) =>
    Object.entries(PROTOCOLS).map(([protocol, settings]) => {
      const group = nameOf(client, protocol);
      const own = { 'group.id': group, 'group.protocol': protocol, ...settings };
      return { group, program: driverOf(client, cluster)('consume', 'orders', own) };
    }),
  );
  const commitOneRecord = async (): Promise<void> => {
    await cluster.client.topic('orders', utf8).append({ key: 'k', value: 'v' });
    const { length } = await cluster.read('orders');
    for (const { group, program } of members) {
      await program.until(group, async () => (await admin.describeGroup(group)).partitions[0]?.next === length);
    }
  };
  await commitOneRecord();
  for (const node of cluster.nodes) {
    await sleep(IDLE_MS);
    await node.kill();
    await sleep(IDLE_MS);
    await commitOneRecord();
    await cluster.startNode(node);
  }
  expect(members.flatMap(({ program }) => program.events('revoked'))).toEqual([]);
});
