/**
 * A consumer group on a topic that is trimmed and gets more partitions. It handles every record that survives (P15),
 * and a position that was saved before a recovery point does not go back (P16).
 */
import { utf8 } from '../../../../src/client/records/codec.ts';
import { LogError } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { retry } from '../../clients/operators.ts';
import { SESSION_MS, type Work } from '../../groups/members.ts';
import { none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type NewClient, repeat, runMembers } from './application.ts';

const TOPIC = 'payments';
const GROUP = 'billing';
const PARTITIONS_MAX = 3;

export class Billing implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }];
  readonly #context: ApplicationContext;
  readonly #handled = new Set<string>();
  /** The highest saved position that was seen, by partition. */
  readonly #positions = new Map<number, number>();
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: TOPIC });
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      return { run: () => this.#consume(client, stopping.signal).catch(none), drain: () => stopping.abort() };
    };
    await Promise.all([
      repeat(it, 120, () => this.#write(it)),
      repeat(it, 600, () => this.#watch(it)),
      runMembers({ it, slots: ['biller1', 'biller2'], newClient, workOf }),
    ]);
    await this.#watch(it);
  }

  async check(it: SimClient): Promise<void> {
    const { world, lineage } = this.#context;
    const saved = await positionsIn(it, GROUP);
    for (const [partition, { tail }] of lineage.partitionsOf(TOPIC).entries()) {
      const [next = 0, known = 0] = [saved.get(partition), this.#positions.get(partition)];
      const what = `${GROUP} is at ${TOPIC}/${partition}@${next}`;
      if (next < known) world.anomalies.add('lost-position', `${what}, and was at ${known} at the recovery point`);
      if (next > tail) world.anomalies.add('skipped-record', `${what}, after the tail ${tail}`);
    }
  }

  remaining(): string | undefined {
    const open = this.#context.lineage.recordsOf(TOPIC).find(({ value }) => !this.#handled.has(value));
    return open && `${GROUP} has not handled ${open.value} at ${TOPIC}/${open.partition}@${open.offset}`;
  }

  async #write(it: SimClient): Promise<void> {
    const { random, sdk } = it;
    const partitions = this.#context.lineage.partitionsOf(TOPIC).length;
    if (partitions < PARTITIONS_MAX && random.chance(0.02))
      await retry(it, [], () => sdk.admin.setPartitions(TOPIC, partitions + 1, { anyOrder: true }));
    const partition = random.below(partitions);
    const records = Array.from({ length: random.pick([1, 1, 4]) }, () => ({
      value: `payment ${this.#made++}`,
      partition,
    }));
    await sdk.topic(TOPIC, utf8).appendBatch(records).catch(none);
  }

  async #consume(it: SimClient, signal: AbortSignal): Promise<void> {
    // A trim can be copied before the position that allowed it.
    const options = { group: GROUP, sessionMs: SESSION_MS, saveMs: 200, onTrimmed: 'earliest', signal } as const;
    for await (const { value } of it.sdk.topic(TOPIC, utf8).subscribe(options)) {
      await it.sleep(it.random.below(20));
      this.#handled.add(value);
    }
  }

  /** Notes the saved positions, and sometimes trims what lies before one. */
  async #watch(it: SimClient): Promise<void> {
    for (const [partition, next] of (await positionsIn(it, GROUP).catch(none)) ?? []) {
      const before = this.#positions.get(partition) ?? 0;
      if (next <= before) continue;
      this.#positions.set(partition, next);
      this.#context.world.journal.note(() => this.#positions.set(partition, before));
      if (it.random.chance(0.2)) await it.sdk.admin.trim(TOPIC, next, partition).catch(none);
    }
  }
}

export async function positionsIn({ sdk }: SimClient, group: string): Promise<ReadonlyMap<number, number>> {
  try {
    const { partitions } = await sdk.admin.describeGroup(group);
    return new Map(partitions.map(({ partition, next = 0 }) => [partition, next]));
  } catch (error) {
    if (LogError.is(error) && error.code === 'GROUP_NOT_FOUND') return new Map();
    throw error;
  }
}
