/** The thread of bulk-load.ts: fills each topic that it is told, until the next message. */
import { once } from 'node:events';
import { parentPort, workerData } from 'node:worker_threads';
import { type Client, connect } from '../../src/client/index.ts';
import { VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { timed } from '../peers/pace.ts';
import type { BulkResult, BulkSettings } from './bulk-load.ts';

const RECORD_BYTES = 1_024;
/** The default buffer of a producer. */
const BUFFER_BYTES = 32 * 1024 * 1024;
/** The load counts as steady once the producers have filled their buffers, and half of that is acknowledged. */
const RAMP_RECORDS = (1.5 * BUFFER_BYTES) / RECORD_BYTES;

const port = parentPort!;
const { servers, clients: count } = workerData as BulkSettings;
const values = makeValues(VALUES, RECORD_BYTES);
const clients = await Promise.all(
  Array.from({ length: count }, () => connect([...servers], { requestTimeoutMs: 30_000 })),
);

async function load(topic: string): Promise<BulkResult> {
  let isStopped = false;
  port.once('message', () => (isStopped = true));
  let sent = 0;
  const fill = async (client: Client): Promise<void> => {
    const producer = client.topic(topic).producer({ maxBufferedBytes: BUFFER_BYTES });
    while (!isStopped) {
      const hasRoom = producer.enqueue({ value: values[sent++ % VALUES]! });
      if (sent === count * RAMP_RECORDS) port.postMessage('steady');
      if (!hasRoom) await producer.drained();
    }
    await producer.close();
  };
  const { records, seconds } = await timed(() => Promise.all(clients.map(fill)).then(() => sent));
  return { records, megabytesPerSecond: (records * RECORD_BYTES) / seconds / 1e6 };
}

port.postMessage('connected');
for (;;) {
  const [topic] = await once(port, 'message');
  port.postMessage(await load(topic as string));
}
