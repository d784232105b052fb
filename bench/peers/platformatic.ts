/** Kafka through @platformatic/kafka. */
import { setTimeout as delay } from 'node:timers/promises';
import { batchRecords, IN_SYNC_MIN, type KafkaSettings, REPLICAS } from './kafka.ts';
import { inLanes, timed } from './pace.ts';
import type { Driver } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';

const BATCHES_IN_FLIGHT = 5;
const FETCH_BYTES = 10 * 1024 * 1024;
const CREATE_TRIES = 100;
const CREATE_RETRY_MS = 300;

// The types of the library that are used here.
interface Closable {
  close(force?: boolean): Promise<void>;
}
interface Producer extends Closable {
  send(request: {
    acks: number;
    messages: readonly { topic: string; value: Buffer; partition?: number }[];
  }): Promise<unknown>;
}
interface Consumer extends Closable {
  consume(request: object): Promise<AsyncIterable<unknown> & Closable>;
}
interface Admin extends Closable {
  createTopics(request: object): Promise<unknown>;
  deleteTopics(request: object): Promise<unknown>;
  metadata(request: object): Promise<{
    readonly topics: ReadonlyMap<
      string,
      { readonly partitions: Readonly<Record<number, { readonly leader: number }>> }
    >;
  }>;
}
interface Library {
  readonly Admin: new (options: object) => Admin;
  readonly Producer: new (options: object) => Producer;
  readonly Consumer: new (options: object) => Consumer;
}

export async function openPlatformatic({ brokers }: KafkaSettings, tools: PeersDir): Promise<Driver> {
  const { Admin, Producer, Consumer } = await tools.load<Library>('@platformatic/kafka');
  // Short retry delays without a limit, so that a failover shows the time of the brokers.
  const common = { clientId: 'bench', bootstrapBrokers: [...brokers], retries: 500, retryDelay: 50 };
  const admin = new Admin(common);
  let groups = 0;
  const acks = -1;
  const createTopic = async (topic: string, partitions = 1): Promise<void> => {
    const configs = [{ name: 'min.insync.replicas', value: String(IN_SYNC_MIN) }];
    for (let attempt = 1; ; attempt++) {
      try {
        await admin.createTopics({ topics: [topic], partitions, replicas: REPLICAS, configs });
        return;
      } catch (error) {
        // Topics with three replicas are rejected until all brokers have registered.
        if (attempt === CREATE_TRIES) throw error;
        await delay(CREATE_RETRY_MS);
      }
    }
  };
  return {
    createTopic,
    createPartitions: createTopic,
    async deleteTopic(topic) {
      await admin.deleteTopics({ topics: [topic] });
    },
    async sender(topic) {
      const producer = new Producer(common);
      return {
        send: (value) => producer.send({ acks, messages: [{ topic, value: Buffer.from(value) }] }),
        close: () => producer.close(true),
      };
    },
    async produce(topic, { values, seconds }) {
      const producer = new Producer(common);
      const messages = values.map((value) => ({ topic, value: Buffer.from(value) }));
      const batch = Array.from({ length: batchRecords(values[0]!.length) }, (_, n) => messages[n % messages.length]!);
      await producer.send({ acks, messages: [messages[0]!] });
      const result = await inLanes(BATCHES_IN_FLIGHT, seconds, async () => {
        await producer.send({ acks, messages: batch });
        return batch.length;
      });
      await producer.close(true);
      return result;
    },
    // A broker serves the requests of a connection one at a time. So the records of many partitions share a request, as
    // they do in the Java producer.
    async spread(topic, partitions, { values, seconds }) {
      const all = Array.from({ length: partitions }, (_, partition) => {
        return { topic, partition, value: Buffer.from(values[partition % values.length]!) };
      });
      const lanes = Array.from({ length: Math.min(BATCHES_IN_FLIGHT, partitions) }, (_, lane) => ({
        producer: new Producer(common),
        messages: all.filter(({ partition }) => partition % BATCHES_IN_FLIGHT === lane),
      }));
      const send = async (lane: number): Promise<number> => {
        const { producer, messages } = lanes[lane]!;
        await producer.send({ acks, messages });
        return messages.length;
      };
      await Promise.all(lanes.map((_, lane) => send(lane)));
      const result = await inLanes(lanes.length, seconds, (_, lane) => send(lane));
      await Promise.all(lanes.map(({ producer }) => producer.close(true)));
      return result;
    },
    async consume(topic, records) {
      const consumer = new Consumer({ ...common, groupId: `${topic}-${groups++}`, maxBytes: FETCH_BYTES });
      try {
        // Resolves when the consumer has joined its group, which depends on timers. The measurement starts then.
        const stream = await consumer.consume({ topics: [topic], mode: 'earliest', autocommit: false });
        return await timed(async () => {
          let read = 0;
          for await (const _ of stream) {
            read++;
            if (read === records) break;
          }
          return read;
        });
      } finally {
        await consumer.close(true);
      }
    },
    async leader(topic) {
      const { topics } = await admin.metadata({ topics: [topic], forceUpdate: true });
      const leader = topics.get(topic)?.partitions[0]?.leader ?? -1;
      return leader < 1 ? undefined : leader - 1;
    },
    close: () => admin.close(),
  };
}
