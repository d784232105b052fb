/**
 * Marks the jobs of an outbox whose names have become free again, as enqueue() marks its own. The state of a backup or
 * mirror may be older than its records, and call the earlier job unfinished. It would skip an unmarked job as a
 * duplicate. The mark decides nothing in this log: `admit` still skips a job whose name is taken by then.
 */
import type { CatalogTopic } from '../../../../machines/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import { type DecodedRecord, decodeRecords, encodeRecordBatch } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { type NamedRecord, type NamesLeader, withOptions } from './named-records.ts';

/** How many records are examined between two yields. */
const RECORDS_AT_ONCE = 1_000;
/** What a mark adds to a header. */
const MARK_FIELD_BYTES = '"isChecked":true,'.length;
/** The most that a mark adds to a batch. */
const MARK_BYTES = 24;

/** @param names One element for each record of the batch. */
export async function withReusedNames(
  context: QueueContext,
  { admission, log, machine }: NamesLeader,
  topic: CatalogTopic,
  batch: Uint8Array,
  names: readonly (NamedRecord | undefined)[],
): Promise<Uint8Array> {
  const isFreed = ({ key, name }: NamedRecord): boolean => admission.findName(key, name)?.isTaken === false;
  // A marked job may get its name even if the table is full.
  let room = Math.min(
    admission.namesMax - machine.admitted.taken,
    (context.options.batchBytesMax - batch.length) / MARK_BYTES,
  );
  const seen = new Set<string>();
  let records: DecodedRecord[] | undefined;
  for (const [index, job] of names.entries()) {
    if (index > 0 && index % RECORDS_AT_ONCE === 0) await context.nextTick();
    if (job === undefined || seen.has(job.id)) continue;
    seen.add(job.id);
    // A name that is the key of its record stays taken after its job.
    if (room < 1 || job.options.replace || job.options.isNameKey === true || !isFreed(job)) continue;
    if (records === undefined) {
      // The previous delivery may have taken the name.
      await admission.reach(log.reads.tail);
      records = [...decodeRecords(batch)];
      if (!isFreed(job)) continue;
    }
    records[index] = withOptions(topic, records[index]!, { ...job.options, isChecked: true }, MARK_FIELD_BYTES);
    room -= 1;
  }
  return records === undefined ? batch : encodeRecordBatch(records, { nowMs: 0, crc32c, isStored: true });
}
