/** Ends a process whose main thread spins. It counts CPU time, because a busy machine can delay any run. */
import { Worker } from 'node:worker_threads';

/** The signal that ends the process. */
export const HANG_SIGNAL = 'SIGALRM';

const THREAD = `
  const { parentPort, workerData: limitMs } = require('node:worker_threads');
  let start = process.cpuUsage();
  parentPort.on('message', () => (start = process.cpuUsage()));
  setInterval(() => {
    const { user, system } = process.cpuUsage(start);
    if ((user + system) / 1000 > limitMs) process.kill(process.pid, '${HANG_SIGNAL}');
  }, 1000);
`;

/** Returns the function that reports progress, which starts the limit again. */
export function startWatchdog(limitMs: number): () => void {
  const thread = new Worker(THREAD, { eval: true, workerData: limitMs });
  thread.unref();
  return () => thread.postMessage('progress');
}
