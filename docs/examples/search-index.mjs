/** Updates a search index when products change. A burst of changes to one product causes one update. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const updates = await client.queue('updates', { partitions: 2, order: 'key' }); // one at a time for a product

/** Stand for your database and your search engine. */
const [prices, index] = [new Map(), new Map()];
let updateCount = 0;

async function setPrice(product, price) {
  prices.set(product, price); // first the change, then its job
  await updates.enqueue({ key: product, name: 'update', value: {}, afterMs: 1_000, replace: true });
}

updates.work(async ({ key: product }) => {
  const price = prices.get(product);
  await sleep(50);
  index.set(product, price);
  updateCount += 1;
});

const changes = Array.from({ length: 500 }, (_, at) => setPrice(`product ${at % 5}`, at));
await Promise.all(changes);
for (const key of prices.keys()) await updates.result({ name: 'update', key });
await client.drain();
console.log(`${changes.length} changes, ${updateCount} updates of the index`);
console.log(`indexed prices: ${[...index.values()].sort().join(', ')}`);
