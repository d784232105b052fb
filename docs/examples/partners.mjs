/** Sends events to partners. One that is down, for an hour or for days, holds up no other one. Ctrl-C ends it. */
import { createServer } from 'node:http';
import { connect, Reject } from 'logdrive/client';
import { webhook } from 'logdrive/webhook';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** Stands for two partners, one of which is down. */
const receiver = createServer(async (request, response) => {
  const body = String(Buffer.concat(await request.toArray()));
  if (request.url === '/north') console.log('north has', body);
  response.writeHead(request.url === '/north' ? 204 : 503).end();
});
await new Promise((resolve) => receiver.listen(0, '127.0.0.1', resolve));
const sendTo = (partner) =>
  webhook({
    url: `http://localhost:${receiver.address().port}/${partner}`,
    secrets: ['whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'],
    allow: ['localhost'],
  });
const send = { north: sendTo('north'), south: sendTo('south') };

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const events = await client.queue('events', {
  share: 'key', // partners take turns, however many events wait for one of them
  backoffMs: [5_000, 5 * MINUTE, 30 * MINUTE, 2 * HOUR, 5 * HOUR, 10 * HOUR],
  maxDeliveries: 1_000, // the age of an event decides, see below
});
for (let id = 1; id <= 100; id++) {
  for (const partner of Object.keys(send)) await events.enqueue({ key: partner, value: { id } });
}

const handle = async (job) => {
  // From here: logdrive queue redrive events events
  if (Date.now() - job.timestamp > 96 * HOUR) throw new Reject('not delivered within four days');
  await send[job.key](job);
};
const worker = events.work(handle, {
  onFailed: (job, error) => console.log(`${job.key} did not get event ${job.value.id}: ${error.message}`),
});

process.once('SIGINT', () => worker.drain());
await worker.closed;
await client.close();
receiver.close();
