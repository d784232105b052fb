/**
 * The producer and all readers of one system. It reports when they are connected. For each turn that it then
 * receives, it publishes records, one at a time, and answers with the time to the last reader of each.
 */
import { forEachBelow, untilTimeIsUp } from '../peers/pace.ts';
import { type FeedSettings, openFeed } from './feeds.ts';
import type { TurnLength } from './sides.ts';

const CONNECTING_AT_ONCE = 50;

const { size, ...settings } = JSON.parse(process.argv[2]!) as FeedSettings & { readonly size: number };
process.on('disconnect', () => process.exit());
const feed = await openFeed(settings);
let published = 0;
let missing = 0;
let onAllServed = (): void => {};

await forEachBelow(settings.readers, CONNECTING_AT_ONCE, () => {
  let next = 0;
  return feed.follow((value) => {
    const number = new DataView(value.buffer, value.byteOffset).getUint32(0);
    if (number !== next || value.length !== size) throw new Error(`record ${number} where ${next} was due`);
    next++;
    if (--missing === 0) onAllServed();
  });
});

async function publishOne(): Promise<number> {
  const value = Buffer.alloc(size, 'x');
  value.writeUInt32BE(published++);
  missing = settings.readers;
  const begunMs = performance.now();
  const served = new Promise<number>((resolve) => {
    onAllServed = () => resolve(performance.now() - begunMs);
  });
  await feed.publish(value);
  return await served;
}

process.on('message', async ({ records, seconds }: TurnLength) => {
  const times: number[] = [];
  const isTimeLeft = untilTimeIsUp(seconds, 1);
  while (times.length < records || isTimeLeft()) times.push(await publishOne());
  process.send!(times);
});
process.send!([]);
