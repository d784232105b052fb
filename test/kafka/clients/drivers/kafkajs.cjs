/** The driver of KafkaJS: see ../drivers.ts. */
const { readFileSync } = require('node:fs');
const { CompressionTypes, Kafka, logLevel, Partitioners } = require('kafkajs');
const { brokers, command, endOfInput, printRecord, run, sendInput, settings, topic } = require('./command-line.cjs');

const login = settings['sasl.mechanism'] && {
  ssl: { ca: readFileSync(settings['ssl.ca.location']) },
  sasl: {
    mechanism: settings['sasl.mechanism'].toLowerCase(),
    username: settings['sasl.username'],
    password: settings['sasl.password'],
    oauthBearerProvider: async () => ({ value: readFileSync(settings['token.file'], 'utf8') }),
  },
};
const isIdempotent = settings['enable.idempotence'] === 'true';
// The retries of a producer do not cover its connections, so the whole client gets them.
const retry = isIdempotent ? { retries: 1_000, maxRetryTime: 1_000 } : undefined;
const kafka = new Kafka({ brokers, logLevel: logLevel.WARN, connectionTimeout: 60_000, retry, ...login });

async function produce() {
  const transactionalId = settings['transactional.id'];
  const createPartitioner = Partitioners.DefaultPartitioner;
  const idempotence = isIdempotent && { idempotent: true, createPartitioner, retry };
  const producer = kafka.producer({ transactionalId, ...idempotence });
  await producer.connect();
  if (transactionalId) await producer.transaction();
  const compression = settings['compression.type'] === 'gzip' ? CompressionTypes.GZIP : CompressionTypes.None;
  await sendInput((messages) => producer.send({ topic, messages, compression }));
  await producer.disconnect();
}

async function consume() {
  const sessionTimeout = Number(settings['session.timeout.ms'] ?? 30_000);
  const consumer = kafka.consumer({ groupId: settings['group.id'], sessionTimeout, maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition, message }) => printRecord(partition, message) });
  await endOfInput();
  await consumer.disconnect();
}

async function manage() {
  const admin = kafka.admin();
  await admin.connect();
  const configEntries = [{ name: 'retention.ms', value: '3600000' }];
  if (command === 'create') await admin.createTopics({ topics: [{ topic, numPartitions: 3, configEntries }] });
  else if (command === 'delete') await admin.deleteTopics({ topics: [topic] });
  else console.log(`partitions ${(await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length}`);
  await admin.disconnect();
}

run({ produce, consume, manage });
