/** The groups and the transactions of Kafka's clients. */
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, until, valuesOf, write } from '../records.ts';

const PADDING = numbered(3, 'padding '.repeat(3_000));

function kafkaOf(brokers: readonly string[]): Kafka {
  return new Kafka({ brokers: [...brokers], logLevel: logLevel.NOTHING, retry: { retries: 100, maxRetryTime: 500 } });
}

/** Reads as a member of a group, which commits its offset when it leaves. */
async function consumeTo(kafka: Kafka, topic: string, groupId: string, last: string): Promise<string[]> {
  const values: string[] = [];
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200 });
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void values.push(`${message.value}`) });
  await until(`${last} in ${topic}`, () => values.includes(last));
  await consumer.disconnect();
  return values;
}

export const kafkaGroups: Kind = {
  title: "Kafka's groups",
  since: '0.8.0',
  async store({ client: old, kafkaBrokers, name }) {
    const [topic, group] = [name('clicks'), name('analytics')];
    await createTopic(old, { name: topic });
    await write(old, topic, ['a', 'b']);
    await consumeTo(kafkaOf(kafkaBrokers), topic, group, 'b');
    await write(old, topic, ['c']);

    return async ({ client }) => {
      await write(client, topic, ['d']);
      expect(await consumeTo(kafkaOf(kafkaBrokers), topic, group, 'd')).toEqual(['c', 'd']);
    };
  },
};

export const kafkaTransactions: Kind = {
  title: "Kafka's transactions",
  since: '0.10.0',
  async store({ client: old, kafkaBrokers, name }) {
    const [topic, padding, group] = [name('transfers'), name('padding'), name('bank')];
    /** Commits a record with an offset of the group, and leaves the next transaction open. */
    const commitAndBegin = async (value: string, offset: string): Promise<void> => {
      const producer = kafkaOf(kafkaBrokers).producer({
        transactionalId: name('teller'),
        createPartitioner: Partitioners.DefaultPartitioner,
      });
      await producer.connect();
      const first = await producer.transaction();
      await first.send({ topic, messages: [{ value }] });
      await first.sendOffsets({ consumerGroupId: group, topics: [{ topic, partitions: [{ partition: 0, offset }] }] });
      await first.commit();
      // This transaction fills a segment of `.transactions`, so that a snapshot has the producer.
      const second = await producer.transaction();
      for (const value of PADDING) await second.send({ topic: padding, messages: [{ value }] });
      await second.commit();
      await (await producer.transaction()).send({ topic, messages: [{ value: 'open' }] });
      await producer.disconnect();
    };
    for (const each of [topic, padding]) await createTopic(old, { name: each });
    await commitAndBegin('old', '1');

    return async ({ client }) => {
      expect((await client.admin.describeGroup(group)).partitions).toMatchObject([{ topic, next: 1 }]);
      await commitAndBegin('new', '2');
      expect(await valuesOf(client, topic)).toEqual(['old', 'new']);
    };
  },
};
