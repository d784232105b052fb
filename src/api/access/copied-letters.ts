/** A dead letter keeps the options of its job for a redrive, so a copy in the job's topic would claim the job's name. */
import { mayHaveOptions } from '../../broker/job-appends.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type AnyBatch, HollowBatch } from '../../protocol/hollow-batch.ts';
import { DEAD_LETTER_HEADER, LogError, OPTIONS_HEADER, optionsIn, recordsOfJobs } from '../../protocol/index.ts';

/** @throws LogError INVALID for such a copy, which could be skipped as a duplicate, or replace a newer job. */
export function expectNoNamedLetters(topic: CatalogTopic | undefined, batch: AnyBatch): void {
  if (topic?.hasJobOptions !== true || batch instanceof HollowBatch || !mayHaveOptions(batch)) return;
  for (const record of recordsOfJobs(batch).records) {
    if (!record.headers.some(({ key }) => key === DEAD_LETTER_HEADER)) continue;
    const name = optionsIn(record, topic.name, crc32c)?.name;
    if (name === undefined) continue;
    const what = `The record is a dead letter of the job named ${JSON.stringify(name)} in topic "${topic.name}"`;
    const advice = `Redrive the job, or append the record without the header \`${OPTIONS_HEADER}\`.`;
    throw new LogError('INVALID', `${what}, so it might never run. ${advice}`, { details: { topic: topic.name } });
  }
}
