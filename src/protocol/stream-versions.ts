/**
 * The options `ifVersion` and `ifVersions`, for clients and HTTP. Each condition of a batch names its stream by a
 * record of the batch, so a caller learns only the versions of streams to which it may append.
 */
import { LogError, shown } from './errors.ts';
import { type Etag, etagOf, isEtag, type VersionOrEtag, versionIn } from './etags.ts';
import { STREAM_NAME_BYTES_MAX } from './limits.ts';
import type { AckMessage, AppendMessage } from './messages.ts';
import type { ValueTypes } from './values.ts';

/** The index of a stream's first record in the batch, and the version that the stream must have. */
export type RecordVersion = ValueTypes['versions'][number];

/** Like RecordVersion, but the version may be an entity tag. */
export type RecordCondition = readonly [record: number, version: VersionOrEtag];
/** The condition of one stream, or those of several. */
export type StreamConditions = VersionOrEtag | readonly RecordCondition[];

type ConditionFields = Pick<AppendMessage, 'ifVersion' | 'ifVersions' | 'ifEtags'>;

export interface BatchCondition {
  readonly versions: readonly RecordCondition[];
  /** The index of the last record of each stream in the batch, with or without a condition. */
  readonly lastRecords: ReadonlyMap<string, number>;
}

const CONDITIONS_MAX = 1_000;
const NAMES = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The fields of an APPEND with these conditions. */
export function conditionFieldsOf(conditions: StreamConditions): ConditionFields {
  const isList = typeof conditions === 'object';
  const all = isList ? conditions.map(([, version]) => version) : [conditions];
  const ifEtags = all.some(isEtag) ? all.map((version) => (isEtag(version) ? version : '')) : undefined;
  const bare = (version: VersionOrEtag): number | 'new' => (version === 'new' ? version : versionIn(version));
  if (!isList) return { ifVersion: bare(conditions), ifEtags };
  return { ifVersions: conditions.map(([record, version]) => [record, bare(version)]), ifEtags };
}

/** The conditions of an APPEND. If its fields contradict each other, it gets an empty list, which a node refuses. */
export function conditionsIn({ ifVersion, ifVersions, ifEtags }: ConditionFields): StreamConditions | undefined {
  if (ifVersions?.length && ifVersion !== undefined) return [];
  // @compat 0.12.0: only its clients send a version other than 'new' without any tag.
  if (!ifEtags?.length) return ifVersions?.length ? ifVersions : ifVersion;
  const list = ifVersion === undefined ? (ifVersions ?? []) : [[0, ifVersion] as const];
  const fits = (etag: string, at: number): boolean => etag === '' || (isEtag(etag) && versionIn(etag) === list[at]![1]);
  if (ifEtags.length !== list.length || !ifEtags.every(fits)) return [];
  // @compat 0.12.0: its clients send versions without a tag.
  const tagged = list.map(([record, version], at): RecordCondition => [record, (ifEtags[at] as Etag) || version]);
  return ifVersion === undefined ? tagged : tagged[0]![1];
}

/** @param checked checkedEtag() in a client, and checkedVersion() in a node. @throws LogError INVALID */
export function batchConditionOf(
  records: readonly { readonly key?: Uint8Array | undefined }[],
  ifVersions: unknown,
  checked: (value: unknown, what: string) => VersionOrEtag,
): BatchCondition {
  // A Map has no entries of its own, so it would append without a condition.
  const isObject = typeof ifVersions === 'object' && ifVersions !== null && !Array.isArray(ifVersions);
  const entries = isObject ? Object.entries(ifVersions) : [];
  if (entries.length === 0 || entries.length > CONDITIONS_MAX) {
    const what = `ifVersions is a plain object with the etags of 1 to ${CONDITIONS_MAX} streams`;
    throw new LogError('INVALID', `${what}, such as { "order-1": "483920117-41", "order-2": "new" }.`);
  }
  const firstRecords = new Map<string, number>();
  const lastRecords = new Map<string, number>();
  for (const [at, { key }] of records.entries()) {
    const name = streamNameOf(key);
    if (name === undefined) {
      throw new LogError('INVALID', `With ifVersions, each key must name a stream, but that of record ${at} does not.`);
    }
    if (!firstRecords.has(name)) firstRecords.set(name, at);
    lastRecords.set(name, at);
  }
  const versions = entries.map(([name, version]): RecordCondition => {
    const record = firstRecords.get(name);
    if (record === undefined) {
      throw new LogError('INVALID', `ifVersions names the stream ${shown(name)}, but the batch has no record for it.`);
    }
    return [record, checked(version, `The condition of stream ${shown(name)}`)];
  });
  return { versions: versions.sort(([a], [b]) => a - b), lastRecords };
}

/** The new tag of each stream in a stored batch. It is undefined for a duplicate whose offset is no longer known. */
export function etagsAfter(
  { lastRecords }: BatchCondition,
  { baseOffset, topicId, timeline = topicId }: Pick<AckMessage, 'baseOffset' | 'topicId' | 'timeline'>,
): Readonly<Record<string, string>> | undefined {
  if (baseOffset === undefined) return undefined;
  return Object.fromEntries([...lastRecords].map(([name, at]) => [name, etagOf(timeline, baseOffset + at)]));
}

/**
 * Also refuses names that happen to share a partition, because the same call would fail for other names.
 * @throws LogError INVALID
 */
export function expectTogether({ lastRecords }: BatchCondition, topic: string, partitions: number): void {
  if (lastRecords.size === 1 || partitions === 1) return;
  const what = `Several streams change together only in a topic with one partition, and "${topic}" has ${partitions}.`;
  throw new LogError('INVALID', `${what} Keep such streams in a topic of their own.`, { details: { topic } });
}

function streamNameOf(key: Uint8Array | undefined): string | undefined {
  if (key === undefined || key.length === 0 || key.length > STREAM_NAME_BYTES_MAX) return undefined;
  try {
    return NAMES.decode(key);
  } catch {
    return undefined;
  }
}
