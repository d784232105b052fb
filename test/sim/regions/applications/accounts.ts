import { utf8 } from '../../../../src/client/records/codec.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { listOf, none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type Fork, repeat } from './application.ts';

export const TOMBSTONE_RETENTION_MS = 1_000;
/** The number of keys in use at a time. */
const KEYS = 6;
/** Fills a segment several times per second. */
const PADDING = '.'.repeat(700);

export class Accounts implements Application {
  readonly topics: readonly TopicRules[];
  readonly #topic: string;
  readonly #context: ApplicationContext;
  /** The keys whose tombstones were missed, with a warning, after a mirror's recovery point. */
  readonly #excused = new Set<string | undefined>();
  #oldest = 0;
  #made = 0;

  constructor(context: ApplicationContext, topic = 'accounts') {
    this.topics = [{ name: topic, isCompacted: true }];
    this.#topic = topic;
    this.#context = context;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: this.#topic, compaction: { tombstoneRetentionMs: TOMBSTONE_RETENTION_MS } });
  }

  work(it: SimClient): Promise<void> {
    const { random, sdk } = it;
    return repeat(it, 100, () => {
      const record = random.chance(0.15)
        ? { key: `account ${this.#oldest++}`, value: '', isNull: true }
        : { key: `account ${this.#oldest + random.below(KEYS)}`, value: `${this.#made++}${PADDING}` };
      return sdk.topic(this.#topic, utf8).append(record).catch(none);
    });
  }

  moved({ warnings, recoveryMs }: Fork): void {
    if (!warnings.some((line) => line.includes('may have missed tombstones'))) return;
    for (const { key, value, atMs, isAbsent } of this.#context.lineage.recordsOf(this.#topic))
      if (value === '' && isAbsent === true && atMs >= recoveryMs) this.#excused.add(key);
  }

  async check({ sdk }: SimClient): Promise<void> {
    const { world, lineage } = this.#context;
    const read = await listOf(sdk.topic(this.#topic, utf8).subscribe({ to: 'tail' }));
    const expected = new Map(lineage.recordsOf(this.#topic).map(({ key, value }) => [key, value]));
    for (const [key, value] of new Map(read.map((record) => [record.key, record.value]))) {
      if (value !== '' && expected.get(key) === '' && !this.#excused.has(key))
        world.anomalies.add('deleted-key', `${key} was deleted, and is in the copy`);
    }
  }
}
