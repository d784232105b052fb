/** Prints orders as they come, until Ctrl-C. After a restart it continues where it stopped. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { connect, json } from 'logdrive/client';

const file = 'cursor.txt';
const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
process.once('SIGINT', () => client.close()); // this ends the loop below

const from = existsSync(file) ? readFileSync(file, 'utf8') : 'earliest';
const subscription = client.topic('orders', json()).subscribe({ from });

for await (const { records } of subscription.batches()) {
  for (const { partition, offset, value } of records) console.log(partition, offset, value);
  // Saved after the work: a crash in between repeats a batch, and never skips one.
  writeFileSync(`${file}.new`, subscription.cursor);
  renameSync(`${file}.new`, file);
}
