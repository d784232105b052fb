/** The record and the dead letter of a job keep its options, so a copy in the job's topic would claim its name. */
import { mayHaveOptions } from '../../broker/job-appends.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type AnyBatch, HollowBatch } from '../../protocol/hollow-batch.ts';
import { DEAD_LETTER_HEADER, LogError, OPTIONS_HEADER, optionsIn, recordsOfJobs } from '../../protocol/index.ts';

/** @throws LogError INVALID for such a copy, which could be skipped as a duplicate, or replace a newer job. */
export function expectNoCopiedNames(topic: CatalogTopic | undefined, batch: AnyBatch): void {
  if (topic?.hasJobOptions !== true || batch instanceof HollowBatch || !mayHaveOptions(batch)) return;
  for (const record of recordsOfJobs(batch).records) {
    // A node stores the time of each named job that it accepts.
    const { name, askedMs = 0 } = optionsIn(record, topic.name, crc32c) ?? {};
    if (name === undefined || (askedMs === 0 && !record.headers.some(({ key }) => key === DEAD_LETTER_HEADER)))
      continue;
    const what = `The record is a copy of the job named ${JSON.stringify(name)} in topic "${topic.name}"`;
    const advice = `Redrive or enqueue the job, or append the record without the header \`${OPTIONS_HEADER}\`.`;
    throw new LogError('INVALID', `${what}, so it might never run. ${advice}`, { details: { topic: topic.name } });
  }
}
