/** Sends each order to another system, which is a small server in this process. Ctrl-C ends it. */
import { createServer } from 'node:http';
import { connect, json } from 'logdrive/client';
import { webhook } from 'logdrive/webhook';

const receiver = createServer(async (request, response) => {
  const chunks = await request.toArray();
  console.log(request.headers['webhook-id'], String(Buffer.concat(chunks)));
  response.writeHead(204).end();
});
await new Promise((resolve) => receiver.listen(0, '127.0.0.1', resolve));

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
await client.admin.ensureTopic({ name: 'orders', partitions: 2, retention: { maxAgeMs: 7 * 86_400_000 } });
await client.admin.ensureTopic({ name: 'orders.dead', retention: { maxAgeMs: 30 * 86_400_000 } });
await client.admin.ensureQueue({ topic: 'orders', name: 'crm' });

const send = webhook({
  url: `http://localhost:${receiver.address().port}/orders`,
  secrets: ['whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'], // your own: echo "whsec_$(openssl rand -base64 32)"
  allow: ['localhost'], // because it is on this machine, and has no TLS
});
const worker = client.topic('orders', json()).queue('crm').work(send);

process.once('SIGINT', () => client.drain({ timeoutMs: 8_000 }));
await worker.closed;
receiver.close();
