/** The ordinary port warns of KafkaJS's lossy retries. */
import { expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { WAIT_MS } from '../support/program.ts';
import { type ClientName, driverOf, HAS_CLIENTS } from './drivers.ts';

const LINES = Array.from({ length: 30 }, (_, key) => `${key} v`);

test.skipIf(!HAS_CLIENTS)('a node warns once, and only if KafkaJS sends to a topic with several leaders', async () => {
  await using cluster = await ListenerCluster.start({ nodes: 3 });
  const { admin } = cluster.client;
  await admin.ensureTopic({ name: 'single' });
  await admin.ensureTopic({ name: 'spread', partitions: 3, replicas: 1 });
  const target = { dir: cluster.dir, bootstrap: cluster.bootstrap.split(',')[0]! };
  const send = (client: ClientName, topic: string) => driverOf(client, target)('produce', topic).write(LINES).finish();
  const warnings = () => cluster.nodes[0]!.log.match(/looks like KafkaJS.*kafka\.sharedListen/g)?.length ?? 0;
  await admin.transferLeader('single', 0, 'n1');
  await send('KafkaJS', 'single');
  await send('confluent-kafka', 'spread');
  expect(warnings()).toBe(0);
  await send('KafkaJS', 'spread');
  await eventually(() => warnings() > 0, { what: 'the warning', timeoutMs: WAIT_MS });
  await send('KafkaJS', 'spread');
  expect(warnings()).toBe(1);
});
