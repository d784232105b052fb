/**
 * Appends to streams with etags as `ifVersion`, also with those of records that a move has lost.
 *
 * An etag is accepted if and only if its record is the last of its stream. The committed log decides that, and tells
 * records apart by their values, which are unique.
 */
import type { Folded, Stream, StreamAck } from '../../../../src/client/index.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import { ignoring } from '../../../../src/tools/copy/refusal.ts';
import type { Committed } from '../committed-records.ts';
import type { Region } from '../region.ts';
import type { World } from '../world.ts';

/** The calls that return an etag. */
const SOURCES = ['append', 'info', 'fold'] as const;

interface Tag {
  readonly etag: string;
  readonly record: Committed;
  /** The region that has issued the etag. */
  readonly region: Region;
}

export class EtagWriter {
  readonly #world: World;
  readonly #topic: string;
  readonly #tags: Tag[] = [];
  #made = 0;

  constructor(world: World, topic: string) {
    this.#world = world;
    this.#topic = topic;
  }

  /** Appends a record to a stream, and tries the etags of its lost records before and after that. */
  append(region: Region, name: string): Promise<void> {
    return this.#world.command(region, 'writer', async ({ sdk, random }) => {
      const stream = sdk.topic(this.#topic, utf8).stream(name);
      await this.#tryLost(region, stream);
      const ack = await this.#appendAfterLast(region, stream);
      if (ack === undefined) return;
      const source = random.pick(SOURCES);
      const { etag, version } = source === 'append' ? { ...ack, version: ack.offset } : await stateOf(stream, source);
      const record = this.#recordsOf(region, name).find(({ offset }) => offset === version);
      if (etag !== undefined && record !== undefined) this.#tags.push({ etag, record, region });
      await this.#tryLost(region, stream);
    });
  }

  /** The append has no condition if the stream is new, or if a failed command has left its last record. */
  async #appendAfterLast(region: Region, stream: Stream<string>): Promise<StreamAck | undefined> {
    const last = this.#recordsOf(region, stream.name).at(-1);
    const tag = this.#tags.find(({ record }) => record.value === last?.value);
    if (tag === undefined) return await stream.append(this.#newValue());
    const ack = await this.#try(region, stream, tag);
    if (ack !== undefined && tag.region !== region) this.#world.count('surviving etag accepted');
    return ack;
  }

  async #tryLost(region: Region, stream: Stream<string>): Promise<void> {
    const values = new Set(this.#recordsOf(region, stream.name).map(({ value }) => value));
    for (const lost of this.#tags.filter(({ record }) => record.key === stream.name && !values.has(record.value))) {
      const isAtVersion = (): boolean => this.#recordsOf(region, stream.name).at(-1)?.offset === lost.record.offset;
      const wasAtVersion = isAtVersion();
      await this.#try(region, stream, lost);
      this.#world.count(wasAtVersion && isAtVersion() ? 'etag of a reused offset refused' : 'lost etag refused');
    }
  }

  /** Appends with the etag, and checks the verdict. Resolves with undefined after a conflict. */
  async #try(region: Region, stream: Stream<string>, { etag, record }: Tag): Promise<StreamAck | undefined> {
    const { anomalies } = this.#world;
    const value = this.#newValue();
    const ack = await stream.append(value, { ifVersion: etag }).catch(ignoring('VERSION_CONFLICT'));
    const records = this.#recordsOf(region, stream.name);
    const what = `the etag ${etag} of "${record.value}" in stream ${stream.name}`;
    if (ack === undefined) {
      // The append of a failed command may have arrived late. Then the record is no longer the last one.
      if (records.at(-1)?.value === record.value) anomalies.add('refused-etag', `${what} is refused`);
      return undefined;
    }
    const before = records[records.findIndex((each) => each.value === value) - 1];
    if (before?.value !== record.value)
      anomalies.add('deceived-writer', `${what} is accepted after "${before?.value}" at offset ${before?.offset}`);
    return ack;
  }

  #recordsOf(region: Region, name: string): readonly Committed[] {
    return region.partitionsOf(this.#topic).flatMap(({ records }) => records.filter(({ key }) => key === name));
  }

  #newValue(): string {
    return `seat ${this.#made++}`;
  }
}

function stateOf(stream: Stream<string>, source: 'info' | 'fold'): Promise<Pick<Folded<number>, 'etag' | 'version'>> {
  return source === 'info' ? stream.info() : stream.fold((count) => count + 1, 0);
}
