/**
 * The topics that delayed and prepared records go to, and the operator who changes them meanwhile. One topic gets more
 * partitions and may be switched to streams, one has streams that are closed, and one is deleted and created again.
 */
import type { Prng } from '../../raft/support/prng.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { skipTime } from '../workloads/skip-time.ts';
import type { Arrivals } from './arrivals.ts';

export interface TargetRecord {
  readonly topic: string;
  readonly key: string | undefined;
  readonly value: string;
}

const PARTITIONS_MAX = 3;
/** The number of streams in use at a time. The oldest of them may be closed. */
const STREAMS = 4;
const LOWERED_BATCH_BYTES = 5 * 1024;
/** A record with this padding is accepted at first, and is too large once the limit is lowered. */
const LARGE_PADDING = '.'.repeat(6 * 1024);

export class Targets {
  readonly growing: string;
  readonly chats: string;
  readonly recreated: string;
  /** The acknowledged number of partitions of the growing topic. */
  partitions = 1;
  readonly #arrivals: Arrivals;
  readonly #lowersLimit: boolean;
  #oldestStream = 0;
  /** Incremented when a deletion begins and when it ends, so it is odd during one. */
  #deletions = 0;

  constructor(prefix: string, arrivals: Arrivals, random: Prng) {
    this.growing = `${prefix}growing`;
    this.chats = `${prefix}chats`;
    this.recreated = `${prefix}recreated`;
    this.#arrivals = arrivals;
    this.#lowersLimit = random.chance(0.2);
  }

  async create(it: SimClient): Promise<void> {
    const specs = [{ name: this.growing }, { name: this.chats, streams: true }, { name: this.recreated }];
    await Promise.all(specs.map((spec) => retry(it, ['TOPIC_EXISTS'], () => it.sdk.admin.createTopic(spec))));
  }

  /** Resolves when the faults have ended and the last change is done. */
  async change(it: SimClient): Promise<void> {
    const { random } = it;
    await Promise.all([
      random.chance(0.7) && this.#grow(it),
      random.chance(0.7) && this.#closeStreams(it),
      random.chance(0.4) && this.#recreate(it),
      random.chance(0.5) && skipTime(it),
      this.#lowersLimit && lowerLimit(it),
    ]);
  }

  pickTopic(random: Prng): string {
    return random.pick([this.growing, this.growing, this.chats, this.chats, this.recreated]);
  }

  pickKey(random: Prng): string {
    return `s${this.#oldestStream + random.below(STREAMS)}`;
  }

  /** Makes a few values large in runs that lower the limit. */
  padded(value: string, random: Prng): string {
    return this.#lowersLimit && random.chance(0.03) ? value + LARGE_PADDING : value;
  }

  /**
   * To be called before the records are sent.
   * @returns a function that tells whether the cluster may have dropped one of them by now.
   */
  watch(): (record: TargetRecord) => boolean {
    const deletions = this.#deletions;
    return ({ topic, key }) =>
      (topic === this.recreated && (deletions % 2 === 1 || deletions !== this.#deletions)) ||
      this.#arrivals.isClosed(topic, key);
  }

  async #grow(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    while (this.partitions < PARTITIONS_MAX) {
      await it.sleep(random.below(1_500));
      if (world.isHealed) return;
      await retry(it, [], () => sdk.admin.setPartitions(this.growing, this.partitions + 1, { anyOrder: true }));
      this.partitions += 1;
      it.count('target grown');
      if (random.chance(0.4)) break;
    }
    // The switch is refused if a record has already arrived in a partition that is no longer that of its key.
    const switched = sdk.admin.enableStreams(this.growing).then(() => it.count('target switched to streams'));
    await orUndefined(switched);
  }

  async #closeStreams(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    while (!world.isHealed) {
      await it.sleep(random.below(600));
      await orUndefined(sdk.topic(this.chats).stream(`s${this.#oldestStream}`).close());
      await it.sleep(random.below(600));
      this.#oldestStream += 1;
    }
  }

  async #recreate(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    const name = this.recreated;
    await it.sleep(random.below(2_500));
    if (world.isHealed) return;
    this.#deletions += 1;
    await retry(it, ['TOPIC_NOT_FOUND'], () => sdk.admin.deleteTopic(name));
    await retry(it, ['TOPIC_EXISTS'], () => sdk.admin.createTopic({ name }));
    this.#deletions += 1;
    it.count('target recreated');
  }
}

/** Restarts the nodes one by one with a lower limit for batches. */
async function lowerLimit(it: SimClient): Promise<void> {
  const { world, random } = it;
  await it.sleep(random.below(1_500));
  world.cluster.reconfigured = { batchBytesMax: LOWERED_BATCH_BYTES };
  for (const id of [...world.cluster.nodes.keys()]) {
    if (world.isHealed) return;
    world.cluster.shutDown(id, 10, true);
    await it.sleep(300);
  }
  it.count('limit lowered');
}

/** A value without its padding, for reports. */
export function shortValue(value: string): string {
  return value.replace(LARGE_PADDING, '');
}
