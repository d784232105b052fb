/** The request that stores a schedule in the cluster. */

import { base64Of, headerListOf } from '../../base/record-json.ts';
import { isUnmarked } from '../../protocol/empty-values.ts';
import { type FieldsOf, JOB_OPTION_NAMES, LogError, shown, TIME_MS_MAX } from '../../protocol/index.ts';
import type { Times } from '../../protocol/schedule/index.ts';
import { checkOptions, type OptionNames } from '../connection/options.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';
import { expectUncompacted } from '../records/unmarked.ts';
import { jobOptionsOf } from '../topic/enqueue.ts';
import { type AnyScheduledRecord, contentOf } from './scheduled-record.ts';

/** The times are those of `schedule()`. */
export interface StoredScheduleOptions extends Partial<Times> {
  /** The schedule is finished after this many runs in all. Default: no limit. */
  readonly maxRuns?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** @throws LogError INVALID */
export async function storeFieldsOf(
  directory: TopicDirectory,
  schedule: string,
  { cron, everyMs, timeZone, missed, maxRuns }: StoredScheduleOptions,
  given: AnyScheduledRecord,
): Promise<FieldsOf<'storeSchedule'>> {
  const names = Object.fromEntries(
    ['topic', 'key', 'value', 'isNull', 'headers', ...JOB_OPTION_NAMES].map((name) => [name, true]),
  );
  checkOptions('The record of storeSchedule()', given, names as OptionNames<AnyScheduledRecord>);
  const { topic, record } = contentOf(given);
  if (typeof topic !== 'string') throw new LogError('INVALID', `The topic of a record is ${shown(topic)}.`);
  const { key, value, isNull, headers } = record;
  const json = {
    ...jobOptionsOf(given, key, TIME_MS_MAX),
    keyBase64: key && base64Of(key),
    valueBase64: base64Of(value),
    ...(isNull !== undefined && { isNull }),
    headers: headerListOf(headers),
  };
  await record.checked;
  if (isUnmarked(record)) await expectUncompacted(directory, topic);
  return { schedule, topic, cron, everyMs, timeZone, missed, maxRuns, record: json };
}
