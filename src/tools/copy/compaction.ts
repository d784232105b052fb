/**
 * Carries the options of compaction to a copy. A cluster below feature level 14 gets the topic without them.
 *
 * Invariant: a copy without `keepsEmpty` never receives an empty value of a source with it, because the value would
 * delete its key there. Both flags are fixed and each batch is checked before it is sent, so a tool that is killed and
 * started again needs no state for this.
 */
import type { TopicSpec } from '../../client/index.ts';
import { hasPlainRecords, LogError, visitKeys } from '../../protocol/index.ts';
import { isTooOld } from '../../protocol/refusals.ts';
import type { TopicSettings } from './topic-settings.ts';

type Options = Pick<TopicSettings, 'compactionOptions'>;

/** Creates a topic, without the options of its compaction if the cluster is too old for them. */
export async function sendOptions<Result>(
  spec: TopicSpec,
  send: (spec: TopicSpec) => Promise<Result>,
  warn: (line: string) => void,
): Promise<Result> {
  try {
    return await send(spec);
  } catch (error) {
    const { keepsEmpty, minLagMs, maxLagMs, ...compaction } = spec.compaction ?? {};
    if ((keepsEmpty ?? minLagMs ?? maxLagMs) === undefined || !LogError.is(error) || !isTooOld(error)) throw error;
    const result = await send({ ...spec, compaction });
    warn(`${spec.name}: the copy cannot store empty values, and has no compaction lags. ${error.message}`);
    return result;
  }
}

export function losesEmptyValues(source: Options, copy: Options): boolean {
  return source.compactionOptions?.keepsEmpty === true && copy.compactionOptions?.keepsEmpty !== true;
}

/** Checks a batch for a copy that loses empty values. @throws LogError INVALID */
export function expectNoEmptyValue(topic: string, partition: number, batch: Uint8Array): void {
  if (!hasPlainRecords(batch)) return;
  visitKeys(batch, ({ isTombstone, isNull, offset }) => {
    if (!isTombstone || isNull === true) return;
    const what = `The record at offset ${offset} of ${topic}/${partition} has an empty value`;
    const remedy = 'Bring the target to feature level 14, delete the topic there, and copy it again.';
    throw new LogError('INVALID', `${what}, which would delete its key in the target. ${remedy}`);
  });
}
