/** Uses the client in whatever runtime starts this file, and prints what it got back. */
import { connect, json } from 'logdrive/client';

const [server, name] = process.argv.slice(2);
const client = await connect(server);
await client.admin.createTopic({ name, streams: true });
await client.admin.ensureQueue({ topic: name, name: 'work' });
const topic = client.topic(name, json());
const producer = topic.producer();
// The last one needs the large buffers of the socket, and the runtime's checksum where there is one.
await Promise.all([1, 2, 300_000].map((size) => producer.send({ key: 'chat', value: 'ü'.repeat(size) })));

async function sizesOf(records) {
  const sizes = [];
  for await (const { value } of records) if (sizes.push(value.length) === 3) break;
  return sizes;
}
const group = await sizesOf(topic.subscribe({ group: name }));
const stream = await sizesOf(topic.stream('chat').read());
const jobs = [];
await new Promise((resolve) => topic.queue('work').work(({ value }) => void (jobs.push(value.length) === 3 && resolve())));
const error = await client.admin.describeTopic('missing').catch(({ code }) => code);
await client.drain();
console.log(JSON.stringify({ group, stream, jobs: jobs.sort(), error }));
