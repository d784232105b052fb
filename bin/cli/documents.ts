/**
 * Documents for `--output json`. Nodes omit fields without a value in their responses. Here they are undefined, so that
 * they are printed as null, and every document has the same fields.
 */
import type { ClusterInfo, TopicInfo } from '../../src/client/index.ts';
import {
  type CallerInfo,
  type GroupInfo,
  type GroupSummary,
  type IssuerSettings,
  type JobDetails,
  type ListedJob,
  QUOTA_FIELDS,
  type QueueInfo,
  type QueueSettings,
  queueSettingNames,
  type StreamInfo,
  TOPIC_RIGHTS,
  type TokenInfo,
  type UserInfo,
} from '../../src/protocol/index.ts';

export function topicDocument(topic: TopicInfo): TopicInfo {
  return {
    ...withFields(topic, ['compaction']),
    partitions: topic.partitions.map((partition) => withFields(partition, ['leader'])),
    retention: retentionDocument(topic.retention),
  };
}

export function retentionDocument(retention: TopicInfo['retention']): TopicInfo['retention'] {
  return withFields(retention, ['maxBytes', 'maxAgeMs', 'maxRecords']);
}

export function clusterDocument(cluster: ClusterInfo): ClusterInfo {
  return {
    ...withFields(cluster, ['clusterId', 'catalogLeader']),
    nodes: cluster.nodes.map((node) => withFields(node, ['url', 'diskUuid', 'version'])),
  };
}

export function groupSummaryDocument(group: GroupSummary): GroupSummary {
  return withFields(group, ['savedAtMs']);
}

export interface GroupDocument extends GroupInfo {
  /** The total lag of all partitions; undefined if the lag of a partition with a position is unknown. */
  readonly lag: number | undefined;
  /** When a position was last saved. */
  readonly savedAtMs: number | undefined;
}

export function groupDocument(group: GroupInfo): GroupDocument {
  const { consumers, partitions, ...others } = group;
  const saved = partitions.filter(({ next }) => next !== undefined);
  const isKnown = saved.every(({ lag }) => lag !== undefined);
  const saves = saved.flatMap(({ savedAtMs }) => savedAtMs ?? []);
  return {
    ...withFields(others, ['expiresAfterMs']),
    lag: isKnown ? saved.reduce((sum, { lag = 0 }) => sum + lag, 0) : undefined,
    savedAtMs: saves.length === 0 ? undefined : Math.max(...saves),
    consumers: consumers.map((consumer) => withFields(consumer, ['instance', 'process', 'heartbeatAgeMs'])),
    partitions: partitions.map((row) => withFields(row, ['owner', 'next', 'note', 'savedAtMs', 'lag', 'lagMs'])),
  };
}

const QUEUE_FIELDS = ['name', ...queueSettingNames()] as const;

export function queueSettingsDocument(queue: QueueSettings): QueueSettings {
  return withFields(queue, QUEUE_FIELDS);
}

export function jobDocument(job: ListedJob): ListedJob {
  return withFields(job, ['key', 'dueMs', 'deadSinceMs', 'error', 'worker', 'deadLetter']);
}

export function jobDetailsDocument(job: JobDetails): JobDetails {
  const options = ['name', 'priority', 'maxDeliveries', 'backoffMs'] as const;
  return {
    ...jobDocument(job),
    ...withFields(job, [...options, 'record', 'waitsFor', 'attempts', 'steps', 'missing']),
  };
}

export function queueDocument(queue: QueueInfo): QueueInfo {
  return {
    ...withFields(queue, QUEUE_FIELDS),
    partitions: queue.partitions.map((row) => withFields(row, ['stopped', 'blocked', 'dead'])),
  };
}

export function streamDocument(stream: StreamInfo): StreamInfo {
  return withFields(stream, ['isDeleted', 'erased']);
}

export function issuerDocument(issuer: IssuerSettings): IssuerSettings {
  return withFields(issuer, ['aud', 'jwksUrl']);
}

const RIGHTS = [...TOPIC_RIGHTS, 'names', 'monitor', 'admin'] as const;

export function userDocument(user: UserInfo): UserInfo {
  return {
    ...withFields(user, RIGHTS),
    quota: withFields(user.quota, QUOTA_FIELDS),
    tokens: user.tokens.map(tokenDocument),
  };
}

export function tokenDocument<Token extends TokenInfo>(token: Token): Token {
  return withFields(token, ['expiresAtMs']);
}

export function callerDocument(caller: CallerInfo): CallerInfo {
  return withFields(caller, [...RIGHTS, 'expiresAtMs']);
}

function withFields<T extends object>(document: T, names: readonly (keyof T)[]): T {
  return { ...Object.fromEntries(names.map((name) => [name, undefined])), ...document };
}
