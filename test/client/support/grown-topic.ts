/** A topic whose keys have older records in the earlier partitions, and newer records in the added ones. */
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished, vi } from 'vitest';
import {
  type Admin,
  type Client,
  type ClientEvent,
  json,
  type LogRecord,
  type Topic,
} from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

const KEYS = 16;

export type Entry = LogRecord<number, string>;

/** The state that a reader has built. Each value is higher than all earlier ones. */
export class Projection {
  readonly latest: Map<string, number> = new Map();
  readonly partitions: Set<number> = new Set();
  /** The records that arrived after a newer record of their key. */
  overtaken = 0;
  count = 0;

  /** Earlier partitions are slower, so that a reader that does not wait is certain to reorder keys. */
  readonly apply = async ({ key, value, partition }: Entry): Promise<void> => {
    await sleep(partition === 0 ? 20 : 1);
    if (value < (this.latest.get(key!) ?? 0)) this.overtaken++;
    this.latest.set(key!, value);
    this.partitions.add(partition);
    this.count++;
  };

  async read(records: AsyncIterable<Entry>): Promise<this> {
    for await (const record of records) await this.apply(record);
    return this;
  }
}

export interface Accounts {
  readonly broker: TestBroker;
  readonly admin: Admin;
  /** Opens the topic, by default on a new client. */
  open(on?: Client): Topic<number, string>;
  /** Appends one record for each key, so many times. */
  write(rounds: number): Promise<void>;
  grow(count: number, rounds?: number): Promise<void>;
  readonly written: Pick<Projection, 'latest' | 'count'>;
  warnings(): string[];
}

export async function startTopic(partitions = 1, nodes: 1 | 3 = 1): Promise<Accounts> {
  const broker = await testBroker({ nodes });
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(async () => {
    await broker.stop();
    vi.restoreAllMocks();
  });
  const client = broker.client();
  await client.admin.createTopic({ name: 'accounts', partitions });
  const open = (on: Client = broker.client()) => on.topic('accounts', json<number>());
  const written = { latest: new Map<string, number>(), count: 0 };
  async function write(rounds: number): Promise<void> {
    for (let at = 0; at < rounds * KEYS; at++) {
      const key = `account ${at % KEYS}`;
      await open(client).append({ key, value: ++written.count });
      written.latest.set(key, written.count);
    }
  }
  async function grow(count: number, rounds = 2): Promise<void> {
    await client.admin.run('setPartitions', {
      topic: 'accounts',
      partitions: count,
      evenIfCompacted: true,
      anyOrder: true,
    });
    await write(rounds);
  }
  const warnings = (): string[] => stderr.mock.calls.map(([text]) => String(text).trim());
  return { broker, admin: client.admin, open, write, grow, written, warnings };
}

/** Has 160 records in partition 0, and then 32 in all partitions. */
export async function grownTopic(count = 2, nodes: 1 | 3 = 1): Promise<Accounts & { readonly tail: number }> {
  const topic = await startTopic(1, nodes);
  await topic.write(10);
  await topic.grow(count);
  await sleep(1_000);
  const { tails } = (await topic.admin.describeTopic('accounts')).growths![0]!;
  return { ...topic, tail: tails![0]! };
}

export function waitsOf(client: Client): ClientEvent[] {
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'held-back') events.push(event);
  })();
  return events;
}
