/**
 * Records for later in a backup. They are read before the tails of their topic: what is appended meanwhile comes twice
 * after a restore, and nothing is missing.
 */
import type { Client, Topic } from '../../src/client/index.ts';
import { decodeRecords, type LaterInfo } from '../../src/protocol/index.ts';
import type { BackupCheck, BackupFile } from './reader.ts';
import { isOfPartition, isRefusal } from './refusal.ts';
import type { BackupWriter } from './writer.ts';

const ROWS_MAX = 1_000;
const TEXT_CHARS_MAX = 4 * 1024 * 1024;

/** Whether anything waits for the topic, or may wait in a partition that does not answer. */
export async function hasLater({ admin }: Pick<Client, 'admin'>, topic: string): Promise<boolean> {
  try {
    for await (const _ of admin.listLater(topic)) return true;
    return false;
  } catch (error) {
    // A cluster with older nodes has none.
    if (isRefusal(error, 'UNSUPPORTED')) return false;
    // saveLater() tries again, and its failure does not keep the other records from being saved.
    if (isOfPartition(error)) return true;
    throw error;
  }
}

/** @param at The index of the topic in the plan. */
export async function saveLater({ admin }: Pick<Client, 'admin'>, writer: BackupWriter, at: number): Promise<void> {
  if (writer.check.laterOf(at).isWhole) return;
  let rows: LaterInfo[] = [];
  let chars = 0;
  const write = async (isLast: boolean): Promise<void> => {
    await writer.write({ kind: 'later', later: { topic: at, isLast, rows } });
    [rows, chars] = [[], 0];
  };
  for await (const row of admin.listLater(writer.plan.topics[at]!.name, { batches: true })) {
    rows.push(row);
    chars += row.batch!.length;
    if (rows.length === ROWS_MAX || chars > TEXT_CHARS_MAX) await write(false);
  }
  await write(true);
}

/** @returns how many records wait again. */
export async function restoreLater(
  client: Pick<Client, 'topic'>,
  name: string,
  file: BackupFile,
  { places }: ReturnType<BackupCheck['laterOf']>,
): Promise<number> {
  const topic = client.topic(name);
  // A backup that was resumed has some of them twice.
  const restored = new Set<string>();
  let records = 0;
  for (const place of places) {
    const { block } = await file.read(place);
    if (block.kind !== 'later') continue;
    const rows = block.later.rows.filter(({ id }) => !restored.has(id));
    await Promise.all(
      rows.map(async (row) => {
        records += await waitAgain(topic, row, Buffer.from(row.batch!, 'base64'));
      }),
    );
    for (const { id } of rows) restored.add(id);
  }
  return records;
}

/** Has the records of a batch wait again. @returns how many. */
export async function waitAgain(
  topic: Topic<Uint8Array, Uint8Array>,
  { partition, dueMs }: Pick<LaterInfo, 'partition' | 'dueMs'>,
  batch: Uint8Array,
): Promise<number> {
  const records = decodeRecords(batch).map(({ key, value, headers, timestampMs: timestamp }) => {
    return { key, value, headers, timestamp, partition };
  });
  await topic.appendLater(records, { at: dueMs });
  return records.length;
}
