/**
 * Restores a backup into a cluster that does not have its topics. Each topic is created as a copy with the saved
 * history, so that nobody else writes to it and retention is suspended. It gets its records, which are read back, and
 * its queues, positions and delayed records. Then it is promoted, which starts a new timeline. A topic with delayed
 * records is demoted until then, so that none is delivered early. If that is impossible, they follow the promotion.
 *
 * Below feature level 10, the topics are ordinary ones from the start, and their jobs get new ids.
 */
import type { Client, TopicInfo } from '../../src/client/index.ts';
import { historyOf, SCHEDULES_TOPIC } from '../../src/protocol/index.ts';
import { UsageError } from '../cli/exit.ts';
import { countOf } from '../cli/render.ts';
import { concurrently } from '../copy/concurrently.ts';
import { demotionObstacle, setDemotion } from '../copy/demotion.ts';
import { ignoring } from '../copy/refusal.ts';
import { sendRetention, specOf } from '../copy/topic-settings.ts';
import {
  copyCondition,
  DELAYED,
  type Imported,
  importState,
  isImportable,
  type StateItem,
  summaryOfItems,
} from '../state/index.ts';
import { RESTORE_SOURCE, removeReplaceable, replaceableTopics } from './existing-topics.ts';
import type { Files } from './files.ts';
import { type BackupSource, type WholeBackup, withBackup } from './reader.ts';
import { load, partitionsOf, type RestoredPartition, verify } from './restore-partition.ts';
import { savedItems } from './saved-state.ts';
import { raisedSizeLimit } from './size-limit.ts';
import { type BackupSummary, type Report, readSummarizedItems, summaryOf } from './summary.ts';

export interface RestoreOptions {
  readonly client: Client;
  readonly files: Files;
  readonly path: string;
  /** The topics to restore. An empty list selects all topics and the schedules. */
  readonly topics: readonly string[];
  /** The replication factor. It defaults to the saved one, capped at the number of nodes. */
  readonly replicas?: number | undefined;
  readonly report: Report;
}

export interface SourceOptions extends Omit<RestoreOptions, 'files' | 'path'> {
  /** Also replaces the empty topics that a restarted application has created, and those of an interrupted restore. */
  readonly replacesUnused: boolean;
}

interface Restoring extends SourceOptions {
  readonly backup: WholeBackup;
  readonly file: BackupSource;
  /** The selected topics, with SCHEDULES_TOPIC if the schedules are selected. */
  readonly wanted: ReadonlySet<string>;
  readonly nodes: number;
}

interface CreatedTopic {
  readonly info: TopicInfo;
  /** False below feature level 10. */
  readonly isCopy: boolean;
  readonly partitions: readonly RestoredPartition[];
}

/** The mirror epoch can be constant, because no mirror competes with a restore. */
const MIRROR_EPOCH = 1;

export function restoreBackup({ files, path, ...options }: RestoreOptions): Promise<BackupSummary> {
  options.report.progress(`verifying ${path}`);
  return withBackup(path, files, (source) => restoreFrom(source, { ...options, replacesUnused: false }));
}

export async function restoreFrom(file: BackupSource, options: SourceOptions): Promise<BackupSummary> {
  const { client, replacesUnused, report } = options;
  const { path, backup } = file;
  const selected = selectTopics(options.topics, backup);
  const wanted = new Set(options.topics.length > 0 ? options.topics : [...selected.keys(), SCHEDULES_TOPIC]);
  await file.verify(wanted);
  const replaceable = await replaceableTopics(options, selected.keys());
  const { nodes } = await client.admin.cluster();
  const restoring = { ...options, backup, file, wanted, nodes: nodes.length };
  const created = new Map<string, CreatedTopic>();
  let imported: ReadonlyMap<string, Imported>;
  // A repeated restore recognizes the topics of this one only while they are copies.
  let isRepeatable = replacesUnused;
  try {
    for (const [name, at] of selected) {
      if (replaceable.has(name)) await removeReplaceable(options, name, backup.plan.clusterId);
      const topic = await createTopic(restoring, at);
      created.set(name, topic);
      isRepeatable &&= topic.isCopy;
    }
    imported = await fill(restoring, created, () => {
      isRepeatable = false;
    });
  } catch (error) {
    const names = [...created.keys()].join(', ');
    const advice = isRepeatable ? 'repeat it, or delete these topics' : 'delete these topics before you repeat it';
    if (created.size > 0) report.info(`logdrive: the restore failed; ${advice}: ${names}`);
    throw error;
  }
  const items = await readSummarizedItems(file, backup, wanted);
  warnOfIds(report, created, (name) => summaryOfItems(items.get(name) ?? [], 0).queues.length > 0);
  const summary = summaryOf(path, backup, items);
  const topics = summary.topics
    .filter(({ name }) => selected.has(name))
    .map((topic) => {
      const { groups = [], queues = [] } = imported.get(topic.name) ?? {};
      return { ...topic, groups: groups.sort((a, b) => (a.name < b.name ? -1 : 1)), queues };
    });
  return { ...summary, topics, schedules: [...imported.values()].reduce((sum, one) => sum + one.schedules, 0) };
}

/** The indexes of the selected topics in the plan, by name. */
function selectTopics(names: readonly string[], { plan, end }: WholeBackup): ReadonlyMap<string, number> {
  const saved = plan.topics.map(({ name }, at) => [name, at] as const).filter(([, at]) => !end.deleted?.includes(at));
  const known = [...saved.map(([name]) => name), ...(plan.hasSchedules === true ? [SCHEDULES_TOPIC] : [])];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new UsageError(`the backup does not contain topic ${unknown}; it contains ${known.join(', ')}`);
  return new Map(saved.filter(([name]) => names.length === 0 || names.includes(name)));
}

async function createTopic(restoring: Restoring, at: number): Promise<CreatedTopic> {
  const { client, backup, file, nodes, report } = restoring;
  const { clusterId, topics } = backup.plan;
  const topic = topics[at]!;
  // Streams may have been enabled after a saved tail. A marker below that offset would not close or delete its stream.
  const streamsFrom = topic.streamsFrom?.map((from, partition) =>
    Math.min(from, backup.end.topics[at]![partition]!.tail),
  );
  const maxBytes = raisedSizeLimit(file, at);
  if (maxBytes !== undefined) {
    const what = `retention.maxBytes is ${maxBytes} instead of ${topic.retention.maxBytes}`;
    const why = 'because the increments may have records that were compacted or erased since';
    report.warn(`${topic.name}: ${what}, ${why}. Set it back once this cluster has removed those`);
  }
  const retention = { ...topic.retention, ...(maxBytes !== undefined && { maxBytes }) };
  const create = async (mirrorEpoch: number | undefined): Promise<CreatedTopic> => {
    const partitions = partitionsOf(file, at, mirrorEpoch);
    const firstOffsets = partitions.map(({ firstOffset }) => firstOffset);
    const spec = specOf(
      { ...topic, retention, ...(streamsFrom && { streamsFrom }) },
      firstOffsets,
      restoring.replicas ?? Math.min(topic.replicas, nodes),
    );
    const mirror = { source: RESTORE_SOURCE, clusterId, topicId: topic.id, epoch: MIRROR_EPOCH };
    const copy = mirrorEpoch !== undefined && { mirror, timelines: historyOf(topic, clusterId) };
    const info = await sendRetention(
      spec.retention,
      (sent) => client.admin.createTopic({ ...spec, ...copy, retention: sent }),
      ({ message }) => report.warn(`${topic.name}: retention.trimDeleted was not restored. Set it again. ${message}`),
    );
    return { info, isCopy: mirrorEpoch !== undefined, partitions };
  };
  return (await create(MIRROR_EPOCH).catch(ignoring('UNSUPPORTED'))) ?? (await create(undefined));
}

/** @returns the groups, queues and schedules that were restored. */
async function fill(
  restoring: Restoring,
  created: ReadonlyMap<string, CreatedTopic>,
  beforePromotion: () => void,
): Promise<ReadonlyMap<string, Imported>> {
  const { client, file, backup, wanted, report } = restoring;
  const topicIds = new Map([...created].map(([name, { info }]) => [name, info.id]));
  const partitions = [...created.values()].flatMap((topic) => topic.partitions);
  for (const partition of partitions) {
    report.progress(`loading ${partition.topic.name}/${partition.partition}`);
    await load(client, topicIds.get(partition.topic.name)!, partition);
  }
  for (const partition of partitions) {
    report.progress(`verifying ${partition.topic.name}/${partition.partition}`);
    await verify(client, partition);
  }
  const tails = new Map([...created].map(([name, topic]) => [name, topic.partitions.map(({ saved }) => saved.tail)]));
  async function* items(isWanted: (item: StateItem) => boolean = () => true): AsyncGenerator<StateItem> {
    for await (const item of savedItems(file, backup, wanted)) if (isWanted(item)) yield item;
  }
  const options = { client, tails, keepsPositions: true, warn: (line: string) => report.warn(line) };
  // The ids keep the import and the promotion away from a topic that has replaced one of the copies.
  const copies = [...created].filter(([, { isCopy }]) => isCopy);
  const conditions = new Map(copies.map(([name, { info }]) => [name, copyCondition(info)]));
  const prepared = await importState({ ...options, stage: 'prepare', conditions, holdsSchedules: true }, items());
  const demoted = await demoteForDelayed(restoring, new Map(copies));
  const isEarly = ({ feature, topic }: StateItem): boolean => feature === DELAYED && demoted.has(topic);
  const activation = { ...options, stage: 'activate', topicIds } as const;
  const early = await importState({ ...activation, mirrorEpoch: MIRROR_EPOCH }, items(isEarly));
  beforePromotion();
  await concurrently(copies, async ([name, { info }]) => {
    await client.admin.promoteTopic(name, { forgetSource: true, topicId: info.id });
  });
  const activated = await importState(
    activation,
    items((item) => !isEarly(item)),
  );
  for (const [name, { delayed }] of [...early, ...activated]) {
    if (delayed > 0) report.info(`${name}: ${countOf(delayed, 'delayed record')}`);
  }
  return new Map([...activated, ...prepared]);
}

/** Demotes the copies that can get all their delayed records before the promotion. @returns their names. */
async function demoteForDelayed(
  { client, file, backup, report }: Restoring,
  copies: ReadonlyMap<string, CreatedTopic>,
): Promise<ReadonlySet<string>> {
  const needsNewIds = new Map<string, boolean>();
  for await (const item of savedItems(file, backup, new Set(copies.keys()))) {
    if (item.feature !== DELAYED) continue;
    const keepsId = isImportable(item, copies.get(item.topic)!.info);
    needsNewIds.set(item.topic, needsNewIds.get(item.topic) === true || !keepsId);
  }
  const demoted = new Set<string>();
  await concurrently(needsNewIds, async ([name, isRenamed]) => {
    const obstacle = isRenamed ? 'Some of them need new ids.' : await demotionObstacle(client, name);
    if (obstacle !== undefined)
      return report.info(`${name} is writable before it has its delayed records. ${obstacle}`);
    await setDemotion(client, copies.get(name)!.info, { reason: 'restore', clusterId: backup.plan.clusterId });
    demoted.add(name);
  });
  return demoted;
}

function warnOfIds(
  report: Report,
  created: ReadonlyMap<string, CreatedTopic>,
  hasQueues: (topic: string) => boolean,
): void {
  const withJobs = [...created].filter(([name]) => hasQueues(name));
  const renamed = withJobs.filter(([, { isCopy }]) => !isCopy).map(([name]) => name);
  if (renamed.length > 0) {
    const why = 'Keeping them needs every node running with version 0.4.0.';
    report.warn(`the jobs of ${renamed.join(', ')} have new ids, so their steps run again. ${why}`);
  }
  if (renamed.length < withJobs.length) {
    report.info('jobs keep their ids. Workers before 0.4.0 compute other ids, and run stored steps again');
  }
}
