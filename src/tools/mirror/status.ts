/** How far the copies in a cluster are behind. What is not known about the present is left undefined. */

import { escapeControls } from '../../base/control-characters.ts';
import type { Client, PartitionInfo } from '../../client/index.ts';
import { isCovered } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { isPartitionError, isRefusal } from '../copy/refusal.ts';
import { hasPromotion, lastReport } from './legacy-state.ts';
import { type RecoveryPoint, recoveryPointOf } from './recovery-point.ts';
import type { Rows } from './rows.ts';
import { standbyProblem } from './standby-groups.ts';
import { lockOf, MirrorState, type Report, stateRows } from './state.ts';
import { type Intervals, type MirrorEnv, recoveryAgeMsMax, staleMs } from './timing.ts';
import { isCopy, type Marked, markedIn, topicsOf } from './topics.ts';

export interface StatusParts {
  readonly env: MirrorEnv;
  readonly intervals: Intervals;
  readonly target: Client;
  /** Names of topics. One that ends with `*` is a prefix. */
  readonly topics: readonly string[];
}

export interface StatusRow {
  readonly topic: string;
  /** The partition; undefined for a topic that has not become a copy. */
  readonly partition: number | undefined;
  readonly source: string | undefined;
  readonly copied: number | undefined;
  /** The tail that the source last reported, however long ago. */
  readonly sourceTail: number | undefined;
  /** How far the copy was behind at the last report. It is undefined unless a mirror is following the source. */
  readonly lagRecords: number | undefined;
  readonly lagBytes: number | undefined;
  /** The time from `syncedAtMs` until now. */
  readonly lagSeconds: number | undefined;
  readonly reportedAtMs: number | undefined;
  /** Every record that the source had acknowledged by this time is copied. */
  readonly syncedAtMs: number | undefined;
  /** Like `syncedAtMs`, but for the state of groups, queues, delayed records and schedules. */
  readonly stateAtMs: number | undefined;
  /** A promotion keeps everything of the topic, its steps and its dead letters that was acknowledged by this time. */
  readonly recoveryPointMs: number | undefined;
  /** Why the topic is not protected, or may not be. */
  readonly problem: string | undefined;
}

const UNKNOWN: Omit<StatusRow, 'topic'> = {
  partition: undefined,
  source: undefined,
  copied: undefined,
  sourceTail: undefined,
  lagRecords: undefined,
  lagBytes: undefined,
  lagSeconds: undefined,
  reportedAtMs: undefined,
  syncedAtMs: undefined,
  stateAtMs: undefined,
  recoveryPointMs: undefined,
  problem: undefined,
};

export async function readStatus(parts: StatusParts): Promise<readonly StatusRow[]> {
  const { env, target, topics } = parts;
  const rows = stateRows(target);
  const [marked, inTarget, unreadable] = await Promise.all([
    markedIn(target, topics),
    topicsOf(target),
    refreshProblem(rows),
  ]);
  const nowMs = env.clock.nowMs();
  const isStale = (atMs: number | undefined): boolean => atMs === undefined || nowMs - atMs > staleMs(parts.intervals);
  const stopped = new Set<string>();
  for (const id of new Set(marked.filter(isCopy).map(({ mirror }) => mirror.clusterId))) {
    if (await isUnlocked(target, id)) stopped.add(id);
  }
  const standbys = new Map<string, string | undefined>();
  await concurrently(marked.filter(isCopy), async ({ name, mirror }) => {
    const groups = new MirrorState(rows, mirror.clusterId).committingGroupsOf(name).map((group) => group.name);
    standbys.set(name, await standbyProblem(target, name, groups));
  });
  const found = marked.flatMap((topic): readonly StatusRow[] => {
    const { name, mirror, partitions } = topic;
    const state = new MirrorState(rows, mirror.clusterId);
    const isInterrupted = isCopy(topic) ? topic.isPromoting === true : hasPromotion(state, name);
    if (mirror.isPromoted === true && !isInterrupted) return [];
    const report = lastReport(state, topic);
    const problem = isInterrupted
      ? 'Its promotion has not finished: run mirror promote again.'
      : (unreadable ?? mirrorProblem(topic, report, stopped.has(mirror.clusterId), isStale(report?.atMs)));
    const copyOf = (other: string): Marked | undefined => {
      const info = other === name ? topic : inTarget.get(other);
      return info !== undefined && isCopy(info) && info.mirror.clusterId === mirror.clusterId ? info : undefined;
    };
    const point = recoveryPointOf(name, (other) => {
      const copy = copyOf(other);
      return copy && lastReport(state, copy);
    });
    const isRecent = point.atMs !== undefined && nowMs - point.atMs <= recoveryAgeMsMax(parts.intervals);
    const lateness = isRecent ? undefined : recoveryProblem(name, point, copyOf(point.limitedBy) !== undefined);
    return partitions.map((partition) => {
      const row = rowOf({ topic, partition, report, problem, nowMs, isStale });
      const risk = standbys.get(name) ?? state.deferralOf(name, partition.partition);
      return { ...row, recoveryPointMs: point.atMs, problem: row.problem ?? lateness ?? risk };
    });
  });
  const shown = new Set(found.map(({ topic }) => topic));
  const others = rows.topics().filter((name) => isCovered(topics, name) && !shown.has(name));
  return [...found, ...others.sort().flatMap((name) => refusalsOf(rows, name, isStale))];
}

async function refreshProblem(rows: Rows): Promise<string | undefined> {
  try {
    await rows.refresh();
    return undefined;
  } catch (error) {
    if (isPartitionError(error)) return `The reports of the mirror cannot be read. ${error.message}`;
    throw error;
  }
}

/** True if no mirror holds the lock of this source. If the lock cannot be read, the age of the reports decides. */
async function isUnlocked({ admin }: Client, clusterId: string): Promise<boolean> {
  try {
    return (await admin.describeGroup(lockOf(clusterId))).consumers.length === 0;
  } catch (error) {
    if (isRefusal(error, 'GROUP_NOT_FOUND')) return true;
    if (isRefusal(error, 'FORBIDDEN') || isPartitionError(error)) return false;
    throw error;
  }
}

function mirrorProblem(
  { mirror }: Marked,
  report: Report | undefined,
  isStopped: boolean,
  isStale: boolean,
): string | undefined {
  if (isStopped) {
    return `No mirror is copying from ${escapeControls(mirror.source)}: it has stopped, cannot reach that cluster, or found another there.`;
  }
  if (report === undefined) return 'The mirror has not reported yet.';
  return isStale ? `The mirror has not reported since ${new Date(report.atMs).toISOString()}.` : report.problem;
}

function recoveryProblem(topic: string, { atMs, limitedBy }: RecoveryPoint, isCopied: boolean): string {
  const what =
    atMs === undefined ? 'It has no recovery point' : `Its recovery point is ${new Date(atMs).toISOString()}`;
  const which = limitedBy === topic ? 'its copy' : `topic "${limitedBy}" with its steps or dead letters`;
  if (isCopied) return `${what}, because ${which} has not caught up.`;
  const advice =
    "If the mirror refuses that topic, follow the advice in the mirror's log. Otherwise make sure that the mirror's " +
    '--topic, if it has one, includes that topic, and delete the topic in the target if it was promoted.';
  const hidden = "A topic that the mirror's user may not see counts even if it does not exist.";
  return `${what}, because ${which} is not a copy. ${advice} ${hidden}`;
}

interface RowFacts {
  readonly topic: Marked;
  readonly partition: PartitionInfo;
  readonly report: Report | undefined;
  /** The problem of the whole topic. */
  readonly problem: string | undefined;
  readonly nowMs: number;
  isStale(atMs: number | undefined): boolean;
}

function rowOf({
  topic,
  partition: info,
  report,
  problem: ofTopic,
  nowMs,
  isStale,
}: RowFacts): Omit<StatusRow, 'recoveryPointMs'> {
  const { partition } = info;
  const { next, tail, tailAtMs, lagBytes, syncedAtMs } = report?.progress[partition] ?? {};
  const copied = info.state === 'unknown' ? undefined : info.tail;
  let problem = ofTopic;
  if (copied === undefined) problem ??= 'The partition has no leader in the target.';
  if (isStale(tailAtMs)) problem ??= 'The source has not reported the tail of the partition lately.';
  return {
    topic: topic.name,
    partition,
    source: topic.mirror.source,
    copied,
    sourceTail: tailAtMs === undefined ? undefined : tail,
    lagRecords: problem === undefined ? Math.max(0, tail! - (next ?? copied!)) : undefined,
    lagBytes: problem === undefined ? lagBytes : undefined,
    lagSeconds: syncedAtMs === undefined ? undefined : Math.max(0, nowMs - syncedAtMs) / 1_000,
    reportedAtMs: report?.atMs,
    syncedAtMs,
    stateAtMs: report?.stateAtMs,
    problem,
  };
}

/** A row for each running mirror that would copy the topic, but cannot. */
function refusalsOf(rows: Rows, topic: string, isStale: (atMs: number) => boolean): readonly StatusRow[] {
  const sources = new Set(rows.listAll(topic).map(({ key: [clusterId] }) => clusterId));
  return [...sources].flatMap((clusterId) => {
    const report = new MirrorState(rows, clusterId).reportOf(topic);
    if (report?.isRefused !== true || isStale(report.atMs)) return [];
    return [{ topic, ...UNKNOWN, reportedAtMs: report.atMs, problem: report.problem }];
  });
}
