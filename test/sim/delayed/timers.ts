/** An application that sets timers with appendLater() and cancels some of them, often too late. */

import { utf8 } from '../../../src/client/records/codec.ts';
import type { Later } from '../../../src/client/topic/later.ts';
import { isRefusal, orUndefined, type SimClient } from '../clients/client-world.ts';
import { HOUR_MS, MINUTE_MS } from '../workloads/skip-time.ts';
import type { DelayedCall, DelayedOracle } from './delayed-oracle.ts';
import type { Targets } from './targets.ts';

/** In gaps between two calls of a burst, so that most records become due while others are being accepted. */
const SHORT_DELAYS = [0, 0, 0, 8, 8, 8, 16, 1_000];
const LONG_DELAYS_MS = [2 * MINUTE_MS, 3 * HOUR_MS, 30 * HOUR_MS];
const BURST_MAX = 32;

/** Which timers wait for long. With `growing`, all for that topic do, so that it can be switched to streams. */
export type LongDelays = 'none' | 'some' | 'growing';

export class Timers {
  readonly #it: SimClient;
  readonly #oracle: DelayedOracle;
  readonly #targets: Targets;
  readonly #longDelays: LongDelays;
  /** Acknowledged calls that no cancel is running for. */
  readonly #set: { readonly call: DelayedCall; readonly later: Later }[] = [];
  #made = 0;

  constructor(it: SimClient, oracle: DelayedOracle, targets: Targets, longDelays: LongDelays) {
    this.#it = it;
    this.#oracle = oracle;
    this.#targets = targets;
    this.#longDelays = longDelays;
  }

  /** Makes bursts of concurrent calls, each burst for one topic. */
  async run(): Promise<void> {
    const it = this.#it;
    const { world, random } = it;
    while (!world.isOver) {
      const topic = this.#targets.pickTopic(random);
      const gapMs = random.pick([1, 2, 4]);
      const calls: Promise<void>[] = [];
      for (let left = 1 + random.below(BURST_MAX); left > 0; left -= 1) {
        it.countOperation();
        calls.push(random.chance(0.4) ? this.#cancel(topic) : this.#append(topic, gapMs));
        await it.sleep(random.next() * gapMs);
      }
      await Promise.all(calls);
      await it.sleep(random.below(1_200));
    }
  }

  async #append(topic: string, gapMs: number): Promise<void> {
    const { random, sdk, name, process } = this.#it;
    const targets = this.#targets;
    const isLong =
      this.#longDelays !== 'none' &&
      (random.chance(0.2) || (this.#longDelays === 'growing' && topic === targets.growing));
    const afterMs = Math.floor(
      random.next() * (isLong ? random.pick(LONG_DELAYS_MS) : gapMs * random.pick(SHORT_DELAYS)),
    );
    const at = random.chance(0.3) ? process.env.clock.nowMs() + afterMs : undefined;
    const hasKeys = random.chance(0.8);
    const partition = hasKeys ? undefined : random.below(topic === targets.growing ? targets.partitions : 1);
    const records = Array.from({ length: random.pick([1, 1, 1, 3]) }, () => ({
      topic,
      key: hasKeys ? targets.pickKey(random) : undefined,
      value: targets.padded(`${name}.${this.#made++}`, random),
    }));
    const call = this.#oracle.begin(records, partition, at);
    try {
      const list = records.map(({ key, value }) => ({ key, value, partition }));
      const later = await sdk.topic(topic, utf8).appendLater(list, at === undefined ? { afterMs } : { at });
      this.#oracle.accepted(call, later.id, later.dueMs);
      this.#set.push({ call, later });
      this.#it.count('delayed record accepted');
    } catch (error) {
      if (isRefusal(error)) call.outcome = 'refused';
    }
  }

  async #cancel(topic: string): Promise<void> {
    const candidates = this.#set.filter(({ later }) => later.topic === topic);
    if (candidates.length === 0) return;
    const timer = this.#it.random.pick(candidates.slice(-20));
    this.#set.splice(this.#set.indexOf(timer), 1);
    const isCanceled = await this.#oracle.cancel(timer.call, () => orUndefined(timer.later.cancel()));
    if (isCanceled !== undefined) this.#it.count(isCanceled ? 'delayed record canceled' : 'cancel too late');
    this.#set.unshift(timer);
  }
}
