/**
 * Appends a job with a stream name that a node of 0.11.0 forwards. Such an append demands a new stream, although the
 * stream may have ordinary records already. If it exists and has no named job, the append is repeated for the version
 * that was searched. This file serves no other release.
 *
 * Crash argument: each attempt is one conditional append, and a refusal writes nothing. The refusal names a committed
 * version, so the search covers it, and any later record makes the next attempt fail.
 */

import type { JobAppend, JobAppendOutcome } from '../../../../broker/appends/job-appends.ts';
import { withoutEffect } from '../../../../broker/reads/without-effect.ts';
import type { Partition } from '../../../../partition/index.ts';
import { decodeRecords, LogError } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import type { NamesLeader } from '../../leader/options/named-records.ts';
import { findHolderInStream } from './name-index.ts';

/** How often the append is repeated before its caller has to back off. */
const REPEATS_MAX = 5;

/** @throws LogError NOT_YET if ordinary records overtake each attempt. */
export async function appendUnlessTaken(
  context: QueueContext,
  leader: NamesLeader,
  { partition, append }: { readonly partition: Partition; readonly append: JobAppend },
  attempt: (append: JobAppend) => Promise<JobAppendOutcome>,
): Promise<JobAppendOutcome> {
  const { batch, producer, demands } = append;
  let appended = await attempt(append);
  for (let [repeats, from] = [0, 0]; appended.outcome.kind === 'version'; repeats += 1) {
    const { actual } = appended.outcome;
    const name = Buffer.from(decodeRecords(batch)[0]!.key!).toString();
    // A job of an outbox may yet turn out to be a duplicate.
    if (actual !== undefined) await withoutEffect(leader.admission.reach(actual + 1));
    const holder = actual === undefined ? undefined : await findHolderInStream(context, leader, name, from);
    // Another copy of this request may have added the job since the refusal.
    if (producer !== undefined && partition.checkProducer(producer).kind === 'known') return await attempt(append);
    if (holder !== undefined) break;
    if (repeats === REPEATS_MAX) {
      throw new LogError('NOT_YET', `Other records of stream ${JSON.stringify(name)} have overtaken the job. Retry.`);
    }
    if (actual !== undefined) from = actual + 1;
    appended = await attempt({ ...append, demands: { ...demands, ifVersion: actual ?? 'new' } });
  }
  return appended;
}
