/** Reads the names of jobs from their records, on the leader of their partition. */

import type { CatalogTopic } from '../../../../machines/index.ts';
import type { TopicLog } from '../../../../node/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  OPTIONS_HEADER,
  optionsHeaderOf,
  type StoredOptions,
} from '../../../../protocol/index.ts';
import { readRecords } from '../../dead-letters/letters.ts';
import type { JobName } from '../../jobs/job-names.ts';
import type { Queues } from '../../machine/index.ts';
import type { Carrier } from '../carrying/carrier.ts';
import type { JobAdmission } from './job-admission.ts';

/** The parts of a partition's leader that know the names of jobs. */
export interface NamesLeader {
  readonly groupId: number;
  readonly machine: Queues;
  readonly log: TopicLog;
  readonly admission: JobAdmission;
  readonly carrier: Pick<Carrier, 'read'>;
  readonly isEnded: boolean;
  /** Cancels the jobs at these ascending offsets in each queue in which they neither run nor have a dead letter. */
  dropIdle(offsets: readonly number[]): Promise<void>;
  /** Drops a redriven job with a stream name in each queue, if a later job in its stream has replaced it. */
  dropIfReplaced(offset: number, name: Uint8Array): Promise<void>;
}

export interface NamedRecord extends JobName {
  /** Equal for the records of one name and key. */
  readonly id: string;
  readonly options: StoredOptions;
}

/** Returns undefined if the record is gone. */
export async function readJobRecord({ log, carrier }: NamesLeader, offset: number): Promise<DecodedRecord | undefined> {
  const [found] = await readRecords(log.reads, [offset], 1);
  if (typeof found === 'object') return found;
  const [batch] = (await carrier.read({ offsets: [offset] })).batches;
  return batch && decodeRecords(batch)[0];
}

/**
 * Returns a record that has OPTIONS_HEADER, with these options in it. A header that a caller has written may be shorter
 * than its encoding here. If it would grow by more than `growthBytesMax`, it stays, so that its batch remains readable.
 */
export function withOptions(
  topic: CatalogTopic,
  record: DecodedRecord,
  options: StoredOptions,
  growthBytesMax = 0,
): DecodedRecord {
  const header = optionsHeaderOf(options, topic.name, record.value, crc32c);
  const last = record.headers.findLastIndex(({ key }) => key === OPTIONS_HEADER);
  if (header.value.length > record.headers[last]!.value.length + growthBytesMax) return record;
  const headers = record.headers.map((one, at) => (at === last ? (header as typeof one) : one));
  return { ...record, headers };
}

export function namedRecordOf(record: DecodedRecord, options: StoredOptions | undefined): NamedRecord | undefined {
  if (options?.name === undefined) return undefined;
  const job = { name: options.name, key: options.isNameKey === true ? undefined : record.key };
  return { name: job.name, key: job.key, id: nameIdOf(job), options };
}

export function nameIdOf({ name, key }: JobName): string {
  return key === undefined ? ` ${name}` : `${Buffer.from(key).toString('base64')} ${name}`;
}
