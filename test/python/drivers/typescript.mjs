/** The TypeScript client as a driver of test_behavior.py. */
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { connect, json } from 'logdrive/client';

const [command, name, ...servers] = process.argv.slice(2);
const { TOKEN_FILE } = process.env;

function token() {
  if (!existsSync(TOKEN_FILE)) console.log('no token');
  return readFileSync(TOKEN_FILE, 'utf8');
}

async function handle({ value, signal }) {
  console.log(`began ${value.name}`);
  while (value.waitFor && !existsSync(value.waitFor)) {
    if (signal.aborted) console.log(`lost ${value.name}`);
    signal.throwIfAborted();
    await setTimeout(20);
  }
  if (value.errorChars) throw new Error('x'.repeat(value.errorChars));
}

const options = { heartbeatMs: 1_000, connectTimeoutMs: 60_000, requestTimeoutMs: command === 'append' ? 60_000 : 10_000, ...(TOKEN_FILE && { auth: { token } }) };
for (const server of servers) {
  const client = await connect(server, options);
  const topic = client.topic(name, json());
  if (command === 'append') {
    await topic.append({ value: server });
  } else if (command === 'follow') {
    for await (const { value } of topic.subscribe({ from: 'earliest' })) console.log(value);
  } else {
    process.on('SIGTERM', () => client.drain());
    process.on('SIGUSR2', () => client.drain({ timeoutMs: 0 }));
    await topic.queue('jobs').work(handle, { concurrency: 40 }).closed;
  }
  await client.drain();
}
