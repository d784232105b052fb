/**
 * Copies topics of a running cluster to one file: the state of their features, and the committed records of each
 * partition up to its tail at the start of the backup. The backup is not a snapshot of one point in time.
 *
 * A job that the state calls open may die and lose its record to retention before that is saved. So the dead letters
 * of such queues are saved up to their tails at the end, and the restore finds the job among them.
 *
 * If a majority of the nodes is lost, `withoutMajority` saves what the remaining nodes know to be committed. That may
 * be less than what was acknowledged, so the offsets are reported before any record is written.
 */
import { LogError } from '../../src/protocol/index.ts';
import { UsageError } from '../cli/exit.ts';
import { countOf, formatBytes, groupDigits } from '../cli/render.ts';
import { concurrently } from '../state/concurrently.ts';
import { type Gap, summaryOfItems } from '../state/index.ts';
import { Lookups } from '../state/lookups.ts';
import type { Files } from './files.ts';
import {
  type BackupEnd,
  mayHaveGaps,
  type SavedPartition,
  type SavedQueue,
  type SavedTopic,
  TAIL_UNKNOWN,
} from './format.ts';
import { omissionsOf } from './omissions.ts';
import { deletedWarning, levelOf, type Saving, tailOf, UNKNOWN, writePlan, writeState } from './plan.ts';
import { ignoring, isPartitionError, isRefusal } from './refusal.ts';
import { saveCompacted } from './save-compacted.ts';
import { type PlannedRange, type SavedPart, savedSoFar, savePartition } from './save-partition.ts';
import { type BackupSummary, readSummarizedItems, summaryOf } from './summary.ts';
import { BackupWriter, partialOf } from './writer.ts';

export interface SaveOptions extends Omit<Saving, 'lookups' | 'writer'> {
  readonly files: Files;
  readonly path: string;
  /** The topics to save. An empty list selects all topics and the schedules. */
  readonly topics: readonly string[];
  /** Continues the partial file of an interrupted backup. */
  readonly resume: boolean;
}

type SavingToFile = Saving & Pick<SaveOptions, 'files' | 'path'>;

/** A part of the cluster that was not saved, or not to its end. */
type Missing = Pick<Gap, 'what' | 'error'>;

export async function saveBackup(options: SaveOptions): Promise<BackupSummary> {
  const { client, files, path, topics, resume, withoutMajority, report } = options;
  if (await files.exists(path)) throw new UsageError(`${path} already exists`);
  const { clusterId } = await client.admin.cluster();
  if (clusterId === undefined)
    throw new UsageError('the nodes have not formed a cluster yet: there is nothing to save');
  const writer = await openWriter(options, clusterId);
  const lookups = new Lookups(client, withoutMajority);
  const saving = { ...options, lookups, writer };
  try {
    if (writer.check.end === undefined) {
      const gaps = resume ? await completeState(saving) : await writePlan(saving, clusterId, topics);
      await writer.write({ kind: 'end', end: await saveRecords(saving, gaps) });
    }
    await writer.finish();
  } catch (error) {
    await writer.abandon();
    if (!writer.isBegun) await files.remove(partialOf(path));
    else if (!(error instanceof UsageError)) {
      report.info(`logdrive: ${partialOf(path)} contains the records saved so far; continue with --resume`);
    }
    throw error;
  }
  const { plan, check, bytes } = writer;
  const backup = { plan, end: check.end!, bytes, check };
  const items = await readSummarizedItems(path, backup, files);
  try {
    const omissions = await omissionsOf(client, plan, items);
    for (const omission of omissions) report.info(`not in this backup: ${omission}`);
  } catch (error) {
    if (!LogError.is(error)) throw error;
    report.warn(`the backup is complete, but what it leaves out cannot be listed. ${error.message}`);
  }
  return summaryOf(path, backup, items);
}

async function openWriter({ files, path, resume }: SaveOptions, clusterId: string): Promise<BackupWriter> {
  const partial = partialOf(path);
  const hasPartial = await files.exists(partial);
  if (!resume) {
    if (hasPartial) throw new UsageError(`${partial} already exists: continue it with --resume, or delete it`);
    return await BackupWriter.create(path, files);
  }
  if (!hasPartial) throw new UsageError(`cannot resume: ${partial} does not exist`);
  const writer = await BackupWriter.resume(path, files);
  if (writer.plan.clusterId === clusterId) return writer;
  await writer.abandon();
  throw new UsageError(`${partial} belongs to cluster ${writer.plan.clusterId}, but the nodes belong to ${clusterId}`);
}

/** Exports the state again that an earlier run could not read completely. */
async function completeState(saving: Saving): Promise<readonly Gap[]> {
  const { writer, withoutMajority, report } = saving;
  const { plan, check } = writer;
  const lacksInVersion4 = ({ hasLater }: SavedTopic, at: number): boolean =>
    plan.lacksState === true || (hasLater === true && !check.laterOf(at).isWhole);
  const lacking = plan.lacking ?? plan.topics.filter(lacksInVersion4).map(({ name }) => name);
  if (lacking.length === 0) return [];
  if (withoutMajority) {
    // A new export would find less than the first one.
    report.warn(`${lacking.join(', ')}: groups, delayed records or work queues are not saved completely`);
    return [];
  }
  await writer.write({ kind: 'state', state: { restarts: lacking, items: [] } });
  const gaps = await writeState(saving, lacking);
  for (const topic of plan.topics) if (lacking.includes(topic.name)) await expectPlannedPartitions(saving, topic);
  return gaps;
}

/** A delayed record or dead letter that went to an added partition would be missing from the backup. */
async function expectPlannedPartitions(saving: Saving, { name, id, partitions }: SavedTopic): Promise<void> {
  const now = await saving.lookups.run('describeTopic', { topic: name }).catch(ignoring('TOPIC_NOT_FOUND'));
  if (now?.id !== id) return;
  for (const { partition } of now.partitions.slice(partitions.length)) {
    if ((await tailOf(saving, name, partition)).offset === 0) continue;
    throw outdatedPlan(`topic ${name} has records in partitions that were added since the backup began`);
  }
}

/** @throws LogError when a part could not be reached, after all others were saved. */
async function saveRecords(saving: SavingToFile, gaps: readonly Gap[]): Promise<BackupEnd> {
  const { writer, withoutMajority, report } = saving;
  const distinct = [...new Map(gaps.map((gap) => [gap.what, gap])).values()];
  const missing: Missing[] = withoutMajority ? [] : distinct;
  for (const { what, error } of withoutMajority ? distinct : []) {
    report.warn(`${what} are not saved completely: ${error.message}`);
  }
  const planned = writer.plan.topics;
  const saved: (SavedPartition[] | undefined)[] = [];
  for (const [at, { partitions }] of planned.entries()) saved[at] = await saveTopic(saving, at, partitions, missing);
  if (!withoutMajority && missing.length === 0) await saveNewDeadLetters(saving, saved, missing);
  const deleted = [...planned.keys()].filter((at) => saved[at] === undefined);
  for (const at of deleted) report.warn(deletedWarning(planned[at]!.name));
  const topics = planned.map(
    ({ partitions }, at) => saved[at] ?? partitions.map(() => ({ earliest: 0, tail: 0, bytes: 0 })),
  );
  const [first] = missing;
  if (first === undefined) return { topics, ...(deleted.length > 0 && { deleted }) };
  for (const { what, error } of missing) report.warn(`not saved completely: ${what}. ${error.message}`);
  const { code, message } = first.error;
  const text = `The backup is not complete: ${countOf(missing.length, 'part')} could not be saved, first ${first.what}.`;
  throw new LogError(code, `${text} ${message}`, { outcome: 'none', cause: first.error });
}

/** Saves the new dead letters of queues whose open jobs were trimmed, and updates `saved`. */
async function saveNewDeadLetters(
  saving: SavingToFile,
  saved: (SavedPartition[] | undefined)[],
  missing: Missing[],
): Promise<void> {
  if (!saved.some((partitions) => partitions?.some(({ earliest }) => earliest > 0))) return;
  const { files, path, writer } = saving;
  const { plan, check, bytes } = writer;
  // The queues come from the file, because the source may have deleted them since.
  const items = await readSummarizedItems(partialOf(path), { plan, check, bytes, end: { topics: [] } }, files);
  const neededBy = async (at: number): Promise<readonly (string | false)[]> => {
    const [{ name }, partitions] = [plan.topics[at]!, saved[at] ?? []];
    const queues = summaryOfItems(items.get(name) ?? [], partitions.length).queues.filter(({ firstOffsets }) =>
      partitions.some(({ earliest }, partition) => earliest > firstOffsets[partition]!),
    );
    if (queues.length > 0) await expectSameDeadLetters(saving, name, queues);
    return queues.map(({ deadLetters }) => deadLetters);
  };
  // A dead-letter topic may have queues and trims of its own. No chain of such topics is longer than the plan.
  let changed = [...plan.topics.keys()];
  for (let round = 0; changed.length > 0 && round < plan.topics.length; round++) {
    const names = new Set<string | false>();
    await concurrently(changed, async (at) => {
      for (const name of await neededBy(at)) names.add(name);
    });
    changed = [];
    for (const [at, topic] of plan.topics.entries()) {
      const before = saved[at];
      if (!names.has(topic.name) || before === undefined) continue;
      await expectPlannedPartitions(saving, topic);
      const ranges = before.map(() => UNKNOWN);
      saved[at] = await saveTopic(saving, at, ranges, missing);
      if (saved[at]?.some(({ earliest }, partition) => earliest > before[partition]!.earliest)) changed.push(at);
    }
  }
}

/** A restore looks for a trimmed job only in the dead-letter topic that its queue had when it was saved. */
async function expectSameDeadLetters(saving: Saving, topic: string, queues: readonly SavedQueue[]): Promise<void> {
  const listed = await saving.lookups.run('listQueues', { topic }).catch(ignoring('TOPIC_NOT_FOUND', 'UNSUPPORTED'));
  for (const { name, deadLetters } of listed?.queues ?? []) {
    if (deadLetters === false || !queues.some((old) => old.name === name && old.deadLetters !== deadLetters)) continue;
    throw outdatedPlan(`queue ${name} of topic ${topic} got another dead-letter topic since the backup began`);
  }
}

/** @returns undefined if the topic was deleted. Partitions that cannot be reached are added to `missing`. */
async function saveTopic(
  saving: Saving,
  at: number,
  ranges: readonly PlannedRange[],
  missing: Missing[],
): Promise<SavedPartition[] | undefined> {
  const { client, writer, withoutMajority, report } = saving;
  const { name, id } = writer.plan.topics[at]!;
  const saved: SavedPartition[] = [];
  for (const [partition, range] of ranges.entries()) {
    const what = `${name}/${partition}`;
    try {
      // A topic that was created again under this name has other records.
      if (range.earliest < range.tail && (await client.admin.describeTopic(name)).id !== id) return undefined;
      const found = await saveOne(saving, at, partition, range);
      if (found.damage !== undefined) {
        if (!withoutMajority) throw found.damage;
        report.warn(damageWarning(what, found));
      }
      saved.push(found.saved);
    } catch (error) {
      if (isRefusal(error, 'TOPIC_NOT_FOUND')) return undefined;
      if (!isPartitionError(error)) throw error;
      const part = savedSoFar(writer, at, partition);
      if (withoutMajority) report.warn(`${what}: ${rangeWarning(part)}. ${error.message}`);
      else missing.push({ what, error });
      saved.push(part);
    }
    report.progress(`${name}: ${formatBytes(writer.bytes)}`);
  }
  return saved;
}

async function saveOne(saving: Saving, topic: number, partition: number, wanted: PlannedRange): Promise<SavedPart> {
  const { env, client, writer, report } = saving;
  const planned = writer.plan.topics[topic]!;
  const { name, compaction } = planned;
  const progress = writer.check.progressOf(topic, partition);
  let range = wanted;
  if (range.tail === TAIL_UNKNOWN) {
    const { earliest, offset: tail } = await tailOf(saving, name, partition);
    // If a topic with gaps was partly saved, the end of that part is the tail of the earlier run.
    range = { earliest, tail: mayHaveGaps(planned) ? (progress?.nextOffset ?? tail) : tail };
  }
  if (!mayHaveGaps(planned)) {
    const part = await savePartition(client, writer, topic, partition, range);
    if (part.saved.earliest > range.earliest) await expectTrimmed(saving, planned, partition, part.saved.earliest);
    return part;
  }
  const beganMs = progress !== undefined ? writer.plan.takenAtMs : env.clock.nowMs();
  const tailNow = async (): Promise<number> => (await client.topic(name).tail(partition, levelOf(saving))).offset;
  const found = await saveCompacted(client, writer, topic, partition, range, tailNow);
  if (compaction !== undefined && found.hasNewGaps && env.clock.nowMs() - beganMs > compaction.tombstoneRetentionMs) {
    report.warn(
      `${name}/${partition}: the backup took longer than the tombstone retention of the topic, so it may contain keys ` +
        'that were deleted in the meantime',
    );
  }
  return found;
}

/** A topic that was switched to streams has gaps where streams were erased. Such a gap must not pass for a trim. */
async function expectTrimmed(saving: Saving, { name }: SavedTopic, partition: number, offset: number): Promise<void> {
  if ((await saving.lookups.run('describeTopic', { topic: name })).streams !== true) return;
  if ((await tailOf(saving, name, partition)).earliest >= offset) return;
  throw outdatedPlan(`streams of topic ${name} were enabled and erased since the backup began`);
}

function outdatedPlan(why: string): UsageError {
  return new UsageError(`${why}: remove the partial file and start the backup again`);
}

function damageWarning(partition: string, { saved, damage }: SavedPart): string {
  const offset = damage?.details.offset ?? saved.tail;
  return `${partition}: offset ${groupDigits(offset)} is damaged on every running node; ${rangeWarning(saved)}`;
}

function rangeWarning({ earliest, tail }: SavedPartition): string {
  return `only offsets [${groupDigits(earliest)}, ${groupDigits(tail)}) are saved`;
}
