/** The record and the dead letter of a job keep its options, so a copy in the job's topic would claim its name. */
import { mayHaveOptions } from '../../broker/appends/job-appends.ts';
import { expectNoCopiedName } from '../../broker/appends/job-record.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { type AnyBatch, HollowBatch } from '../../protocol/hollow-batch.ts';
import { recordsOfJobs } from '../../protocol/index.ts';

/** @throws LogError INVALID for such a copy, which could be skipped as a duplicate, or replace a newer job. */
export function expectNoCopiedNames(topic: CatalogTopic | undefined, batch: AnyBatch): void {
  if (topic?.hasJobOptions !== true || batch instanceof HollowBatch || !mayHaveOptions(batch)) return;
  for (const record of recordsOfJobs(batch).records) expectNoCopiedName(topic, record);
}
