/**
 * Keeps process.nextTick() fast after an idle period. Each call builds an object with computed keys. When a process
 * idles, V8 collects the hidden classes that no object has. If it collects those of that object, the next call meets
 * new ones, and V8 gives up optimizing the literal permanently. A call then takes six times as
 * long, and streams make several calls for each request. One object that stays alive keeps its hidden classes.
 */
import { executionAsyncResource } from 'node:async_hooks';

const kept = new Set<object>();

/** Makes every callback of the process pass through async_hooks, so it is only for a node that owns its process. */
export function keepTickShape(): void {
  process.nextTick(() => kept.add(executionAsyncResource()));
}
