/**
 * Clients of streams: they append with and without a version, close and delete, and read single streams through any
 * node. In the end the readers that stay must have everything.
 */

import { utf8 } from '../../../src/client/records/codec.ts';
import type { Stream } from '../../../src/client/stream/stream.ts';
import { type ListedStream, LogError } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { useNodes } from './in-process.ts';
import { CHATS_PARTITIONS, CHATS_TOPIC, NAMES } from './names.ts';
import type { StreamCall, StreamOracle, Version } from './stream-oracle.ts';

const WRITERS = 3;
const PACE_MS = 40;
/** The idle time is also the age at which segments are trimmed. Most streams live longer. */
const TRIM_DELETED = { streamIdleMs: 400, trimDeleted: true };
const FATES = [
  ...Array<'append'>(6).fill('append'),
  'decide',
  'decide',
  'decide',
  'read',
  'info',
  'close',
  'delete',
] as const;

/**
 * @param isSwitched The topic has records before it has streams.
 * @param trims Chooses what is trimmed of single streams. Undefined: nothing.
 */
export async function useStreams(
  it: SimClient,
  oracle: StreamOracle,
  newClient: (name: string) => SimClient,
  isSwitched: boolean,
  trims: Prng | undefined,
): Promise<void> {
  const spec = { name: CHATS_TOPIC, partitions: CHATS_PARTITIONS, streams: !isSwitched };
  await retry(it, ['TOPIC_EXISTS'], () => it.sdk.admin.createTopic(spec));
  if (isSwitched) {
    await writeOld(it);
    await retry(it, [], () => it.sdk.admin.enableStreams(CHATS_TOPIC));
  }
  if (oracle.trimsDeleted) await retry(it, [], () => it.sdk.admin.setRetention(CHATS_TOPIC, TRIM_DELETED));
  const writers = Array.from({ length: WRITERS }, (_, at) => new Writer(newClient(`c${at}`), oracle));
  const readers = NAMES.map((name) => new Reader(newClient(`r-${name}`), oracle, name));
  const isRead = Promise.all(readers.map((reader) => reader.run()));
  const trimmed = trims === undefined ? [] : [trimStreams(newClient('trims'), trims)];
  if (!oracle.trimsDeleted) trimmed.push(trim(it));
  await Promise.all([...writers.map((writer) => writer.run()), useNodes(it, oracle), ...trimmed]);
  for (const reader of readers) reader.finish();
  await isRead;
  await compareList(it, oracle);
  await Promise.all([...writers, ...readers].map(({ client }) => client.sdk.close()));
}

async function writeOld({ sdk, random, world }: SimClient): Promise<void> {
  const topic = sdk.topic(CHATS_TOPIC, utf8);
  for (let left = 1 + random.below(60); left > 0 && !world.isOver; left -= 1) {
    try {
      await topic.append({ key: random.pick(NAMES), value: `old.${left}` });
    } catch (error) {
      failure(error);
    }
  }
}

function versionOf(etag: string | undefined): Version | undefined {
  return etag === undefined || etag === 'new' ? etag : Number(etag.split('-')[1]);
}

class Writer {
  readonly client: SimClient;
  readonly #oracle: StreamOracle;
  #made = 0;
  /** What it believes the streams to be at. */
  readonly #etags = new Map<string, string>();

  constructor(client: SimClient, oracle: StreamOracle) {
    this.client = client;
    this.#oracle = oracle;
  }

  async run(): Promise<void> {
    const { world, random } = this.client;
    while (!world.isOver) {
      await this.client.sleep(random.below(2 * PACE_MS));
      this.client.countOperation();
      const name = random.pick(NAMES);
      const stream = this.client.sdk.topic(CHATS_TOPIC, utf8).stream(name);
      const what = random.pick(FATES);
      const call = this.#oracle.begin(name);
      try {
        if (what === 'append') await this.#append(call, stream, undefined);
        else if (what === 'decide') await this.#append(call, stream, this.#etags.get(name) ?? 'new');
        else if (what === 'read') await this.#read(call, stream);
        else if (what === 'info') await this.#describe(call, stream);
        else if (what === 'close') await stream.close().then(() => this.#oracle.closed(call));
        else await stream.delete().then(() => this.#oracle.gone(call));
        this.#count(what);
      } catch (error) {
        failure(error);
        if (LogError.is(error) && error.code === 'NOT_FOUND') this.#oracle.gone(call);
      }
    }
  }

  async #append(call: StreamCall, stream: Stream<string>, etag: string | undefined): Promise<void> {
    const { random, name } = this.client;
    const ifVersion = versionOf(etag);
    const values = Array.from({ length: random.pick([1, 1, 1, 3]) }, () => `${name}.${this.#made++}`);
    // A long first value makes the batch large enough to be read from disk in two parts.
    if (values.length > 1) values[0] = values[0]!.padEnd(2_100, '.');
    const close = random.chance(0.03);
    this.#oracle.appending(values, ifVersion);
    try {
      const { offset, etag: next } = await stream.appendBatch(values, { ifVersion: etag, close });
      this.#oracle.appended(call, values, offset === undefined || !close ? offset : offset - 1);
      if (next !== undefined) this.#etags.set(stream.name, next);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.outcome === 'none') this.#oracle.refused(call, values, ifVersion, error);
      if (error.code === 'VERSION_CONFLICT') {
        this.#etags.set(stream.name, error.details.etag!);
        this.#count('conflict');
      }
      if (error.code === 'CLOSED_STREAM') this.#count('closed');
      throw error;
    }
  }

  async #read(call: StreamCall, stream: Stream<string>): Promise<void> {
    const known = versionOf(this.#etags.get(stream.name));
    const after = known === 'new' || this.client.random.chance(0.5) ? undefined : known;
    const seen: { offset: number; value: string | undefined }[] = [];
    for await (const { offset, value } of stream.read({ after, follow: false })) {
      this.#oracle.saw(stream.name, seen.at(-1)?.offset ?? after, { offset, value });
      seen.push({ offset, value });
    }
    this.#oracle.sawAll(call, after, seen);
  }

  async #describe(call: StreamCall, stream: Stream<string>): Promise<void> {
    const info = await stream.info();
    if (info.isDeleted === true) this.#oracle.gone(call);
    else this.#oracle.described(call, info);
    this.#etags.set(stream.name, info.etag);
  }

  #count(what: string): void {
    const { done } = this.client.world;
    done[`stream ${what}`] = (done[`stream ${what}`] ?? 0) + 1;
  }
}

/** Follows one stream, with pauses in which it is not connected. */
class Reader {
  readonly client: SimClient;
  readonly #oracle: StreamOracle;
  readonly #name: string;
  #after: number | undefined;
  #isLast = false;

  constructor(client: SimClient, oracle: StreamOracle, name: string) {
    this.client = client;
    this.#oracle = oracle;
    this.#name = name;
  }

  /** No more records come: it ends when it has all of them. */
  finish(): void {
    this.#isLast = true;
  }

  async run(): Promise<void> {
    const { random } = this.client;
    while (!this.#isLast || !this.#isAtEnd) {
      const leaving = new AbortController();
      const stay = this.#stay(leaving);
      try {
        await this.#follow(leaving.signal);
      } catch (error) {
        const { kind } = failure(error);
        if (kind === 'trimmed') this.#after = undefined;
      }
      leaving.abort();
      await stay;
      await this.client.sleep(random.below(200));
    }
  }

  get #isAtEnd(): boolean {
    return this.#oracle.isAtEnd(this.#name, this.#after);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const stream = this.client.sdk.topic(CHATS_TOPIC, utf8).stream(this.#name);
    for await (const record of stream.read({ after: this.#after, signal })) {
      this.#oracle.saw(this.#name, this.#after, record);
      this.#after = record.offset;
    }
  }

  /** Leaves after a while, but in the end only with the last record. */
  async #stay(leaving: AbortController): Promise<void> {
    const { scheduler } = this.client.process;
    const leavesAtMs = scheduler.nowMs + 200 + this.client.random.below(3_000);
    while (!leaving.signal.aborted) {
      await this.client.sleep(50);
      if (this.#isLast ? this.#isAtEnd : scheduler.nowMs >= leavesAtMs && !this.client.world.isHealed) leaving.abort();
    }
  }
}

/** Now and then, some of the oldest records. */
async function trim(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(5_000));
    const partition = random.below(CHATS_PARTITIONS);
    try {
      const { earliest, offset } = await sdk.topic(CHATS_TOPIC).tail(partition);
      const before = earliest + random.below(1 + Math.floor((offset - earliest) / 2));
      await sdk.admin.trim(CHATS_TOPIC, before, partition);
    } catch (error) {
      failure(error);
    }
  }
}

/** Now and then, some or all records of one stream. */
async function trimStreams(it: SimClient, random: Prng): Promise<void> {
  const { world, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(600));
    const stream = sdk.topic(CHATS_TOPIC, utf8).stream(random.pick(NAMES));
    try {
      const { version, earliest } = await stream.info();
      await stream.trim(earliest + random.below(Math.max(0, version - earliest) + 2));
      world.done['stream trim'] = (world.done['stream trim'] ?? 0) + 1;
    } catch (error) {
      failure(error);
    }
  }
  await sdk.close();
}

async function compareList(it: SimClient, oracle: StreamOracle): Promise<void> {
  await retry(it, [], async () => {
    const listed: ListedStream[] = [];
    for await (const stream of it.sdk.admin.listStreams(CHATS_TOPIC)) listed.push(stream);
    oracle.listed(listed);
  });
}
