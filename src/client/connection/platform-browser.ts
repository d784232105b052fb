/**
 * Platform for browsers: no Node.js modules, no dependencies, and nothing that a strict content security policy
 * forbids.
 */

import { longTimers } from '../../base/long-timers.ts';
import { VERSION } from '../../base/version.ts';
import { crc32cPortable } from '../../protocol/index.ts';
import { HttpProbe } from './http-probe.ts';
import type { Platform } from './platform.ts';
import { sha256 } from './sha256.ts';
import { openBrowserSocket } from './socket-browser.ts';

/** References to the original functions: tests of an application may replace the global ones with fake timers. */
const { clearInterval, clearTimeout, setInterval, setTimeout } = globalThis;
const monotonicMs = performance.now.bind(performance);

/** The platform of browsers. Only the browser build exports it. */
export const browserPlatform: Platform = {
  // Date stays replaceable: it only sets timestamps.
  clock: { nowMs: () => Date.now(), monotonicMs },
  timers: {
    ...longTimers({
      after(delayMs, fn) {
        const timer = setTimeout(fn, delayMs);
        return { cancel: () => clearTimeout(timer) };
      },
      every(periodMs, fn) {
        const timer = setInterval(fn, periodMs);
        return { cancel: () => clearInterval(timer) };
      },
    }),
    soon: nextTask(),
  },
  random: {
    next: () => crypto.getRandomValues(new Uint32Array(1))[0]! / 2 ** 32,
    bytes: (count: number) => crypto.getRandomValues(new Uint8Array(count)),
  },
  crc32c: crc32cPortable,
  sha256,
  openSocket: (url) => openBrowserSocket(url, probeOf(url)),
  // A worker has no document.
  page: { isHidden: () => globalThis.document?.hidden === true, onWake },
  agent: `logdrive-client/${VERSION} browser`,
  processName: 'browser',
  warn: (line) => console.warn(line),
};

function onWake(fn: () => void): { cancel(): void } {
  const onVisible = (): void => {
    if (!document.hidden) fn();
  };
  globalThis.addEventListener?.('online', fn);
  globalThis.document?.addEventListener('visibilitychange', onVisible);
  return {
    cancel() {
      globalThis.removeEventListener?.('online', fn);
      globalThis.document?.removeEventListener('visibilitychange', onVisible);
    },
  };
}

/** The probes by URL. All clients of a page share them, as they share Firefox's delays. */
const probes = new Map<string, HttpProbe>();

function probeOf(url: string): HttpProbe | undefined {
  const isFirefox = globalThis.navigator?.userAgent?.includes('Firefox/') === true;
  if (isFirefox && !probes.has(url)) probes.set(url, new HttpProbe(url, browserPlatform.clock));
  return probes.get(url);
}

/**
 * Runs functions in the next task, by a message to this page: browsers delay a timeout of 0 by 4 ms, and by 1 s in a
 * hidden tab.
 */
function nextTask(): (fn: () => void) => void {
  // jsdom, in which Jest runs tests of pages, has no MessageChannel.
  if (globalThis.MessageChannel === undefined) return (fn) => void setTimeout(fn, 0);
  const waiting: (() => void)[] = [];
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => waiting.shift()?.();
  // In a test in Node.js an open port would keep the process alive.
  (port1 as { readonly unref?: () => void }).unref?.();
  return (fn) => {
    waiting.push(fn);
    port2.postMessage(undefined);
  };
}
