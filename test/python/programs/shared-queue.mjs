/** The TypeScript half of test_cluster.py: shared-queue.mjs TOPIC append|work|hang */
import { setTimeout } from 'node:timers/promises';
import { connect, json } from 'logdrive/client';

const [name, mode] = process.argv.slice(2);
const client = await connect(process.env.LOGDRIVE_SERVER);
const topic = client.topic(name, json());

if (mode === 'append') {
  const producer = topic.producer();
  for (let number = 0; number < 500; number++) producer.enqueue({ key: `Zoë ${number % 50}`, value: `ts-${number}` });
  await producer.close();
  await client.close();
} else {
  const handle = async ({ value }) => {
    console.log(value);
    await setTimeout(mode === 'hang' ? 600_000 : 20);
  };
  await topic.queue('jobs').work(handle, { concurrency: 2 }).closed;
}
