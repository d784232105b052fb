/** Keeps job options and carried jobs out of a cluster that would ignore them. */

import { crc32c } from '../../../storage/index.ts';
import type { Client } from '../../client/index.ts';
import { OPTIONS_LEVEL } from '../../protocol/feature-level.ts';
import { LogError, OPTIONS_HEADER, optionsIn, recordsOfJobs } from '../../protocol/index.ts';
import { isRefusal } from './refusal.ts';

/**
 * Raises the feature level of a target for a topic.
 * @param hasJobOptions Whether its leaders must also read the options in its records.
 * @throws LogError UNSUPPORTED
 */
export async function prepareForJobs(
  { admin }: Client,
  topic: string,
  hasJobOptions: boolean,
  ifCopy?: string,
): Promise<void> {
  try {
    await admin.run('importAdmission', { topic, hasJobOptions, ifCopy });
  } catch (cause) {
    if (!isRefusal(cause, 'UNSUPPORTED')) throw cause;
    const what = `Topic "${topic}" has job options, carried jobs or stored schedules, which need feature level ${OPTIONS_LEVEL}`;
    throw new LogError('UNSUPPORTED', `${what} in the target. ${cause.message}`, { details: { topic }, cause });
  }
}

/** A header that is bound to another topic, as in a dead letter, does not count. */
export function hasJobWithOptions(batch: Uint8Array, topic: string): boolean {
  if (!Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(OPTIONS_HEADER)) return false;
  return recordsOfJobs(batch).records.some((record) => optionsIn(record, topic, crc32c) !== undefined);
}
