// Calls process.nextTick() before and after the collections of an idle process, and prints its inline caches.
import { setTimeout as sleep } from 'node:timers/promises';
import { keepTickShape } from '../../../dist/src/server/tick-shape.js';

async function tick() {
  for (let left = 100; left > 0; left--) process.nextTick(() => undefined);
  await sleep(1);
}

if (process.argv[2] === 'keep') keepTickShape();
await tick();
for (let left = 4; left > 0; left--) globalThis.gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
await tick();
new Function('%DebugPrint(process.nextTick)')();
