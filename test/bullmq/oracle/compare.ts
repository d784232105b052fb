/**
 * Makes each call on both back ends, and compares their views after it. `Date` stands still during a step, so that
 * times are equal too. Every delay, lock and limit lasts for hours, so no stall changes a result.
 */
import { expect, vi } from 'vitest';
import { type Call, show } from './calls.ts';
import { DIFFERENCES, type Step } from './differences.ts';
import { Driver, type Outcome, type View } from './driver.ts';
import type { Both, Side } from './sides.ts';

/** Chooses a call from the view of Redis, or ends the sequence. */
export type NextCall = (view: View) => Call | undefined;
/** Surrounds each call on logdrive. */
export type Fault = (queue: string, call: () => Promise<Outcome>) => Promise<Outcome>;

/** Compares a new queue until the calls end, or a known difference has separated the two sides. */
export async function compare(sides: Both<Side>, queue: string, next: NextCall, fault?: Fault): Promise<void> {
  await using theirs = sides.redis.open(queue);
  await using ours = sides.logdrive.open(queue);
  using _clock = { [Symbol.dispose]: () => void vi.useRealTimers() };
  const [redis, logdrive] = [new Driver(theirs), new Driver(ours)];
  const hasFaults = fault !== undefined;
  const calls: Call[] = [];
  let [before] = await Promise.all([redis.view(), logdrive.view()]);
  for (let call = next(before); call !== undefined; call = next(before)) {
    if (call[0] === 'job' && !redis.knows(call[2])) continue;
    calls.push(call);
    vi.setSystemTime(Math.max(vi.getRealSystemTime(), Date.now() + 1));
    const actual = await (fault?.(queue, () => logdrive.call(call)) ?? logdrive.call(call));
    const expected = isKnownRefusal(actual) ? actual : await redis.call(call);
    const ourView = { ...actual, ...(await logdrive.view()) };
    // A script that fails on a senseless value is half done, so Redis is no oracle from here on.
    if (expected.error?.name === 'ReplyError') return;
    const theirView = { ...expected, ...(await redis.view()) };
    const step: Step = { calls, method: call[1], before, hasFaults, redis: theirView, logdrive: ourView };
    if (DIFFERENCES.some(({ divergesAt }) => divergesAt?.(step))) return;
    const history = calls.map((one, at) => `${at + 1}. ${show(one)}`);
    const where = `${queue} differs from Redis at step ${history.length}:\n${history.join('\n')}\n`;
    expect(masked(step.logdrive, step), where).toEqual(masked(step.redis, step));
    if (DIFFERENCES.some(({ divergesAfter }) => divergesAfter?.(step))) return;
    before = step.redis;
  }
}

function isKnownRefusal({ error }: Outcome): boolean {
  return error?.code === 'UNSUPPORTED' && DIFFERENCES.some(({ refusal }) => refusal?.test(error.message));
}

function masked(view: View, step: Step): View {
  const copy = structuredClone(view);
  for (const { mask } of DIFFERENCES) mask?.(copy, step);
  return copy;
}
