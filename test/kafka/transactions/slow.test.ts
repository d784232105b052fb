/**
 * A node closes a connection on which no EndTxn follows AddOffsetsToTxn in time, because only that wakes
 * a hanging librdkafka. A transaction that is merely slow must still commit.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { CLIENTS, driverOf, HAS_CLIENTS, IDEMPOTENT, nameOf } from '../clients/drivers.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';

/** The node waits for five seconds. */
const PAUSE_MS = 7_000;
const TRANSACTIONAL_CLIENTS = CLIENTS.filter((client) => client !== 'kcat' && client !== 'kafka-go');

describe.runIf(HAS_CLIENTS).each(['ordinary', 'shared'])('a transaction that pauses on the %s port', (port) => {
  let cluster: ListenerCluster;
  beforeAll(async () => {
    const listener = port === 'shared' && { shared: {} };
    cluster = await ListenerCluster.start({ ...listener, nodes: 1, flags: ['--kafka-transactions'] });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  test.for(TRANSACTIONAL_CLIENTS)('commits with %s', async (client) => {
    const name = nameOf(client);
    const { admin } = cluster.client;
    const values = async (): Promise<string[]> => (await cluster.read(name)).map(({ value }) => value);
    await admin.ensureTopic({ name });
    await cluster.client.topic(name, utf8).append({ value: 'input' });
    const settings = { ...IDEMPOTENT, 'transactional.id': name };
    const producer = driverOf(client, cluster)('transact', name, settings);
    await producer.until('the offsets', () => producer.lines.includes('open'));
    await sleep(PAUSE_MS);
    expect(await values()).toEqual(['input']);
    await producer.finish();
    expect(await values()).toEqual(['input', 'output']);
    expect((await admin.describeGroup(name)).partitions).toMatchObject([{ lag: 1 }]);
  });
});
