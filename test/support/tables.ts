/** Writes and reads the topic `table` as rows of `key=value`. */
import { type Client, utf8 } from '../../src/client/index.ts';
import { crc32c } from '../../src/partition/index.ts';
import { encodeRecordBatch } from '../../src/protocol/index.ts';
import type { TestBroker } from '../../src/testing/index.ts';

export const HOUR_MS = 3_600_000;

/** The value `null` is null, `empty` is marked as not null, and a row may have no key or no value. */
export async function put(client: Client, ...rows: readonly string[]): Promise<void> {
  for (const [key, text] of rows.map((row) => row.split('='))) {
    const value = text === 'null' || text === 'empty' ? { value: '', isNull: text === 'null' } : { value: text! };
    await client.topic('table', utf8).append({ key: key || undefined, partition: 0, ...value });
  }
}

/** Appends empty values without `isNull`, as releases before 0.12.0 did. That works only in process. */
export async function appendUnmarked(client: Client, topic: string, rows: readonly string[]): Promise<void> {
  const records = rows
    .map((row) => row.split('='))
    .map(([key, value]) => ({ key: Buffer.from(key!), value: Buffer.from(value!) }));
  const appender = await client.topic(topic).batchAppender(0);
  await appender.append(encodeRecordBatch(records, { nowMs: 1_000, crc32c }), records.length);
  appender.close();
}

export async function rowsOf(client: Client): Promise<readonly string[]> {
  const rows: string[] = [];
  for await (const { key = '', value, isNull } of client.topic('table', utf8).subscribe({ to: 'tail' })) {
    if (key !== 'last') rows.push(`${key}=${isNull ? 'null' : value}`);
  }
  return rows;
}

/** Lets this much time pass, with several chances for a pass of compaction. */
export async function compactFor(broker: TestBroker, ms: number): Promise<void> {
  const client = broker.client();
  for (let round = 0; round < 4; round++) {
    // The last record of a log is never removed.
    await put(client, `last=${'.'.repeat(2_000)}`);
    await client.admin.snapshot('table', 0);
    await broker.advance(ms / 4);
  }
}
