/**
 * The lineage in a cursor names the log that was read. After a copy, restore or loss, it also lists the timelines of
 * the partition, so that another cluster can tell which records the two have in common:
 *
 *   cluster-topic [. cluster-timeline . first offset]...        a cluster is the hash of its id
 */
import { LogError } from './errors.ts';
import { type Etag, etagOf, versionIn } from './etags.ts';
import {
  followsLoss,
  forkOf,
  historyOf,
  isSameTimeline,
  type Timeline,
  type TopicIdentity,
  timelineAt,
  timelinesOf,
} from './timelines.ts';
import { clusterHashOf } from './topic-id.ts';

/** A lineage has only the newest timelines, so that cursors stay short. */
const LISTED_MAX = 8;
const LINEAGE = /^[0-9a-f]{8}-\d{1,16}(\.[0-9a-f]{8}-\d{1,16}\.\d{1,16})*$/;

/** Every read reports its lineage. The catalog replaces a topic when it changes. */
const CACHE = new WeakMap<TopicIdentity, string[]>();

export function lineageOf(topic: TopicIdentity, partition: number, clusterId: string): string {
  let known = CACHE.get(topic);
  if (known === undefined) {
    known = [];
    CACHE.set(topic, known);
  }
  known[partition] ??= format(topic, partition, clusterId, LISTED_MAX);
  return known[partition];
}

/** Whether two lineages are of one topic in one cluster. Terms can be compared only then. */
export function isSameLog(a: string, b: string): boolean {
  return a.split('.', 1)[0] === b.split('.', 1)[0];
}

/**
 * The number of the timeline in which the record at an offset was appended. For a record before the listed timelines,
 * it is the oldest of them, which has inherited that record and so identifies it too.
 */
export function timelineNumberAt(lineage: string, offset: number): number {
  return timelineAt(parse(lineage), 0, offset).number;
}

/** The entity tag of the record at an offset of this log. */
export function etagIn(lineage: string, offset: number): Etag {
  return etagOf(timelineNumberAt(lineage, offset), offset);
}

/** Whether a condition is a bare version, or the tag that this log has at its offset. */
export function isOfLineage(condition: number | Etag, lineage: string): boolean {
  return typeof condition === 'number' || condition === etagIn(lineage, versionIn(condition));
}

/** Whether the last timeline of a lineage follows an accepted loss that the `known` lineage lacks. */
export function hasLaterLoss(lineage: string, known: string): boolean {
  const last = parse(lineage).at(-1)!;
  return followsLoss(last) && !parse(known).some((timeline) => isSameTimeline(timeline, last));
}

/**
 * The offset below which a partition has the records of a lineage, or undefined if the two are unrelated.
 * @throws LogError INVALID
 */
export function forkFrom(
  lineage: string,
  topic: TopicIdentity,
  partition: number,
  clusterId: string,
): number | undefined {
  if (!LINEAGE.test(lineage)) throw new LogError('INVALID', 'The cursor is malformed.');
  return forkOf(parse(lineage), parse(format(topic, partition, clusterId, Number.POSITIVE_INFINITY)), 0);
}

function format(topic: TopicIdentity, partition: number, clusterId: string, listedMax: number): string {
  const log = nameOf({ clusterId, number: topic.id });
  const history = timelinesOf(historyOf(topic, clusterId), partition).slice(-listedMax);
  const listed = history.map((timeline) => `${nameOf(timeline)}.${timeline.firstOffsets[partition] ?? 0}`).join('.');
  return listed === `${log}.0` ? log : `${log}.${listed}`;
}

function nameOf({ clusterId, number }: Pick<Timeline, 'clusterId' | 'number'>): string {
  return `${clusterHashOf(clusterId).toString(16).padStart(8, '0')}-${number}`;
}

/** Returns the history of a topic with this one partition. */
function parse(lineage: string): readonly Timeline[] {
  const listed = lineage.includes('.') ? lineage : `.${lineage}.0`;
  return [...listed.matchAll(/\.(\w+)-(\d+)\.(\d+)/g)].map(([, clusterId, number, firstOffset]) => {
    return { clusterId: clusterId!, number: Number(number), firstOffsets: [Number(firstOffset)] };
  });
}
