/** Puts the process on virtual time. This module loads once per process, before any module that captures a timer. */
import { ChildProcess } from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import { expect, vi } from 'vitest';
import { VirtualEventLoop } from './event-loop.ts';
import { VirtualNetwork } from './network.ts';
import { watchOutsideWork } from './outside-work.ts';
import { replaceRandomness } from './randomness.ts';
import { replaceTimers } from './timers.ts';

export const loop: VirtualEventLoop = new VirtualEventLoop(watchOutsideWork());
export const reseed: (seed: string) => void = replaceRandomness();
replaceTimers(loop);

const USE_REAL = 'Add this file to test/support/real-time.ts.';
const USE_EVENTUALLY = 'Use eventually() from test/support/eventually.ts.';

/** The errors thrown below. They fail the test even if the code under test catches them. */
export const refusals: Error[] = [];

function refusing(what: string, remedy: string): () => never {
  return () => {
    const error = new Error(`${what} needs real time, but this test runs on virtual time. ${remedy}`);
    refusals.push(error);
    throw error;
  };
}

export const network: VirtualNetwork = new VirtualNetwork();
network.install(refusing('TLS', USE_REAL));
Object.assign(ChildProcess.prototype, { spawn: refusing('A child process', USE_REAL) });
expect.poll = refusing('expect.poll()', USE_EVENTUALLY);
vi.waitFor = refusing('vi.waitFor()', USE_EVENTUALLY);
vi.waitUntil = refusing('vi.waitUntil()', USE_EVENTUALLY);
syncBuiltinESMExports();
