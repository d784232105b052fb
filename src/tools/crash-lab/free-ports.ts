/**
 * Finds free ports for processes that are started afterwards. Nothing listens on such a port until its process has
 * started, or while it restarts, so being free now is not enough:
 *
 * - The ports are below the ephemeral range of all systems (Linux from 32768, others from 49152), so that no outgoing
 *   connection takes one.
 * - A process takes its ports from blocks that it reserves until it exits, by listening on the first port of each.
 * - It returns each port only once.
 */
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';

const LOWEST = 15_000;
const BLOCK_SIZE = 100;
const BLOCKS = 170;

/** The ports of each reserved block that have not been returned yet. */
const reserved: number[][] = [];

/** @returns `count` consecutive ports on 127.0.0.1. */
export async function freePorts(count: number): Promise<number[]> {
  if (count >= BLOCK_SIZE) throw new RangeError(`cannot reserve more than ${BLOCK_SIZE - 1} consecutive ports`);
  for (;;) {
    const ports = reserved.find((block) => block.length >= count)?.splice(0, count);
    if (ports === undefined) reserved.push(await reserveBlock());
    else if ((await Promise.all(ports.map(isFree))).every(Boolean)) return ports;
  }
}

async function reserveBlock(): Promise<number[]> {
  // With a random start, a process rarely gets the ports of one that has just exited.
  const start = randomInt(BLOCKS);
  for (let step = 0; step < BLOCKS; step++) {
    const first = LOWEST + ((start + step) % BLOCKS) * BLOCK_SIZE;
    const reservation = await tryListen(first);
    if (reservation === undefined) continue;
    reservation.unref();
    return Array.from({ length: BLOCK_SIZE - 1 }, (_, at) => first + 1 + at);
  }
  throw new Error(`no free ports between ${LOWEST} and ${LOWEST + BLOCKS * BLOCK_SIZE}`);
}

async function isFree(port: number): Promise<boolean> {
  const server = await tryListen(port);
  if (server === undefined) return false;
  await once(server.close(), 'close');
  return true;
}

/** @returns undefined if the port is in use. */
async function tryListen(port: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return undefined;
    throw error;
  }
}
