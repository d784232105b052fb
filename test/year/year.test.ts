/** A year without an operator: once every retention has passed, nothing grows. */
// @module-tag slow
import { expect, test } from 'vitest';
import { AgingNode, type Usage } from './support/aging-node.ts';
import { growthOf } from './support/growth.ts';
import { DAY_MS, PAYMENTS, Shop } from './support/shop.ts';

/** The shop works once a week, and the clock leaps in between. */
const WEEKS = 52;
/** The longest retention that passes is that of the audit: 90 days, and a quarter more. */
const SETTLED_WEEK = 18;
const MIDDLE_WEEK = 35;
/** Counting rows takes seconds. */
const COUNTED_WEEKS = [MIDDLE_WEEK - 5, MIDDLE_WEEK, WEEKS - 5, WEEKS];

test('a steady mix of every feature stops growing, and jobs that wait all year keep their steps', async () => {
  await using node = await AgingNode.start();
  const shop = new Shop(node);
  await shop.open(7 * WEEKS);
  const peaks: [Usage, Usage] = [new Map(), new Map()];
  for (let week = 1; week <= WEEKS; week += 1) {
    await shop.work(week);
    await node.advance(7 * DAY_MS);
    if (week <= SETTLED_WEEK) continue;
    const peak = peaks[week <= MIDDLE_WEEK ? 0 : 1];
    const usage = [...(await node.storage()), ...(COUNTED_WEEKS.includes(week) ? node.memory() : [])];
    for (const [what, amount] of usage) peak.set(what, Math.max(peak.get(what) ?? 0, amount));
  }
  expect.soft(growthOf(...peaks)).toEqual([]);
  expect.soft(peaks[1].get('.transactions: segment files')).toBeLessThanOrEqual(2 * 8);
  expect.soft((await node.client.topic('receipts').tail()).offset).toBe(PAYMENTS * WEEKS);

  await node.idle();
  await shop.endYear();
  await node.advance(21 * DAY_MS);
  await node.idle();
  const weekly = ['plain', 'retry', 'nap', 'ask', 'die', 'with options'].map((kind) => `order ${kind}`);
  weekly.push('mail named', 'mail delayed', 'mail prepared', 'export named');
  expect.soft(Object.fromEntries(shop.done)).toMatchObject({
    ...Object.fromEntries(weekly.map((work) => [work, WEEKS])),
    'order sleep all year': 2,
    'order ask all year': 2,
    'order due next year': 2,
    'export dead all year': 2,
  });
  expect([...shop.stepRuns].filter(([, runs]) => runs !== 1)).toEqual([]);
});
