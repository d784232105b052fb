/** Requests a URL on new connections, and posts each duration. A thread keeps the load's event loop out of it. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';

const PAUSE_MS = 500;

let isLast = false;
parentPort!.once('message', () => {
  isLast = true;
});
while (!isLast) {
  const beganMs = performance.now();
  const [response] = (await once(get(workerData as string, { agent: false }), 'response')) as [IncomingMessage];
  if (response.resume().statusCode !== 200) throw new Error(`${workerData} was answered with ${response.statusCode}`);
  parentPort!.postMessage(performance.now() - beganMs);
  await delay(PAUSE_MS);
}
