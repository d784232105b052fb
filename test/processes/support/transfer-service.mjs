/** Books each transfer as a debit, a credit and a job for its receipt. It notes each handled batch in a file. */
import { openSync, writeSync } from 'node:fs';
import { connect, json } from 'logdrive/client';

const { servers, file, exactlyOnce } = JSON.parse(process.argv[2]);
const journal = openSync(file, 'a');

// Ends with the test, whatever became of that.
process.stdin
  .on('end', () => process.exit())
  .resume()
  .unref();

const client = await connect(servers, { connectTimeoutMs: 900_000 });
const [ledger, receipts] = [client.topic('ledger', json()), client.topic('receipts', json())];
// Without automatic saves, every kill shows whether the commits have saved the positions.
const subscription = client.topic('transfers', json()).subscribe({ group: 'bank', sessionMs: 3_000, saveMs: 3_600_000 });
process.once('SIGTERM', () => client.drain());

await subscription.run(
  async (batch) => {
    const append = exactlyOnce ? batch.append : (record) => record.topic.append(record);
    const output = batch.records.flatMap(({ value: { id, from, to, amount } }) => [
      { topic: ledger, key: from, value: { id, amount: -amount } },
      { topic: ledger, key: to, value: { id, amount } },
      { topic: receipts, value: id },
    ]);
    await Promise.all(output.map(append));
    writeSync(journal, 'handled\n');
  },
  { exactlyOnce, concurrency: 4, maxRecords: 10 },
);
