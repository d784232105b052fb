/**
 * Transfers with KafkaJS: see ../support/applications.ts. KafkaJS sends offsets without its member id, so each input
 * partition has its own transactional id. A new owner first fences the old one, and then reads the position.
 */
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Kafka, logLevel, Partitioners } = require('kafkajs');

/** A transaction stays open this long, so that most faults hit one. */
const OPEN_MS = 300;

const { name, settings, member, bugs, continues } = JSON.parse(process.argv[2]);
const topic = `${name}-in`;
const login = settings['sasl.mechanism'] && {
  ssl: { ca: readFileSync(settings['ssl.ca.location']) },
  sasl: { mechanism: 'plain', username: settings['sasl.username'], password: settings['sasl.password'] },
};
const brokers = settings['bootstrap.servers'].split(',');
const retry = { retries: 5, maxRetryTime: 1_000 };
const kafka = new Kafka({ brokers, logLevel: logLevel.ERROR, connectionTimeout: 60_000, retry, ...login });
const consumer = kafka.consumer({
  groupId: name,
  sessionTimeout: member['session.timeout.ms'],
  heartbeatInterval: member['heartbeat.interval.ms'],
  maxWaitTimeInMs: 500,
});
/** The producer, the position and the number of batches of each partition. */
const writers = new Map();

async function takeOver(partition) {
  await writers.get(partition)?.producer.disconnect();
  const transactionalId = `${name}-${partition}`;
  const producer = kafka.producer({ transactionalId, createPartitioner: Partitioners.DefaultPartitioner });
  const writer = { producer, position: 0, count: 0 };
  writers.set(partition, writer);
  await producer.connect();
  // The first transaction sends InitProducerId. Its abort sends nothing, because it is empty.
  await (await producer.transaction()).abort();
  const admin = kafka.admin();
  try {
    await admin.connect();
    const [{ partitions }] = await admin.fetchOffsets({ groupId: name, topics: [topic] });
    writer.position = Math.max(0, Number(partitions.find((each) => each.partition === partition).offset));
  } finally {
    await admin.disconnect();
  }
  return writer;
}

async function writeAndAbort(producer, partition) {
  const transaction = await producer.transaction();
  await transaction.send({ topic: `${name}-debits`, messages: [{ partition, value: 'aborted' }] });
  await (bugs.includes('commits-instead-of-aborting') ? transaction.commit() : transaction.abort());
}

/** Each send() has one partition, because the retry of a send() to several partitions can omit some. */
async function transfer(producer, batch, next) {
  const { partition } = batch;
  const messages = batch.messages.map(({ key, value }) => ({ partition, key, value }));
  const credits = messages.filter(({ value }) => !bugs.includes('skips-a-credit') || String(value) !== '20');
  const transaction = await producer.transaction();
  await transaction.send({ topic: `${name}-debits`, messages });
  await transaction.send({ topic: `${name}-credits`, messages: credits });
  await sleep(OPEN_MS);
  const offset = String(bugs.includes('saves-no-progress') ? 0 : next);
  await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic, partitions: [{ partition, offset }] }] });
  await transaction.commit();
}

async function eachBatch({ batch, resolveOffset }) {
  const { partition } = batch;
  console.log(`batch ${new Date().toISOString()} partition ${partition} offset ${batch.firstOffset()}`);
  try {
    let writer = writers.get(partition) ?? (await takeOver(partition));
    if (writer.count++ % 3 === 0) {
      await writeAndAbort(writer.producer, partition);
      // By default, an abort ends the epoch, and KafkaJS gets the next one only with a new producer.
      if (!continues) writer = Object.assign(await takeOver(partition), { count: writer.count });
    }
    if (Number(batch.firstOffset()) !== writer.position) {
      consumer.seek({ topic, partition, offset: String(writer.position) });
      return;
    }
    writer.position = Number(batch.lastOffset()) + 1;
    await transfer(writer.producer, batch, writer.position);
    resolveOffset(batch.lastOffset());
  } catch (error) {
    // KafkaJS cannot repeat a failed commit. The batch arrives again, and a new producer finds out what happened.
    console.error(`partition ${partition}: ${error.message}`);
    await writers.get(partition).producer.disconnect();
    writers.delete(partition);
  }
}

/** KafkaJS does not repeat the metadata request of subscribe() if its connection closes. */
async function subscribe() {
  await consumer.subscribe({ topic, fromBeginning: true }).catch((error) => {
    if (!error.retriable) throw error;
    return sleep(retry.maxRetryTime).then(subscribe);
  });
}

async function run() {
  await consumer.connect();
  await subscribe();
  await consumer.run({ autoCommit: false, eachBatchAutoResolve: false, eachBatch });
}

/** KafkaJS does not restart a consumer that has failed to find its coordinator, as it can during an election. */
function onCrash({ payload: { restart, error } }) {
  if (restart) return;
  if ((error.cause ?? error).name !== 'KafkaJSGroupCoordinatorNotFound') process.exit(1);
  run();
}

consumer.on(consumer.events.CRASH, onCrash);
process.stdin.resume().on('end', () => process.exit());
run();
