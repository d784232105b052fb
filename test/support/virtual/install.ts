/** Puts the process on virtual time. This module loads once per process, before any module that captures a timer. */
import { ChildProcess } from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import { Server } from 'node:net';
import { expect, vi } from 'vitest';
import { VirtualEventLoop } from './event-loop.ts';
import { watchOutsideWork } from './outside-work.ts';
import { replaceRandomness } from './randomness.ts';
import { replaceTimers } from './timers.ts';

export const loop: VirtualEventLoop = new VirtualEventLoop(watchOutsideWork());
export const reseed: (seed: string) => void = replaceRandomness();
replaceTimers(loop);

const USE_REAL = 'Add this file to test/support/real-time.ts.';
const USE_EVENTUALLY = 'Use eventually() from test/support/eventually.ts.';

function refuse(owner: object, method: string, what: string, remedy: string): void {
  Reflect.set(owner, method, () => {
    throw new Error(`${what} needs real time, but this test runs on virtual time. ${remedy}`);
  });
}

refuse(Server.prototype, 'listen', 'A port', USE_REAL);
refuse(ChildProcess.prototype, 'spawn', 'A child process', USE_REAL);
refuse(expect, 'poll', 'expect.poll()', USE_EVENTUALLY);
refuse(vi, 'waitFor', 'vi.waitFor()', USE_EVENTUALLY);
refuse(vi, 'waitUntil', 'vi.waitUntil()', USE_EVENTUALLY);
syncBuiltinESMExports();
