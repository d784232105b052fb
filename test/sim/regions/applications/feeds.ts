/**
 * A consumer that keeps its cursor outside the cluster (P4). Each saved cursor must continue exactly if the
 * region has the records before it, and otherwise name the first offset that differs.
 */
import { utf8 } from '../../../../src/client/records/codec.ts';
import { LogError } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, repeat } from './application.ts';

const TOPIC = 'feed';
const UNRELATED = 'feed-other';
const PARTITIONS = [0, 1];
/** How many older cursors are tried after a move, beside the latest. */
const SAMPLES = 4;

interface Saved {
  readonly cursor: string | undefined;
  /** The values before the cursor, by partition. */
  readonly values: readonly (readonly string[])[];
}

export class Feeds implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }, { name: UNRELATED }];
  readonly #context: ApplicationContext;
  readonly #saved: Saved[] = [{ cursor: undefined, values: PARTITIONS.map(() => []) }];
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    for (const { name } of this.topics) await admin.ensureTopic({ name, partitions: PARTITIONS.length });
  }

  async work(it: SimClient): Promise<void> {
    const post = (): Promise<unknown> =>
      it.sdk
        .topic(TOPIC, utf8)
        .append({ partition: it.random.pick(PARTITIONS), value: `post ${this.#made++}` })
        .catch(none);
    const posting = repeat(it, 100, post);
    for (; !it.world.isOver; await it.sleep(20)) await this.#consume(it);
    await posting;
  }

  async #consume({ sdk, process, random }: SimClient): Promise<void> {
    let { cursor: from, values } = this.#saved.at(-1)!;
    const subscription = sdk.topic(TOPIC, utf8).subscribe({ from });
    const leaving = process.env.timers.after(200 + random.below(2_000), () => void subscription.close());
    try {
      for await (const { partition, value } of subscription) {
        values = values.with(partition, [...values[partition]!, value]);
        this.#saved.push({ cursor: subscription.cursor, values });
      }
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'STALE_TOKEN') return none(error);
      const { partition = 0, resumeOffset, resumeFrom } = error.details;
      this.#expect(values, partition, resumeOffset ?? 'unrelated');
      this.#saved.push({
        cursor: resumeFrom,
        values: values.with(partition, values[partition]!.slice(0, resumeOffset)),
      });
    } finally {
      leaving.cancel();
    }
  }

  async check({ sdk }: SimClient): Promise<void> {
    const { random, world } = this.#context;
    const tried = [this.#saved.at(-1)!, ...Array.from({ length: SAMPLES }, () => random.pick(this.#saved))];
    for (const { cursor: from, values } of tried) {
      for (const partition of PARTITIONS.filter((each) => values[each]!.length > 0)) {
        const verdictOf = (topic: string): Promise<Verdict> =>
          sdk
            .topic(topic)
            .read({ from, partition, maxBytes: 1 })
            .then(() => 'continues', refusalOf);
        this.#expect(values, partition, await verdictOf(TOPIC));
        if ((await verdictOf(UNRELATED)) !== 'unrelated')
          world.anomalies.add('wrong-cursor', `${UNRELATED} accepts ${from}`);
      }
    }
  }

  remaining(): string | undefined {
    const { values } = this.#saved.at(-1)!;
    const open = PARTITIONS.find((partition) => `${values[partition]}` !== `${this.#historyOf(partition)}`);
    return open === undefined ? undefined : `the consumer of ${TOPIC}/${open} does not have the records of the log`;
  }

  #expect(values: Saved['values'], partition: number, verdict: Verdict): void {
    const history = this.#historyOf(partition);
    const fork = values[partition]!.findIndex((value, offset) => value !== history[offset]);
    const expected = fork < 0 ? 'continues' : fork;
    if (verdict === expected) return;
    const place = `${TOPIC}/${partition}@${values[partition]!.length}`;
    this.#context.world.anomalies.add('wrong-cursor', `the cursor at ${place} gives "${verdict}", not "${expected}"`);
  }

  #historyOf(partition: number): readonly string[] {
    return this.#context.lineage.partitionsOf(TOPIC)[partition]!.records.map(({ value }) => value);
  }
}

/** What a node says of a cursor. A number is the offset at which to resume. */
type Verdict = 'continues' | 'unrelated' | 'past the tail' | number;

function refusalOf(error: unknown): Verdict {
  if (LogError.is(error) && error.code === 'STALE_TOKEN') return error.details.resumeOffset ?? 'unrelated';
  if (LogError.is(error) && error.code === 'OUT_OF_RANGE') return 'past the tail';
  throw error;
}
