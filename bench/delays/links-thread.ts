/** The thread of links.ts: opens one relay for each link, and reports their ports. */
import { parentPort, workerData } from 'node:worker_threads';
import { Relay } from '../../src/tools/crash-lab/relay.ts';
import type { Link } from './links.ts';

async function open({ port, roundTripMs }: Link): Promise<number> {
  const relay = await Relay.open(port);
  relay.delay(roundTripMs / 2);
  return relay.port;
}

parentPort!.postMessage(await Promise.all((workerData as readonly Link[]).map(open)));
