// Allocates 200 MiB of buffers on a node's timers, and prints the kinds of the collections that were requested.
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { bufferCollector } from '../../../dist/src/server/buffer-collector.js';
import { NodeTimers } from '../../../dist/src/server/node-env.js';

const timers = new NodeTimers(bufferCollector());
const kinds = new Set();
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries()) {
    if ((detail.flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED) === 0) continue;
    kinds.add(detail.kind === constants.NODE_PERFORMANCE_GC_MINOR ? 'young' : 'other');
  }
}).observe({ type: 'gc' });
for (let tick = 0; tick < 100; tick++) {
  timers.soon(() => Buffer.allocUnsafe(2 * 2 ** 20));
  await sleep(6);
}
console.log([...kinds].join());
