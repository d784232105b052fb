/** Writes and reads whole topics, with calls that every release has. */
import { type Client, utf8 } from '../../../src/client/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const ALL = { from: 'earliest', to: 'tail', level: 'linearizable' } as const;

interface NewRecord {
  readonly key?: string;
  readonly value: string;
  readonly isNull?: boolean;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface StoredRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: string | undefined;
  readonly value: string;
  readonly timestamp: number;
  readonly headers: readonly string[];
}

export function numbered(count: number, text: string): string[] {
  return Array.from({ length: count }, (_, at) => `${at} ${text}`);
}

export async function write(client: Client, topic: string, records: readonly (NewRecord | string)[]): Promise<void> {
  const producer = client.topic(topic, utf8).producer();
  await Promise.all(records.map((record) => producer.send(typeof record === 'string' ? { value: record } : record)));
  await producer.close();
}

/** Returns the records in the order in which a subscription delivers them. */
export async function deliveredRecords(client: Client, topic: string): Promise<StoredRecord[]> {
  const records = await listOf(client.topic(topic, utf8).subscribe(ALL));
  return records.map(({ partition, offset, key, value, timestamp, headers }) => ({
    partition,
    offset,
    key,
    value,
    timestamp,
    headers: headers.map((header) => `${header.key}=${Buffer.from(header.value)}`),
  }));
}

/** Returns the records by partition and offset. */
export async function recordsOf(client: Client, topic: string): Promise<StoredRecord[]> {
  return (await deliveredRecords(client, topic)).sort((a, b) => a.partition - b.partition || a.offset - b.offset);
}

export async function valuesOf(client: Client, topic: string): Promise<string[]> {
  return (await recordsOf(client, topic)).map(({ value }) => value);
}

/** Waits until a topic has at least `count` records, and returns the values of all. */
export function arrived(client: Client, topic: string, count: number): Promise<string[]> {
  const enough = async (): Promise<string[] | false> => {
    const values = await valuesOf(client, topic);
    return values.length >= count && values;
  };
  return until(`${count} records in ${topic}`, enough);
}

/** Dozens of kinds wait at once, so each of them polls slowly. */
export function until<T>(
  what: string,
  check: () => Promise<T | undefined | false> | T | undefined | false,
): Promise<T> {
  return eventually(check, { what, pollMs: 200 });
}

/** Returns the first complete list. On a busy machine, a node gives up on the partitions that answer late. */
export function answered<T>(what: string, list: () => Promise<readonly T[]>): Promise<readonly T[]> {
  return until(what, list);
}
