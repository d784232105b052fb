/** The driver of @confluentinc/kafka-javascript: see ../drivers.ts. */
const { KafkaJS } = require('@confluentinc/kafka-javascript');
const { command, commitsByHand, endOfInput, handleRecord, printRecord, run, sendInput, settings, topic } = require('./command-line.cjs');

const kafka = new KafkaJS.Kafka();

async function produce() {
  const producer = kafka.producer(settings);
  await producer.connect();
  await sendInput((messages) => producer.send({ topic, messages }));
  await producer.disconnect();
}

async function consume() {
  const rebalance_cb = ({ code }, partitions) => {
    const event = code === KafkaJS.ErrorCodes.ERR__ASSIGN_PARTITIONS ? 'assigned' : 'revoked';
    console.log(`${event} ${partitions.map(({ partition }) => partition)}`);
  };
  const consumer = kafka.consumer({ 'auto.offset.reset': 'earliest', rebalance_cb, ...settings });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic.startsWith('^') ? new RegExp(topic) : topic] });
  await consumer.run({ eachMessage: async ({ partition, message }) => printRecord(partition, message) });
  await endOfInput();
  await consumer.disconnect();
}

async function handle() {
  const consumer = kafka.consumer({ 'auto.offset.reset': 'earliest', ...settings, 'enable.auto.commit': !commitsByHand });
  const eachMessage = async ({ partition, message }) => {
    await handleRecord(partition, message);
    const offsets = [{ topic, partition, offset: String(Number(message.offset) + 1) }];
    if (commitsByHand) await consumer.commitOffsets(offsets).catch(exitWith);
  };
  await consumer.connect();
  await consumer.subscribe({ topics: [topic] });
  await consumer.run({ eachMessage });
  await endOfInput();
  await consumer.disconnect();
}

/** The client would only log the error of a handler. */
function exitWith(error) {
  console.error(error);
  process.exit(1);
}

async function manage() {
  const admin = kafka.admin(settings);
  await admin.connect();
  const timeout = 60_000;
  const configEntries = [{ name: 'retention.ms', value: '3600000' }];
  if (command === 'create') await admin.createTopics({ topics: [{ topic, numPartitions: 3, configEntries }], timeout });
  else if (command === 'delete') await admin.deleteTopics({ topics: [topic], timeout });
  else console.log(`partitions ${(await admin.fetchTopicMetadata({ topics: [topic], timeout }))[0].partitions.length}`);
  await admin.disconnect();
}

run({ produce, consume, handle, manage });
