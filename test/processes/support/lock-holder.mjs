/** Takes a lock again and again, keeps it as long as it can, and prints `has TOKEN` and `lost CODE`. */
import { writeSync } from 'node:fs';
import { connect } from 'logdrive/client';

const [servers, name, sessionMs] = process.argv.slice(2);
const print = (...words) => writeSync(1, `${words.join(' ')}\n`);

// Ends with the test, whatever became of that.
process.stdin
  .on('end', () => process.exit())
  .resume()
  .unref();

const client = await connect(servers, { connectTimeoutMs: 900_000 });
const stop = new AbortController();
process.once('SIGTERM', () => stop.abort());

while (!stop.signal.aborted) {
  const lock = await client.lock(name, { sessionMs: Number(sessionMs), signal: stop.signal });
  print('has', lock.token);
  await new Promise((resolve) => lock.signal.addEventListener('abort', resolve, { once: true }));
  print('lost', lock.signal.reason.code);
  await lock.release();
}
await client.close();
