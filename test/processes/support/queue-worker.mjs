/**
 * A worker of a queue, as an application has it. The value of a record says what its handler does. What it does is
 * written to a file, which survives its death:
 *
 *   began PARTITION/OFFSET MICROSECONDS    a handler has a job
 *   late PARTITION/OFFSET                  the process stalled just before that line
 *   acked PARTITION/OFFSET MICROSECONDS    the cluster has confirmed the settlement
 *   threw PARTITION/OFFSET                 the handler throws: the job comes again, or goes to the dead letters
 *   lost PARTITION/OFFSET                  the worker was silent for too long, and another one gets the job
 *   stalled MICROSECONDS                   from then on, it stood still for so long that its leases may have expired
 *   ended CODE                             with an error or without
 */
import { openSync, writeSync } from 'node:fs';
import { connect, Reject, utf8 } from 'logdrive/client';

const { servers, topic, file, workMs, concurrency, holdMs } = JSON.parse(process.argv[2]);
const journal = openSync(file, 'a');
const note = (...words) => writeSync(journal, `${words.join(' ')}\n`);
const nowUs = () => Number(process.hrtime.bigint() / 1000n);

// A job's signal does not report a lease that expires while its settlement is pending.
const STALL_US = 0.4 * holdMs * 1000;
let awakeUs = nowUs();
function noteStall() {
  const sinceUs = awakeUs;
  awakeUs = nowUs();
  const hasStalled = awakeUs - sinceUs > STALL_US;
  if (hasStalled) note('stalled', sinceUs);
  return hasStalled;
}
setInterval(noteStall, 100).unref();

// Ends with the test, whatever became of that.
process.stdin
  .on('end', () => process.exit())
  .resume()
  .unref();

const client = await connect(servers, { connectTimeoutMs: 900_000 });
const worker = client
  .topic(topic, utf8)
  .queue(topic)
  .work(
    async (job) => {
      const record = `${job.partition}/${job.offset}`;
      note('began', record, nowUs());
      if (noteStall()) note('late', record);
      job.signal.addEventListener('abort', () => note('lost', record));
      if (workMs > 0) await new Promise((resolve) => setTimeout(resolve, workMs));
      if (job.value === 'reject') throw new Reject('as its value says');
      if (job.value === 'fail' || (job.value === 'stumble' && job.deliveries === 1)) {
        note('threw', record);
        throw new Error('as its value says');
      }
      if (job.value === 'return') return;
      await job.ack();
      noteStall();
      note('acked', record, nowUs());
    },
    { concurrency },
  );
process.once('SIGTERM', () => void worker.drain());
await worker.closed.then(
  () => note('ended'),
  (error) => note('ended', error.code),
);
await client.close();
