/** All clients' producers, and a group of librdkafka and Java, keep running while each node stops and returns. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { eventually } from '../../support/eventually.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import { WAIT_MS } from '../support/program.ts';
import {
  CLIENTS,
  type ClientName,
  driverOf,
  HAS_CLIENTS,
  IDEMPOTENT,
  LASTING_MEMBER,
  MAIN_CLIENTS,
  printed,
  untilShared,
} from './drivers.ts';

const PARTITIONS = 6;
const RECORDS_PER_PHASE = 100;
const RETRYING = { acks: -1, retries: 1_000 };
/** The other clients are not idempotent, or reuse sequence numbers after a failure, and may store a record twice. */
const EXACT_PRODUCERS: readonly string[] = [...MAIN_CLIENTS, '@confluentinc/kafka-javascript', 'kcat', 'franz-go'];
const PRODUCERS: readonly (readonly [label: string, client: ClientName, settings: Properties])[] = [
  ...CLIENTS.map((name) => [name, name, name === 'Sarama' || name === 'kafka-go' ? RETRYING : IDEMPOTENT] as const),
  // This version asks for metadata as KafkaJS does.
  ['Sarama-2.0', 'Sarama', { ...RETRYING, version: '2.0.0' }],
];

test.skipIf(!HAS_CLIENTS).for(['SIGKILL', 'SIGTERM'] as const)(
  '%s of each node loses and doubles nothing, and causes no rebalance',
  async (signal) => {
    await using cluster = await ListenerCluster.start({ nodes: 3 });
    const { admin } = cluster.client;
    await admin.ensureTopic({ name: 'orders', partitions: PARTITIONS });
    const settings = { 'group.id': 'billing', ...LASTING_MEMBER };
    const members = MAIN_CLIENTS.map((client) => driverOf(client, cluster)('consume', 'orders', settings));
    const producers = PRODUCERS.map(([, client, own]) => driverOf(client, cluster)('produce', 'orders', own));
    const acknowledging = producers.filter((_, at) => PRODUCERS[at]![1] !== 'kcat');
    await untilShared(members, PARTITIONS);
    const revocations = (): string[][] => members.map((member) => member.events('revoked'));
    const revokedBefore = revocations();

    const keys: string[] = [];
    const send = async (): Promise<void> => {
      for (let count = 0; count < RECORDS_PER_PHASE; count++) {
        await sleep(5);
        keys.push(String(keys.length));
        for (const [at, producer] of producers.entries()) producer.write([`${keys.at(-1)} ${PRODUCERS[at]![0]}`]);
      }
    };
    const sendAndWait = async (): Promise<void> => {
      await send();
      for (const producer of acknowledging) {
        await producer.until(`${keys.length} acknowledgments`, () => producer.events('acked').length === keys.length);
      }
    };
    for (const node of cluster.nodes) {
      const lead = (): Promise<boolean> => admin.transferLeader('orders', 0, node.id).then(() => true);
      await eventually(lead, { what: `${node.id} to lead a partition`, timeoutMs: WAIT_MS });
      await sendAndWait();
      // The signal finds records in flight.
      await send();
      node.signal(signal);
      await sendAndWait();
      expect(await node.exited(WAIT_MS)).toMatchObject(signal === 'SIGKILL' ? { signal } : { code: 0 });
      await Promise.all([cluster.startNode(node), sendAndWait()]);
    }
    for (const producer of producers) await producer.finish();

    const stored = await cluster.read('orders');
    for (const [client] of PRODUCERS) {
      const own = stored.filter(({ value }) => value === client);
      expect(new Set(own.map(({ key }) => key)), client).toEqual(new Set(keys));
      if (!EXACT_PRODUCERS.includes(client)) continue;
      expect(own.length, client).toBe(keys.length);
      expect(own, client).toEqual(own.toSorted((a, b) => a.partition - b.partition || Number(a.key) - Number(b.key)));
    }
    const consumed = (): string[] => members.flatMap((member) => member.events('record'));
    const isDone = async (): Promise<boolean> => {
      const { partitions } = await admin.describeGroup('billing');
      return consumed().length >= stored.length && partitions.filter(({ lag }) => lag === 0).length === PARTITIONS;
    };
    await Promise.all(members.map((member) => member.until('the group to commit everything', isDone)));
    expect(revocations()).toEqual(revokedBefore);
    expect(consumed().sort()).toEqual(stored.map(printed).sort());
  },
);
