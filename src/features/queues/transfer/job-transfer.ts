/** The operations that export and import the jobs of a queue, from any node. The partition's leader does the work. */
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import {
  EXPORTED_STATES,
  type ExportedJob,
  FIELD_CHECKS,
  type FieldsOf,
  type FinishedJobs,
  firstChars,
  integerOf,
  JOB_OUTCOMES,
  type JobExport,
  LogError,
  type OffsetSpan,
  objectOf,
  PRIORITY_MAX,
  REASON_CHARS_MAX,
  TIME_MS_MAX,
  topicNameProblem,
} from '../../../protocol/index.ts';
import { checkedAttempts, withAttempts } from '../attempts/index.ts';
import type { PartitionExportedJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { admittedResult, checkProgress } from '../history/entries.ts';
import { keyHashOf } from '../key-hash.ts';
import { CRASHES_MAX, type DeadLetterRef, ERROR_CHARS_MAX, FORGIVEN_MAX, ROW_JOBS_MAX } from '../machine/index.ts';
import { expectQueue } from '../settings/settings.ts';

const JOB_FIELDS = [
  ...'offset state timeMs deliveries losses keyHash letter error worker awaits attempts'.split(' '),
  ...'standing isDeferred isParked readyMs'.split(' '),
];
const FINISHED_FIELDS = 'first last outcome timeMs deliveries error result progress'.split(' ');

export async function exportJobs(context: QueueContext, fields: FieldsOf<'exportJobs'>): Promise<JobExport> {
  const { routes, host, env, ask } = context;
  const { queue, from = 0, view } = fields;
  const { topic, partition } = routes.partition({ name: fields.topic }, fields.partition);
  const settings = expectQueue(topic, queue);
  const { partitions, originalPartitions = partitions } = settings;
  const { groupId } = partition;
  const call = { groupId, queue, exportFrom: from, view };
  const { head } = await ask(groupId, 'export-jobs', call, env.clock.monotonicMs() + REQUEST_MS);
  const jobs = head.page.jobs.map(({ copy, ...job }) => {
    if (copy === undefined || host.catalog.isDeleted(copy.group)) return { ...job, letter: undefined };
    const letters = host.catalog.topicOfGroup(copy.group);
    if (letters === undefined) throw new LogError('NOT_YET', 'The catalog of this node lacks the dead-letter topic.');
    const placed = letters.partitions.find((other) => other.groupId === copy.group)!;
    return { ...job, letter: { topic: letters.name, partition: placed.partition, offset: copy.offset } };
  });
  const source = { topic, queue, partition: partition.partition };
  return { ...head.page, jobs: await withAttempts(context, source, jobs, from === 0), originalPartitions };
}

export async function importJobs(context: QueueContext, fields: FieldsOf<'importJobs'>): Promise<object> {
  const { routes, env, ask } = context;
  const { queue, unscannedBelow, orderBarrier, orderCut, replaced } = fields;
  const { topic, partition } = routes.partition({ name: fields.topic }, fields.partition);
  const { deadLetters, originalPartitions, paused } = expectQueue(topic, queue);
  if (originalPartitions === undefined || paused !== true) {
    const what = `Queue "${queue}" imports jobs only if it was created with originalPartitions, and while it is paused.`;
    throw new LogError('INVALID', what, { details: { topic: topic.name } });
  }
  if (orderBarrier !== undefined) checkBarrier(orderBarrier, partition.partition);
  if (orderCut !== undefined) checkCut(orderCut, partition.partition, topic.partitions.length);
  const outcomes = checkedOutcomes(context, fields);
  const letterAt = (given: unknown): DeadLetterRef => {
    const letter = objectOf(given, ['topic', 'partition', 'offset'], 'letter');
    const name = letter.topic ?? deadLetters;
    if (name === false) throw new LogError('INVALID', `Queue "${queue}" has no dead letters.`);
    if (typeof name !== 'string' || topicNameProblem(name) !== undefined) {
      throw new LogError('INVALID', 'letter.topic must be the name of a topic that is not internal.');
    }
    const route = routes.partition({ name }, integerOf(letter.partition, 'letter.partition', 0));
    return { group: route.partition.groupId, offset: integerOf(letter.offset, 'letter.offset', 0) };
  };
  const jobs: PartitionExportedJob[] = [];
  const checked = (fields.jobs ?? []).map((given) => checkedJob(given, letterAt));
  for (const { attempts: _, ...job } of checked) {
    const ref = { group: partition.groupId, offset: job.offset };
    const letter =
      job.keyHash === undefined && job.copy ? await context.deadLetters.readRecord(job.copy, ref) : undefined;
    jobs.push(letter === undefined ? job : { ...job, keyHash: keyHashOf(letter.key) });
  }
  const imported = {
    dispatched: (fields.dispatched ?? []).map(checkedSpan),
    jobs,
    unscannedBelow,
    orderBarrier,
    orderCuts: orderCut && [orderCut],
    replaced,
    ...outcomes,
  };
  const { groupId } = partition;
  const failed = checked.map(({ offset, attempts = [] }) => ({ partition: partition.partition, offset, attempts }));
  await context.attempts.import(topic, queue, failed);
  await ask(groupId, 'import-jobs', { groupId, queue, imported }, env.clock.monotonicMs() + REQUEST_MS);
  return {};
}

function checkBarrier(tails: readonly number[], partition: number): void {
  if (tails.length > partition)
    throw new LogError('INVALID', 'orderBarrier has at most one offset for each earlier partition.');
}

function checkCut(tails: readonly number[], partition: number, partitions: number): void {
  if (tails.length <= partition || tails.length > partitions)
    throw new LogError('INVALID', `orderCut has ${partition + 1} to ${partitions} offsets in this partition.`);
}

function checkedOutcomes(
  { options }: QueueContext,
  { dropped, unknownBelow, finished }: FieldsOf<'importJobs'>,
): Pick<JobExport, 'dropped' | 'unknownBelow' | 'finished'> {
  return {
    dropped: dropped?.map(checkedSpan),
    unknownBelow,
    finished: finished?.map((row) => checkedFinished(row, options.batchBytesMax)),
  };
}

function checkedFinished(given: object, batchBytesMax: number): FinishedJobs {
  const row = objectOf(given, FINISHED_FIELDS, 'each of finished');
  const { result, progress } = row;
  const { first, last } = checkedSpan({ first: row.first, last: row.last });
  const outcome = JOB_OUTCOMES.find((known) => known === row.outcome);
  if (outcome === undefined) throw new LogError('INVALID', `The outcome of a job is ${JOB_OUTCOMES.join(', ')}.`);
  if (typeof result !== 'string' || typeof progress !== 'string')
    throw new LogError('INVALID', 'result and progress must be strings.');
  if (progress !== '') checkProgress(progress);
  const isCompleted = outcome === 'completed';
  const error = firstChars(checkedText(row.error, 'error'), ERROR_CHARS_MAX);
  if (last - first >= (isCompleted ? 1 : ROW_JOBS_MAX) || (isCompleted ? error : result) !== '') {
    const what = `one completed job without an error, or up to ${ROW_JOBS_MAX} others without a result`;
    throw new LogError('INVALID', `Each of finished has ${what}.`);
  }
  const timeMs = Math.min(integerOf(row.timeMs, 'timeMs', 0), TIME_MS_MAX);
  const deliveries = integerOf(row.deliveries, 'deliveries', 0);
  return { first, last, outcome, timeMs, deliveries, error, result: admittedResult(result, batchBytesMax), progress };
}

function checkedSpan(given: object): OffsetSpan {
  const span = objectOf(given, ['first', 'last'], 'each range');
  const first = integerOf(span.first, 'first', 0);
  return { first, last: integerOf(span.last, 'last', first) };
}

function checkedJob(given: object, letterAt: (letter: unknown) => DeadLetterRef): PartitionExportedJob {
  const job = objectOf(given, JOB_FIELDS, 'each of jobs');
  const state = EXPORTED_STATES.find((known) => known === job.state);
  if (state === undefined) throw new LogError('INVALID', `The state of a job is ${EXPORTED_STATES.join(', ')}.`);
  const number = (name: string): number => integerOf(job[name], name, 0);
  // Over HTTP, an export has null for each absent field.
  const optional = <T>(name: string, check: (value: unknown, name: string) => T): T | undefined =>
    job[name] === undefined || job[name] === null ? undefined : check(job[name], name);
  return {
    offset: number('offset'),
    state,
    timeMs: Math.min(number('timeMs'), TIME_MS_MAX),
    deliveries: number('deliveries'),
    losses: number('losses'),
    keyHash: optional('keyHash', FIELD_CHECKS.number),
    copy: optional('letter', letterAt),
    error: optional('error', checkedText),
    worker: optional('worker', checkedText),
    awaits: optional('awaits', FIELD_CHECKS.texts),
    attempts: optional('attempts', checkedAttempts),
    standing: optional('standing', checkedStanding),
    isDeferred: optional('isDeferred', FIELD_CHECKS.flag),
    isParked: optional('isParked', FIELD_CHECKS.flag),
    readyMs: optional('readyMs', (value, name) => Math.min(integerOf(value, name, 0), TIME_MS_MAX)),
  };
}

function checkedStanding(given: unknown): ExportedJob['standing'] {
  const standing = objectOf(given, ['priority', 'forgiven', 'crashes'], 'standing');
  const upTo = (name: string, max: number): number => {
    const value = integerOf(standing[name], `standing.${name}`, 0);
    if (value > max) throw new LogError('INVALID', `standing.${name} must be at most ${max}.`);
    return value;
  };
  const priority = (standing.priority ?? undefined) === undefined ? undefined : upTo('priority', PRIORITY_MAX);
  return { priority, forgiven: upTo('forgiven', FORGIVEN_MAX), crashes: upTo('crashes', CRASHES_MAX) };
}

function checkedText(value: unknown, name: string): string {
  if (typeof value === 'string' && value.length <= REASON_CHARS_MAX) return value;
  throw new LogError('INVALID', `${name} must be a string of at most ${REASON_CHARS_MAX} characters.`);
}
