/**
 * Transfers with @platformatic/kafka: see ../support/applications.ts. This client does not ask for stable offsets, so
 * each input partition has its own transactional id. A new owner first fences the old one, and then reads the position.
 */
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Consumer, Producer } = require('@platformatic/kafka');

/** A transaction stays open this long, so that most faults hit one. */
const OPEN_MS = 300;
const PAUSE_MS = 200;
/** By default, a new producer claims to have the id 0, for which Kafka refuses a used transactional id. */
const NO_ID = { producerId: -1n, producerEpoch: -1 };

const { name, settings, member, bugs } = JSON.parse(process.argv[2]);
const topic = `${name}-in`;
const login = settings['sasl.mechanism'] && {
  tls: { ca: readFileSync(settings['ssl.ca.location']) },
  sasl: { mechanism: 'PLAIN', username: settings['sasl.username'], password: settings['sasl.password'] },
};
// By default, a producer repeats its offsets forever, and always to the coordinator at the time of their fetch.
const retry = { retries: 5, retryDelay: PAUSE_MS };
const options = { clientId: name, bootstrapBrokers: settings['bootstrap.servers'].split(','), ...retry, ...login };
const consumer = new Consumer({
  ...options,
  groupId: name,
  sessionTimeout: member['session.timeout.ms'],
  heartbeatInterval: member['heartbeat.interval.ms'],
  maxWaitTime: 500,
  autocommit: false,
});
/** The producer, the position and the number of transfers of each partition. */
const writers = new Map();
let stream;

async function takeOver(partition) {
  const transactionalId = `${name}-${partition}`;
  // `timeout` is also the timeout of a transaction.
  const producer = new Producer({ ...options, idempotent: true, transactionalId, timeout: 60_000, ...NO_ID });
  const writer = { producer, position: 0n, count: 0 };
  writers.set(partition, writer);
  // The first transaction sends InitProducerId.
  await (await producer.beginTransaction()).cancel();
  const committed = await consumer.listCommittedOffsets({ topics: [{ topic, partitions: [partition] }] });
  const position = committed.get(topic)[partition];
  if (position > 0n) writer.position = position;
  return writer;
}

function send(transaction, ending, messages) {
  const copies = messages.map(({ partition, key, value }) => ({ topic: `${name}-${ending}`, partition, key, value }));
  return transaction.send({ messages: copies });
}

async function writeAndAbort(producer, partition) {
  const transaction = await producer.beginTransaction();
  await send(transaction, 'debits', [{ partition, value: Buffer.from('aborted') }]);
  await (bugs.includes('commits-instead-of-aborting') ? transaction.commit() : transaction.abort());
}

async function transfer(producer, messages) {
  const credits = messages.filter(({ value }) => !bugs.includes('skips-a-credit') || String(value) !== '20');
  const transaction = await producer.beginTransaction();
  await send(transaction, 'debits', messages);
  await send(transaction, 'credits', credits);
  await sleep(OPEN_MS);
  await transaction.addConsumer(consumer);
  await transaction.addOffset({ ...messages.at(-1), ...(bugs.includes('saves-no-progress') && { offset: -1n }) });
  await transaction.commit();
}

/** After a rebalance, the stream repeats the messages from the committed offset on. */
async function handle(partition, messages) {
  try {
    const writer = writers.get(partition) ?? (await takeOver(partition));
    const fresh = [];
    for (const message of messages) {
      if (message.offset > writer.position) throw new Error('another process has had the partition');
      if (message.offset < writer.position) continue;
      fresh.push(message);
      writer.position += 1n;
    }
    if (fresh.length === 0) return;
    if (writer.count++ % 3 === 0) await writeAndAbort(writer.producer, partition);
    await transfer(writer.producer, fresh);
  } catch (error) {
    await writers.get(partition).producer.close();
    writers.delete(partition);
    throw error;
  }
}

async function consume() {
  stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' });
  const closed = new Promise((resolve) => stream.once('close', resolve));
  try {
    for await (const first of stream) {
      const messages = [first];
      while (stream.readableLength > 0) messages.push(stream.read());
      for (const [partition, own] of Map.groupBy(messages, ({ partition }) => partition)) await handle(partition, own);
    }
  } finally {
    // The next stream joins the group again only if it is the only one.
    await closed;
  }
}

function describe(error) {
  return [error.message, ...new Set(error.errors?.map(describe))].join(' ');
}

/** After a failed call, a new stream begins at the committed offsets, and a new producer finds out what happened. */
async function run() {
  for (;;) {
    await consume().catch((error) => console.error(describe(error)));
    await sleep(PAUSE_MS);
  }
}

// A consumer that has failed to join again sends no heartbeats until its next stream begins.
consumer.on('error', (error) => stream?.destroy(error));
process.stdin.resume().on('end', () => process.exit());
run();
