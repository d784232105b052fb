/** Supplies the kinds of records to test/python/test_records.py, because the Python clients need real time. */
import { isDeepStrictEqual } from 'node:util';
import { connect } from '../../../src/client/index.ts';
import { batchOf, toClient, toJson } from './forms.ts';
import { GAPS, leftOf } from './gaps.ts';
import { contentOf, KINDS } from './records.ts';

/** Creates a topic with a record of each kind. @returns a row for each record. */
export async function fillTopic(server: string, name: string): Promise<object[]> {
  await using client = await connect(server, { requestTimeoutMs: 60_000 });
  await client.admin.createTopic({ name, partitions: 1 });
  const appender = await client.topic(name).batchAppender(0);
  const rows: object[] = [];
  for (const [title, kind] of Object.entries(KINDS)) {
    // Python sends and gets plain JSON, whatever codec a batch has.
    if (kind.codec !== undefined) continue;
    const record = contentOf(kind, Buffer.from(`key ${rows.length}`));
    const dated = { ...record, timestamp: record.timestamp ?? 1_000 };
    // Only the client marks an empty value as kept.
    if (record.value?.length === 0) await client.topic(name).append(toClient(dated));
    else await appender.append(batchOf(dated), 1);
    const canSend = isDeepStrictEqual(leftOf(record, [GAPS.headerNames, GAPS.ownTime, GAPS.mapping], 'plain'), record);
    rows.push({ title, canSend, fields: toJson(dated) });
  }
  appender.close();
  return rows;
}
