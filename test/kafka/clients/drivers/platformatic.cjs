/** The driver of @platformatic/kafka: see ../drivers.ts. */
const { PassThrough } = require('node:stream');
const { Admin, Consumer, Producer, stringSerializers } = require('@platformatic/kafka');
const { brokers, command, commitsByHand, endOfInput, handleRecord, printRecord, run, sendInput, settings, topic } = require('./command-line.cjs');

const retries = settings.retries && { retries: Number(settings.retries) };
const options = { ...retries, clientId: 'driver', bootstrapBrokers: brokers };

async function produce() {
  const { 'compression.type': compression = 'none', 'transactional.id': transactionalId } = settings;
  const serializers = stringSerializers;
  const idempotent = settings['enable.idempotence'] === 'true';
  const producer = new Producer({ ...options, idempotent, compression, transactionalId, serializers });
  if (transactionalId) await producer.beginTransaction();
  // A request is retried whole, so it fails forever once its partitions have different leaders.
  const place = settings.partitioner ? { topic } : { topic, partition: 0 };
  await sendInput((messages) => producer.send({ messages: messages.map((message) => ({ ...place, ...message })) }));
  await producer.close();
}

async function consume() {
  const { 'group.id': groupId, 'group.protocol': groupProtocol = 'classic' } = settings;
  const autocommit = Number(settings['auto.commit.interval.ms']) || false;
  const consumer = new Consumer({ ...options, groupId, groupProtocol, maxWaitTime: 500, autocommit });
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' });
  const latest = new Map();
  stream.on('data', (message) => {
    latest.set(message.partition, message);
    printRecord(message.partition, message);
  });
  await endOfInput();
  for (const message of latest.values()) await message.commit();
  await consumer.close(true);
}

async function handle() {
  const { 'group.id': groupId, 'group.protocol': groupProtocol } = settings;
  const consumer = new Consumer({ ...options, groupId, groupProtocol, maxWaitTime: 500, autocommit: !commitsByHand });
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' });
  const closed = endOfInput().then(() => stream.close());
  // An automatic commit covers all fetched records, and a closed stream drops its buffer. So the driver keeps its own.
  const messages = commitsByHand ? stream : stream.pipe(new PassThrough({ objectMode: true, highWaterMark: 2 ** 20 }));
  if (!commitsByHand) stream.on('close', () => messages.end());
  for await (const message of messages) {
    await handleRecord(message.partition, message);
    if (commitsByHand) await message.commit();
  }
  await closed;
  await consumer.close();
}

async function manage() {
  const admin = new Admin(options);
  const configs = [{ name: 'retention.ms', value: '3600000' }];
  if (command === 'create') await admin.createTopics({ topics: [topic], partitions: 3, configs });
  else if (command === 'delete') await admin.deleteTopics({ topics: [topic] });
  else console.log(`partitions ${(await admin.metadata({ topics: [topic] })).topics.get(topic).partitionsCount}`);
  await admin.close();
}

run({ produce, consume, handle, manage });
