/** Kafka's topic settings: their types, their defaults, and whether they have an effect in logdrive. */
import { TOMBSTONE_RETENTION_MS_DEFAULT } from './limits.ts';
import type { ArchiveSettings, TopicInfo } from './topics.ts';

interface SettingType {
  /** The number of the type in DescribeConfigs (KIP-569). */
  readonly code: number;
  readonly pattern: RegExp;
  readonly expected: string;
}

interface SettingRow {
  readonly type: SettingType;
  /** Absent if it depends on the node or topic, or if Kafka 4 has dropped the setting. */
  readonly default?: string;
  /** The policy under which the setting has its effect. Absent if the setting is only stored. */
  readonly effect?: 'any' | 'delete' | 'compact' | 'archive';
}

export const LIST: SettingType = { code: 7, pattern: /^/, expected: 'a list' };
const BOOLEAN = { code: 1, pattern: /^(true|false)$/i, expected: 'true or false' };
const TEXT = { code: 2, pattern: /^/, expected: 'a text' };
const INT = { code: 3, pattern: /^[+-]?\d+$/, expected: 'a whole number' };
const COUNT = { ...INT, pattern: /^\+?\d+$/, expected: 'a whole number from 0 on' };
const LONG = { ...INT, code: 5 };
const DURATION = { ...COUNT, code: LONG.code };
const LIMIT = { ...LONG, pattern: /^(-0*[01]|\+?\d+)$/, expected: 'a whole number, or -1 for no limit' };
const DOUBLE = { code: 6, pattern: /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i, expected: 'a number' };
const POLICIES = {
  ...LIST,
  pattern: /^(delete|compact)(\s*,\s*(delete|compact))*$/,
  expected: 'delete, compact or both',
};
const CREATE_TIME = {
  ...TEXT,
  pattern: /^CreateTime$/,
  expected: 'CreateTime. LogAppendTime is not supported, because records keep the timestamps of their producers',
};
const LONG_MAX = '9223372036854775807';

export const REMOTE_STORAGE = 'remote.storage.enable';

export const SETTINGS: ReadonlyMap<string, SettingRow> = new Map<string, SettingRow>([
  ['cleanup.policy', { type: POLICIES, default: 'delete', effect: 'any' }],
  ['retention.ms', { type: LIMIT, default: '-1', effect: 'delete' }],
  ['retention.bytes', { type: LONG, default: '-1', effect: 'delete' }],
  ['delete.retention.ms', { type: LIMIT, default: String(TOMBSTONE_RETENTION_MS_DEFAULT), effect: 'compact' }],
  ['message.timestamp.type', { type: CREATE_TIME, default: 'CreateTime', effect: 'any' }],
  ['min.compaction.lag.ms', { type: DURATION, default: '0', effect: 'compact' }],
  ['max.compaction.lag.ms', { type: DURATION, default: LONG_MAX, effect: 'compact' }],
  ['max.message.bytes', { type: COUNT, effect: 'any' }],
  ['compression.gzip.level', { type: INT, default: '-1' }],
  ['compression.lz4.level', { type: INT, default: '9' }],
  ['compression.type', { type: TEXT, default: 'producer' }],
  ['compression.zstd.level', { type: INT, default: '3' }],
  ['file.delete.delay.ms', { type: DURATION, default: '60000' }],
  ['flush.messages', { type: LONG, default: LONG_MAX }],
  ['flush.ms', { type: DURATION, default: LONG_MAX }],
  ['follower.replication.throttled.replicas', { type: LIST, default: '' }],
  ['index.interval.bytes', { type: COUNT, default: '4096' }],
  ['leader.replication.throttled.replicas', { type: LIST, default: '' }],
  ['local.retention.bytes', { type: LONG, default: '-2', effect: 'archive' }],
  ['local.retention.ms', { type: LONG, default: '-2', effect: 'archive' }],
  ['message.downconversion.enable', { type: BOOLEAN }],
  ['message.format.version', { type: TEXT }],
  ['message.timestamp.after.max.ms', { type: DURATION, default: '3600000' }],
  ['message.timestamp.before.max.ms', { type: DURATION, default: LONG_MAX }],
  ['message.timestamp.difference.max.ms', { type: DURATION }],
  ['min.cleanable.dirty.ratio', { type: DOUBLE, default: '0.5' }],
  ['min.insync.replicas', { type: COUNT }],
  ['preallocate', { type: BOOLEAN, default: 'false' }],
  ['remote.log.copy.disable', { type: BOOLEAN, default: 'false', effect: 'archive' }],
  ['remote.log.delete.on.disable', { type: BOOLEAN, default: 'false' }],
  [REMOTE_STORAGE, { type: BOOLEAN, default: 'false', effect: 'archive' }],
  ['segment.bytes', { type: COUNT, default: '1073741824' }],
  ['segment.index.bytes', { type: COUNT, default: '10485760' }],
  ['segment.jitter.ms', { type: DURATION, default: '0' }],
  ['segment.ms', { type: DURATION, default: '604800000' }],
  ['unclean.leader.election.enable', { type: BOOLEAN, default: 'false' }],
]);

/** The settings that exist below feature level 14. */
export const BASIC_SETTINGS: readonly string[] = [
  'cleanup.policy',
  'retention.ms',
  'retention.bytes',
  'delete.retention.ms',
  'message.timestamp.type',
];

export function isWellTyped(name: string, text: string): boolean {
  return SETTINGS.get(name)?.type.pattern.test(text.trim()) === true;
}

/** Returns undefined for a text that sets no limit, or has the wrong type. */
export function numberIn(name: string, text = ''): number | undefined {
  const value = isWellTyped(name, text) ? Number(text) : -1;
  return value < 0 || value > Number.MAX_SAFE_INTEGER ? undefined : value;
}

export function isTrue(text = ''): boolean {
  return text.trim().toLowerCase() === 'true';
}

/**
 * Converts the settings of tiered storage. A local retention of -1 is no limit, and -2 stands for the topic's
 * retention, which needs no local limit either. The catalog applies entries with this function, so its results must
 * stay the same.
 */
export function archiveIn(textOf: (name: string) => string | undefined): Required<ArchiveSettings> {
  const limitOf = (name: string): number | undefined => {
    const limit = numberIn(name, textOf(name));
    return limit === 0 ? 1 : limit;
  };
  const isPaused = isTrue(textOf('remote.log.copy.disable'));
  return { localMs: limitOf('local.retention.ms'), localBytes: limitOf('local.retention.bytes'), isPaused };
}

export function cleanupPolicyOf({ retention, compaction, kafka }: TopicInfo): string {
  const hasLimit = (retention.maxAgeMs ?? retention.maxBytes ?? retention.maxRecords) !== undefined;
  const actual = compaction === undefined ? 'delete' : hasLimit ? 'compact,delete' : 'compact';
  return kafka?.settings['cleanup.policy'] ?? actual;
}

/** Whether the size limit of a topic is a `retention.bytes` that a Kafka client has set. */
export function hasKafkaSizeLimit(topic: {
  readonly retention: { readonly maxBytes?: number | null | undefined };
  readonly kafka?: TopicInfo['kafka'];
}): boolean {
  return typeof topic.retention.maxBytes === 'number' && topic.kafka?.settings['retention.bytes'] !== undefined;
}

export function hasEffect(topic: TopicInfo, name: string, text: string): boolean {
  const effect = SETTINGS.get(name)?.effect;
  if (effect === undefined || !isWellTyped(name, text)) return false;
  if (effect === 'archive') return topic.archive !== undefined;
  return effect === 'any' || cleanupPolicyOf(topic).includes(effect);
}
