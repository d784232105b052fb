/**
 * A consumer in a group, as an application has it. It writes what it does to a file, which survives its death:
 *
 *   handled PARTITION OFFSET MICROSECONDS    one record, after the work
 *   late PARTITION OFFSET MICROSECONDS       the same, but the partition was lost meanwhile
 *   saved                                    the positions of all records above are on the cluster
 *   gained PARTITIONS
 *   lost PARTITIONS                          after the work in hand, and a save
 *   fenced PARTITIONS                        too late for both
 *   ended CODE                               the loop is over, with an error or without
 */
import { openSync, writeSync } from 'node:fs';
import { connect, utf8 } from 'logdrive/client';

const { servers, topic, file, saveEvery, restEvery, ...options } = JSON.parse(process.argv[2]);
const journal = openSync(file, 'a');
const note = (...words) => writeSync(journal, `${words.join(' ')}\n`);

// Ends with the test, whatever became of that.
process.stdin
  .on('end', () => process.exit())
  .resume()
  .unref();

const client = await connect(servers, { connectTimeoutMs: 900_000 });
const subscription = client.topic(topic, utf8).subscribe({
  ...options,
  onGained: (partitions) => note('gained', partitions),
  onLost: (partitions) =>
    note(partitions.some((partition) => subscription.signalOf(partition).aborted) ? 'fenced' : 'lost', partitions),
});
process.once('SIGTERM', () => client.drain());

let handled = 0;
try {
  for await (const { partition, offset } of subscription) {
    const signal = subscription.signalOf(partition);
    if (handled % saveEvery === 0) {
      await subscription.save().then(
        () => note('saved'),
        (error) => note('unsaved', error.code),
      );
    }
    if (handled % restEvery === 0) await new Promise((resolve) => setTimeout(resolve, 1));
    handled++;
    note(signal.aborted ? 'late' : 'handled', partition, offset, process.hrtime.bigint() / 1000n);
  }
  note('ended');
} catch (error) {
  note('ended', error.code);
}
await client.close();
