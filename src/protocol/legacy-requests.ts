/**
 * The messages that version 0.1.0 has for operations, as rows like those of messages.ts: a node answers clients of that
 * version, and a client sends them to nodes of it. Whatever came later travels by name, so that this file stays as it
 * is.
 */
import { LogError } from './errors.ts';
import type { Fields } from './fields.ts';
import type { LegacyResult, OperationBody, RequestBody, ResponseBody } from './messages.ts';

export const LEGACY_PARTS = {
  Retention: {
    maxBytes: [1, 'count?'], // of a partition; 0: unlimited
    maxAgeMs: [2, 'count?'], // by append time; 0: unlimited
    maxRecords: [3, 'count?'], // of a partition; 0: unlimited
  },
  // The topic keeps the latest record of each key. Each record needs a key, else INVALID. An empty value deletes the
  // key.
  Compaction: {
    tombstoneRetentionMs: [1, 'tombstoneMs'], // how long a deletion is kept at least; 0: 24 hours
  },
  PartitionInfo: {
    partition: [1, 'u32'],
    leader: [2, 'text?'], // empty if unknown
    term: [3, 'u64'],
    replicas: [4, 'text[]'], // node ids
    earliest: [5, 'u64'],
    tail: [6, 'u64'],
    state: [7, 'partitionState'], // ok, damaged; anything else: unknown
  },
  TopicInfo: {
    name: [1, 'text'],
    id: [2, 'u64'], // from 1; never reused, not even for a topic with the same name
    partitions: [3, 'PartitionInfo[]'],
    retention: [4, 'bounds'],
    compaction: [5, 'Compaction?'], // absent: not compacted
  },
  CreateTopic: {
    name: [1, 'text'],
    partitions: [2, 'u32'], // at least 1
    replicas: [3, 'count32?'], // 0: 3, or the number of nodes if there are fewer
    retention: [4, 'bounds'], // absent: unlimited
    compaction: [5, 'Compaction?'], // absent: not compacted
    firstOffsets: [6, 'u64[]?'], // first offset of each partition, to restore a topic; none: 0 for all
  },
  TopicName: {
    topic: [1, 'text', 'name'], // [A-Za-z0-9._-]{1,200}, without a leading dot
  },
  Empty: {},
  TransferLeader: {
    topic: [1, 'text'],
    partition: [2, 'u32'],
    to: [3, 'text'], // id of a node that holds a replica
  },
  Trim: {
    topic: [1, 'text'],
    partition: [2, 'u32'],
    before: [3, 'u64'], // the new earliest; never past the tail, never back
  },
  TakeSnapshot: {
    topic: [1, 'text'],
    partition: [2, 'u32'],
  },
  AddNode: {
    id: [1, 'text'], // never used before
    peerAddress: [2, 'text'], // for other nodes, host:port
  },
  RemoveNode: {
    node: [1, 'text', 'id'],
  },
  ReplaceNode: {
    node: [1, 'text', 'id'], // the node to remove
    by: [2, 'text'], // the node that takes its replicas
    peerAddress: [3, 'text?'], // of `by` if it has to be added first, else empty
  },
  DrainNode: {
    node: [1, 'text', 'id'],
    drained: [2, 'flag'], // false: it may lead again
  },
  SetReplicas: {
    topic: [1, 'text'],
    replicas: [2, 'u32'], // of each partition, never fewer than it has
  },
  SetRetention: {
    topic: [1, 'text'],
    '...': [2, 'Retention?', 'retention'], // replaces all bounds; absent: unlimited
  },
  SnapshotTaken: {
    index: [1, 'u64'], // log index of the snapshot
    nextOffset: [2, 'u64'], // offset of the first record after it
  },
  TopicList: {
    topics: [1, 'TopicInfo[]'],
  },
  ClusterInfo: {
    clusterId: [1, 'text?'], // empty before the cluster is formed
    nodeId: [2, 'text'], // the responding node
    nodes: [3, 'Node[]'],
    catalogLeader: [4, 'text?'], // empty if unknown
  },
} as const;

/** Operations have the names of their messages. */
export const LEGACY_CHOICES = {
  RequestBody: {
    describeTopic: [2, 'TopicName'], // response: topic
    listTopics: [3, 'Empty'], // topics
    createTopic: [4, 'CreateTopic'], // topic, once each partition has a leader
    deleteTopic: [5, 'TopicName'], // done
    cluster: [6, 'Empty'], // cluster
    transferLeader: [9, 'TransferLeader'], // done, once that node leads
    trim: [10, 'Trim'], // done
    takeSnapshot: [11, 'TakeSnapshot'], // snapshot
    addNode: [12, 'AddNode'], // done, once the node is accepted
    removeNode: [13, 'RemoveNode'], // done, once the decision is committed, as for all below
    replaceNode: [14, 'ReplaceNode'],
    drainNode: [15, 'DrainNode'],
    setReplicas: [16, 'SetReplicas'],
    setRetention: [17, 'SetRetention'],
  },
  ResponseBody: {
    topic: [3, 'TopicInfo'],
    topics: [4, 'TopicList'],
    done: [5, 'Empty'],
    cluster: [6, 'ClusterInfo'],
    snapshot: [9, 'SnapshotTaken'],
  },
} as const;

/** What the operations have where a field is not given, and their messages do not. */
const DEFAULTS: Readonly<Record<string, Fields>> = { createTopic: { partitions: 1 }, drainNode: { drained: true } };

/** A body as wire.ts has it: its kind, and the fields of its message. */
type Body = { readonly kind: string };

/** @throws LogError UNSUPPORTED for an operation or a field that version 0.1.0 does not have. */
export function requestToWire(body: RequestBody): Body {
  if (body.kind !== 'operation' || !body.isLegacy) return body;
  const { name } = body;
  const types = LEGACY_CHOICES.RequestBody;
  if (!Object.hasOwn(types, name)) throw new LogError('UNSUPPORTED', `Version 0.1.0 has no operation ${name}.`);
  const row = LEGACY_PARTS[types[name as keyof typeof types][1]];
  const members = '...' in row ? { ...row, ...LEGACY_PARTS.Retention } : row;
  const fields = Object.entries(body.fields).filter(([, value]) => value !== undefined);
  const unknown = fields.find(([field]) => !Object.hasOwn(members, field));
  if (unknown !== undefined) {
    const [unknownField] = unknown;
    const what = `The operation ${name} of version 0.1.0 has no field ${unknownField}.`;
    throw new LogError('UNSUPPORTED', what, { details: { unknownField } });
  }
  return { ...DEFAULTS[name], ...Object.fromEntries(fields), kind: name };
}

export function requestFromWire(body: Body): RequestBody {
  if (body.kind === 'operation') return { ...(body as OperationBody), isLegacy: false };
  if (!Object.hasOwn(LEGACY_CHOICES.RequestBody, body.kind)) return body as RequestBody;
  const { kind: name, ...fields } = body;
  return { kind: 'operation', name, fields, isLegacy: true };
}

export function responseToWire(body: ResponseBody): Body {
  return body.kind === 'result' && body.legacy !== undefined ? { ...body.result, kind: body.legacy } : body;
}

export function responseFromWire(body: Body): ResponseBody {
  if (!Object.hasOwn(LEGACY_CHOICES.ResponseBody, body.kind)) return body as ResponseBody;
  const { kind: legacy, ...result } = body;
  return { kind: 'result', result, legacy: legacy as LegacyResult };
}
