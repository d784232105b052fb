/** Streams that are closed, deleted and trimmed away, and whose names are used again. */
import { utf8 } from '../../../../src/client/records/codec.ts';
import { MARKS } from '../../../../src/partition/streams/index-range.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { listOf, none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, repeat } from './application.ts';

const TOPIC = 'chats';
const PARTITIONS = 2;
const NAMES = ['a', 'b', 'c', 'd', 'e'];

export class Chats implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }];
  readonly #context: ApplicationContext;
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS, streams: true });
  }

  work(it: SimClient): Promise<void> {
    const { random, sdk } = it;
    const topic = sdk.topic(TOPIC, utf8);
    const trim = async (partition: number): Promise<void> =>
      await sdk.admin.trim(TOPIC, (await topic.tail(partition)).offset, partition);
    return repeat(it, 120, () => {
      const stream = topic.stream(random.pick(NAMES));
      if (random.chance(0.08)) return stream.close().catch(none);
      if (random.chance(0.08)) return stream.delete().catch(none);
      if (random.chance(0.04)) return trim(random.below(PARTITIONS)).catch(none);
      return stream.append(`message ${this.#made++}`).catch(none);
    });
  }

  /** Each stream has the records since its name was last freed. */
  async check({ sdk }: SimClient): Promise<void> {
    const { world, lineage } = this.#context;
    const starts = lineage.partitionsOf(TOPIC).map(({ earliest }) => earliest);
    const records = lineage.recordsOf(TOPIC).filter(({ partition, offset }) => offset >= starts[partition]!);
    for (const name of NAMES) {
      this.#checkClosed(name);
      // The lineage has checked the records that are absent.
      const own = records.filter(({ key, isAbsent }) => key === name && isAbsent !== true);
      // A trim frees the name of a closed stream. A copy can have the next stream of that name without the trim.
      const lastEnd = own.findLastIndex(
        ({ mark }, at) => mark === MARKS.delete || (mark === MARKS.close && at < own.length - 1),
      );
      const current = own.slice(lastEnd + 1);
      const expected = current.filter(({ mark }) => mark === MARKS.none).map(({ value }) => value);
      const read = await listOf(sdk.topic(TOPIC, utf8).stream(name).read({ follow: false }));
      const found = read.map(({ value }) => value);
      if (`${found}` !== `${expected}`)
        world.anomalies.add('wrong-stream', `stream ${name} has [${found}], and should have [${expected}]`);
    }
  }

  /** A cluster accepts only the deletion of a closed stream, until it has trimmed the stream's end. */
  #checkClosed(name: string): void {
    const { world, lineage } = this.#context;
    const own = lineage.recordsOf(TOPIC).filter(({ key }) => key === name);
    for (const [at, { mark, offset, isAbsent }] of own.entries()) {
      const next = own[at + 1];
      if (mark !== MARKS.close || isAbsent === true || next === undefined) continue;
      if (next.mark !== MARKS.delete && next.logStart <= offset)
        world.anomalies.add('wrong-stream', `stream ${name} was closed at ${offset}, and continues at ${next.offset}`);
    }
  }
}
