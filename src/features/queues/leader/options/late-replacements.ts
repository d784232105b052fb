/**
 * Keeps a job of an outbox from replacing one that was asked for later. An outbox delivers in the order of its commits,
 * and `check` may commit a transaction minutes after its process has died.
 */
import type { CatalogTopic } from '../../../../machines/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import { type DecodedRecord, encodeRecordBatch } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { storedOptionsOf } from '../../stored-options.ts';
import { type NamedRecord, type NamesLeader, readJobRecord, withOptions } from './named-records.ts';

/** Jobs that were asked for within this time keep the order of their commits, because the clocks of nodes differ. */
const SKEW_MS = 1_000;

/** Returns the batch with `replace` removed from such jobs, or undefined if it has none. */
export async function withoutLateReplacements(
  { env }: QueueContext,
  leader: NamesLeader,
  topic: CatalogTopic,
  {
    records,
    names,
  }: { readonly records: readonly DecodedRecord[]; readonly names: readonly (NamedRecord | undefined)[] },
): Promise<Uint8Array | undefined> {
  const { admission, log } = leader;
  const nowMs = env.clock.nowMs();
  const isLate = (job: NamedRecord | undefined): boolean =>
    job?.options.replace === true && (job.options.askedMs ?? nowMs) + SKEW_MS < nowMs;
  if (!names.some(isLate)) return undefined;
  await admission.reach(log.reads.tail);
  const holderAskedMs = async ({ key, name }: NamedRecord): Promise<number> => {
    const holder = admission.findName(key, name);
    const record = holder?.isTaken === true ? await readJobRecord(leader, holder.offset) : undefined;
    return record === undefined ? 0 : (storedOptionsOf(topic, record)?.askedMs ?? record.timestampMs);
  };
  /** When the newest replacement of each name among the earlier records of the batch was asked for. */
  const newestMs = new Map<string, number>();
  const revised = [...records];
  for (const [index, job] of names.entries()) {
    if (job?.options.replace !== true) continue;
    const { askedMs = nowMs } = job.options;
    if (!isLate(job) || (newestMs.get(job.id) ?? (await holderAskedMs(job))) <= askedMs + SKEW_MS) {
      newestMs.set(job.id, askedMs);
      continue;
    }
    revised[index] = withOptions(topic, records[index]!, { ...job.options, replace: false });
  }
  if (revised.every((record, index) => record === records[index])) return undefined;
  return encodeRecordBatch(revised, { nowMs: 0, crc32c, isStored: true });
}
