/**
 * Writes to a compacted topic, and checks at the end that each key has the last acknowledged value, or a later one
 * whose outcome is unknown. The general history check does not support compacted topics, because their offsets have
 * gaps.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, LogError } from '../../client/index.ts';
import type { NodeProcess } from './node-process.ts';

const KEYS = 200;
const BATCH_RECORDS = 40;
const FILLER = 'abcdefghij'.repeat(100);
const PAUSE_MS = 20;
const LIMIT = 1_000;

/** Versions of one key that may be the last one. */
interface Expected {
  acked: number;
  readonly unknown: Set<number>;
}

export class KeysLoad {
  readonly #topic: string;
  readonly #client: Client;
  readonly #expected: Expected[] = Array.from({ length: KEYS }, () => ({ acked: -1, unknown: new Set() }));
  #isWriting = true;
  readonly #work: Promise<void>;
  ackedBatches = 0;

  private constructor(topic: string, client: Client) {
    this.#topic = topic;
    this.#client = client;
    this.#work = this.#write();
    // stop() throws the error; until then it must not end the process.
    this.#work.catch(() => undefined);
  }

  static async start(servers: readonly string[], topic: string): Promise<KeysLoad> {
    return new KeysLoad(topic, await connect(servers, { requestTimeoutMs: 20_000 }));
  }

  async stop(): Promise<void> {
    this.#isWriting = false;
    await this.#work;
    await this.#client.close();
  }

  /** Checks the replica of a node. @returns one line per problem. */
  async wrongOn(node: NodeProcess): Promise<string[]> {
    const found = await lastVersions(node, this.#topic);
    return this.#expected.flatMap(({ acked, unknown }, key) => {
      const version = found.get(`k${key}`);
      const isValid = version === acked || (version === undefined ? acked === -1 : unknown.has(version));
      return isValid ? [] : `${node.id}: the last version of k${key} is ${version}, but ${acked} was acknowledged`;
    });
  }

  async #write(): Promise<void> {
    const topic = this.#client.topic(this.#topic);
    for (let version = 0; this.#isWriting; version++) {
      const keys = Array.from({ length: BATCH_RECORDS }, (_, at) => (version * BATCH_RECORDS + at) % KEYS);
      const records = keys.map((key) => ({ key: Buffer.from(`k${key}`), value: Buffer.from(`${version}|${FILLER}`) }));
      const outcome = await topic.appendBatch(records).then(
        () => 'acked',
        (error: unknown) => {
          if (!LogError.is(error)) throw error;
          return error.outcome;
        },
      );
      for (const key of keys) {
        const expected = this.#expected[key]!;
        if (outcome === 'acked') expected.acked = version;
        if (outcome === 'unknown') expected.unknown.add(version);
      }
      if (outcome === 'acked') this.ackedBatches++;
      await sleep(PAUSE_MS);
    }
  }
}

interface RecordsAnswer {
  readonly records: readonly { readonly key: string; readonly value: string }[];
  readonly nextOffset: number;
  readonly tail: number;
}

/** Reads the whole log from one node. */
async function lastVersions(node: NodeProcess, topic: string): Promise<ReadonlyMap<string, number>> {
  const versions = new Map<string, number>();
  for (let offset = 0; ;) {
    const answer = (await node.get(`/v1/topics/${topic}/records?offset=${offset}&limit=${LIMIT}`)) as RecordsAnswer;
    for (const { key, value } of answer.records) {
      const [version, filler] = value.split('|');
      versions.set(key, filler === FILLER ? Number(version) : Number.NaN);
    }
    offset = answer.nextOffset;
    if (offset >= answer.tail) return versions;
  }
}
