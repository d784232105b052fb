/** A test of code that uses KafkaJS, with a broker inside the process of the test: node --test kafkajs.test.mjs */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Kafka } from 'kafkajs';
import { testBroker } from 'logdrive/testing';

/** The code under test. */
async function placeOrder(producer, order) {
  await producer.send({ topic: 'orders', messages: [{ key: order.customer, value: JSON.stringify(order) }] });
}

test('billing gets each order', async (t) => {
  const broker = await testBroker({ kafka: true });
  const kafka = new Kafka({ brokers: broker.kafkaSharedAddress.split(',') });
  const producer = kafka.producer();
  // disconnect() waits for the running fetch, which takes 5 s by default.
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 });
  t.after(async () => {
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
    await broker.stop();
  });
  await Promise.all([producer.connect(), consumer.connect()]);

  await placeOrder(producer, { customer: 'ada', total: 5 });

  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  const { message } = await new Promise((resolve, reject) => consumer.run({ eachMessage: resolve }).catch(reject));
  assert.deepEqual(JSON.parse(message.value), { customer: 'ada', total: 5 });
});
