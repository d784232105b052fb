/**
 * Frees dead buffers with cheap collections of the young generation. A bulk load allocates megabytes of buffers but
 * hardly any objects, so V8 never finds that generation full, and repeatedly marks the whole heap instead.
 */
import { performance } from 'node:perf_hooks';
import v8 from 'node:v8';
import { runInNewContext } from 'node:vm';

/** A buffer that survives two collections becomes old, so this exceeds what the tail cache and a window hold. */
const GROWTH_BYTES = 24 * 1024 * 1024;
const CHECK_MS = 5;

/**
 * Changes a flag of V8, so it is only for a node that owns its process.
 * @returns a function to call after each busy tick, or undefined if the runtime does not expose its collector.
 */
export function bufferCollector(): (() => void) | undefined {
  v8.setFlagsFromString('--expose-gc');
  const collect = runInNewContext('globalThis.gc') as typeof globalThis.gc;
  if (collect === undefined) return undefined;
  let checkAtMs = 0;
  let lowestBytes = externalBytes();
  return () => {
    const nowMs = performance.now();
    if (nowMs < checkAtMs) return;
    checkAtMs = nowMs + CHECK_MS;
    const bytes = externalBytes();
    // Another thread frees the buffers, so the lowest value comes some time after a collection.
    lowestBytes = Math.min(lowestBytes, bytes);
    if (bytes - lowestBytes < GROWTH_BYTES) return;
    collect({ type: 'minor' });
    lowestBytes = externalBytes();
  };
}

function externalBytes(): number {
  return v8.getHeapStatistics().external_memory;
}
