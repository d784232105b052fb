/**
 * Every message of a client connection, once: its fields, their types and numbers, and who may send it. The types of
 * TypeScript, the bytes, their checks and docs/protocol.proto follow from these tables; docs/protocol.md says when each
 * message may be sent.
 *
 * A row is `field: [number, type]`. values.ts has the types; the name of another message is a type too. A third
 * element is the name in protobuf, where it is not the field's, or the second number of a type that takes two.
 *
 *   type?     may be absent. The code has undefined for it, never a zero or an empty string
 *   type[]    any number of them
 *   '...'     the fields of that message are fields of this one
 *
 * A comment after a row, or above it, describes the field to users of other languages; a row with two numbers has a
 * line for each. A number never gets another meaning, and every version reads what earlier ones write: a new field is a
 * new row with the next number, and may be absent.
 */
import type { ReadLevel, ValueTypes } from './values.ts';

/**
 * `number` is the kind in the frame; a receiver must refuse one below 128 that it does not know. 'connection': on
 * channel 0 alone; 'subscription': on any other one. `payload`: whether record batches follow.
 */
export const MESSAGES = {
  hello: {
    frame: { number: 1, sender: 'client', channel: 'connection', payload: 'none' },
    fields: {
      versionMin: [1, 'u32'], // lowest protocol version that the client supports
      versionMax: [2, 'u32'], // highest one
      clientId: [3, 'text?'], // for logs and metrics; may be empty
      token: [4, 'text?'], // names the caller; empty: none
      agent: [5, 'text?'], // name and version of the client library; may be empty
      isLowPriority: [6, 'flag?', 'low_priority'], // an overloaded node refuses its appends before others
    },
  },
  welcome: {
    frame: { number: 2, sender: 'server', channel: 'connection', payload: 'none' },
    fields: {
      version: [1, 'u32'], // the protocol version of this connection
      nodeId: [2, 'text'],
      clusterId: [3, 'text?'], // empty before the cluster is formed
      serverVersion: [4, 'text'], // of the software
      recordBytesMax: [5, 'u64'], // key, value and headers of one record
      batchBytesMax: [6, 'u64'], // one record batch
      frameBytesMax: [7, 'u64'], // one WebSocket message
      heartbeatMs: [8, 'u32'], // see "Heartbeats"
      inflightBytesMax: [9, 'u64'], // unanswered appends of this connection
      nodes: [10, 'Node[]'], // the cluster, as this node knows it
      featureLevel: [11, 'u32'], // from 1 on: the node takes Operation; 0: version 0.1.0
      tokenMs: [12, 'u64?'], // time until the token expires; 0: never, or there is none
    },
  },
  // Payload: exactly one record batch.
  append: {
    frame: { number: 3, sender: 'client', channel: 'connection', payload: 'required' },
    fields: {
      requestId: [1, 'u64'], // chosen by the client, returned in ACK or NACK; not reused while the request waits
      topic: [2, 'topic', 3],
      partition: [4, 'u32'], // counts from 0
      producer: [5, 'Producer?'], // absent: no de-duplication
      redirect: [6, 'flag'], // true: a node that does not lead responds with NOT_LEADER instead of forwarding
      timeoutMs: [7, 'count32?'], // how long the server tries; at most 10,000, which 0 also means
      ifVersion: [8, 'version?'], // 1: the stream of the records must be new; above: must have this version plus 2
      isAnywhere: [9, 'flag?'], // records of a backup keep their partition, also if their streams lie in another one
      // not 0: the batch is copied, and has its base offset already or is refused. At feature level 10 it may have
      // fewer records than offsets, or none; the sequence and the ACK then count its offsets
      mirrorEpoch: [10, 'count?'],
    },
  },
  // A majority of the replicas has flushed the batch. Its records have the offsets baseOffset to
  // baseOffset + recordCount - 1, for ever.
  ack: {
    frame: { number: 4, sender: 'server', channel: 'connection', payload: 'none' },
    fields: {
      requestId: [1, 'u64'],
      topicId: [2, 'u64'],
      partition: [3, 'u32'],
      // of the first record
      // ignore baseOffset: known records are not consecutive, or their offsets are forgotten
      baseOffset: [4, 'offset', 9],
      recordCount: [5, 'u32'],
      term: [6, 'u64'], // in which the last record was appended
      appendTimeMs: [7, 'u64'], // of the last record; never decreases within a partition
      duplicate: [8, 'flag'], // all records were already there; offset and time are the original ones
      // not 0: this many of the first records were already there, the others are new
      // with known_count: of the first new record; the others follow it
      partly: [10, 'partly?', 11],
      throttleMs: [12, 'u32?'], // the client is above its quota: wait this long before the next APPEND
      dueMs: [13, 'u64?'], // of APPEND_LATER: when the batch will be appended, in ms since the epoch
    },
  },
  nack: {
    frame: { number: 5, sender: 'server', channel: 'connection', payload: 'none' },
    fields: {
      requestId: [1, 'u64'],
      failure: [2, 'failure'], // its outcome says whether the records may be in the log
    },
  },
  subscribe: {
    frame: { number: 6, sender: 'client', channel: 'subscription', payload: 'none' },
    fields: {
      topic: [1, 'topic', 2],
      partition: [3, 'u32'],
      start: [4, 'StartAt'], // required
      creditBytes: [5, 'u64'], // the first credit
      level: [6, 'level'], // read level of the start; empty: any
      token: [7, 'ReadToken?'], // with level atLeast only
      stream: [8, 'text?'], // not empty: only the records with this key
    },
  },
  // Payload: whole record batches as stored, in order. The first may begin below fromOffset; the client skips the
  // records below it.
  data: {
    frame: { number: 7, sender: 'server', channel: 'subscription', payload: 'required' },
    fields: {
      fromOffset: [1, 'u64'], // the client's position
      nextOffset: [2, 'u64'], // the client's position afterwards
      tail: [3, 'u64'],
      compacted: [4, 'flag'], // offsets may be missing because compaction removed them; also set for one stream
      filtered: [5, 'flag'], // offsets may be missing because the client requested one stream
      appendTimes: [6, 'times?'], // of each batch: ms since the epoch, then since the previous one; none from 0.1.0
    },
  },
  credit: {
    frame: { number: 8, sender: 'client', channel: 'subscription', payload: 'none' },
    fields: {
      bytes: [1, 'u64'], // added to the credit of this channel
    },
  },
  position: {
    frame: { number: 9, sender: 'server', channel: 'subscription', payload: 'none' },
    fields: {
      offset: [1, 'u64'], // where the next DATA begins
      tail: [2, 'u64'], // one past the last committed record
      earliest: [3, 'u64'], // the first stored offset
      caughtUp: [4, 'flag'], // offset is at the tail
      topicId: [5, 'u64'],
      node: [6, 'text'], // the responding node
      level: [7, 'level'], // the level of the start in the first POSITION, then any
      appliedOffset: [8, 'u64'], // the node has applied all records below it
      term: [9, 'u64'], // as the node knows it
    },
  },
  unsubscribe: {
    frame: { number: 10, sender: 'client', channel: 'subscription', payload: 'none' },
    fields: {},
  },
  end: {
    frame: { number: 11, sender: 'server', channel: 'subscription', payload: 'none' },
    fields: {
      failure: [1, 'failure?'], // absent if the client unsubscribed
      nextOffset: [2, 'u64'], // the position reached
    },
  },
  ping: {
    frame: { number: 12, sender: 'both', channel: 'connection', payload: 'none' },
    fields: {
      nonce: [1, 'u64'], // any number
    },
  },
  pong: {
    frame: { number: 13, sender: 'both', channel: 'connection', payload: 'none' },
    fields: {
      nonce: [1, 'u64'], // that of the PING
    },
  },
  goaway: {
    frame: { number: 14, sender: 'server', channel: 'connection', payload: 'none' },
    fields: {
      reason: [1, 'text'], // for people
      reconnectAfterMs: [2, 'u32'], // wait this long before connecting again
      preferred: [3, 'text?'], // URL of a node to use, or empty
    },
  },
  // On channel 0 about the connection, which closes next; on another channel about that subscription.
  error: {
    frame: { number: 15, sender: 'server', channel: 'both', payload: 'none' },
    fields: {
      failure: [1, 'failure'],
    },
  },
  // Exactly one member of body.
  request: {
    frame: { number: 16, sender: 'client', channel: 'connection', payload: 'none' },
    fields: {
      requestId: [1, 'u64'], // as in APPEND
      body: ['RequestBody'],
    },
  },
  // Exactly one member of body. Payload: with `read` and `taken` only.
  response: {
    frame: { number: 17, sender: 'server', channel: 'connection', payload: 'optional' },
    fields: {
      requestId: [1, 'u64'],
      body: ['ResponseBody'],
      throttleMs: [13, 'u32?'], // the client is above its quota: wait this long before the next such request
    },
  },
  // As APPEND, for a batch that waits until it is due. ACK comes once it is safe, and counts it as one record: its
  // offset is where it waits, and the next sequence number is one more. For nodes of feature level 8.
  appendLater: {
    frame: { number: 18, sender: 'client', channel: 'connection', payload: 'required' },
    fields: {
      requestId: [1, 'u64'],
      topic: [2, 'topic', 3],
      partition: [4, 'u32'],
      producer: [5, 'Producer?'],
      timeoutMs: [6, 'count32?'],
      delayMs: [7, 'u64'], // from now on
      atMs: [8, 'u64?'], // not 0: counts instead of the delay, in ms since the epoch
      routing: [9, 'text?'], // key: the keys choose the partition again when it is due; explicit: it stays
    },
  },
} as const;

/** What the messages consist of. */
export const PARTS = {
  Node: {
    id: [1, 'text'],
    url: [2, 'text?'], // for clients, ws://host:port/v1/ws; empty if unknown
    isUp: [3, 'flag', 'up'], // the responding node is connected to it
    version: [4, 'text?'], // of its software; empty if unknown
    diskUuid: [5, 'text?'], // empty if unknown
    partitionsLed: [6, 'u32'], // as far as the responding node knows
    peerAddress: [7, 'text'], // for other nodes
    state: [8, 'nodeState'], // joining, member, drained, leaving; empty if unknown
    zone: [9, 'text?'], // its availability zone; empty if it has none
  },
  Failure: {
    code: [1, 'text'], // see errors.md; treat an unknown one as INTERNAL
    message: [2, 'cutText'], // for people; at most 1,000 characters
    outcome: [3, 'outcome'], // none: it did not happen; anything else: it may have happened
    // a JSON object of the details in errors.md, or empty; ignore other names
    details: [4, 'details', 'details_json'],
  },
  Producer: {
    id: [1, 'id'], // 16 bytes
    epoch: [2, 'u32'], // a higher epoch fences all lower ones, and its sequence starts at 0 again
    // number of the batch's first record: the producer counts its records in this partition from 0
    sequence: [3, 'u64'],
  },
  // The last record that the client appended or read. The values come from an ACK, or from a record batch, whose leader
  // epoch is the term. As text, in HTTP and in the SDK, dots join the four numbers: 7.0.1042.3.
  ReadToken: {
    topicId: [1, 'u64'],
    partition: [2, 'u32'],
    offset: [3, 'u64'], // of the record itself, not of the next one
    term: [4, 'u64'], // of the leader that appended it; at least 1
  },
  // One of the operations in http.md, by name.
  Operation: {
    name: [1, 'text'], // such as setRetention
    fields: [2, 'fields', 'fields_json'], // a JSON object
  },
  OperationResult: {
    result: [1, 'result', 'result_json'], // a JSON object
  },
  // A bounded read without a subscription.
  Read: {
    topic: [1, 'topic', 2],
    partition: [3, 'u32'],
    start: [4, 'StartAt'], // required
    bytesMax: [5, 'u64'], // if there is a batch, at least one whole batch is returned
    waitMs: [6, 'u32'], // at the tail: wait this long for a record, at most 30,000
    level: [7, 'level'], // empty: any
    token: [8, 'ReadToken?'], // with level atLeast only
    stream: [9, 'text?'], // not empty: only the records with this key
  },
  // Payload: zero or more record batches, as in DATA.
  ReadResult: {
    fromOffset: [1, 'u64'], // the resolved start
    nextOffset: [2, 'u64'], // where to continue
    earliest: [3, 'u64'],
    tail: [4, 'u64'],
    level: [5, 'level'], // linearizable if a lease was requested and not held
    node: [6, 'text'], // the responding node
    appliedOffset: [7, 'u64'],
    term: [8, 'u64'],
    topicId: [9, 'u64'],
    compacted: [10, 'flag'], // as in DATA
    appendTimes: [11, 'times?'], // as in DATA
  },
  // Where a partition begins and ends. A node without a replica requests it from one that has it.
  Tail: {
    topic: [1, 'topic', 3],
    partition: [2, 'u32'],
    level: [4, 'tailLevel'], // empty: linearizable
    token: [5, 'ReadToken?'], // with level atLeast only
  },
  TailResult: {
    topicId: [1, 'u64'],
    earliest: [2, 'u64'],
    tail: [3, 'u64'],
    node: [4, 'text'], // the responding node
    term: [5, 'u64'], // as that node knows it
    level: [6, 'level'], // as in ReadResult
    appliedOffset: [7, 'u64'],
  },
  // Jobs of one delivery, both ends included.
  JobRange: {
    first: [1, 'u64'],
    last: [2, 'u64'],
    grant: [3, 'u64'],
  },
  JobSettlement: {
    '...': [1, 'JobRange', 'jobs'],
    how: [2, 'settlement'], // 0 ack, 1 retry, 2 reject, 3 return: it was not begun
    // of a retry, for which the queue else has its own; or of a return: nobody gets the job before
    delayMs: [3, 'delay?', 4],
    reason: [5, 'text?'],
    // with a return whose reason is `waits for "A", "B"`: at feature level 10, only an answer ends its delay
    isUntilAnswered: [6, 'flag?', 'until_answered'],
    error: [7, 'text?'], // with a retry or a reject: JSON of the whole error, as in the HTTP API
    // with until_answered, also for a job that only sleeps: at feature level 10, its delay ends after this time
    timeoutMs: [8, 'u64?'],
    // `error` continues with this many UTF-16 code units from the end of the request's first error without this field
    errorTail: [9, 'u32?'],
  },
  // Gives work of a queue to a worker, and takes back what it settled.
  Take: {
    topic: [1, 'topic', 3],
    partition: [2, 'u32'],
    queue: [4, 'text'],
    worker: [5, 'id'], // 16 bytes
    held: [6, 'JobRange[]'], // everything that it has; what is missing is sent again
    settle: [7, 'JobSettlement[]'],
    recordsMax: [8, 'u32'],
    bytesMax: [9, 'u64'],
    waitMs: [10, 'u32'],
    isLeaving: [11, 'flag', 'leaving'], // it takes no more, and returns what it does not settle
    ahead: [12, 'u32?'], // so many of records_max, the last ones, have no free handler yet
    workerName: [13, 'text?'], // for people, such as the name of its host; at most 100 characters are kept
  },
  TakenRange: {
    '...': [1, 'JobRange', 'jobs'],
    deliveries: [2, 'u32'],
  },
  // Jobs from first_offset on, up to the start of a later timeline, have the id NUMBER-PARTITION-OFFSET.
  PartitionTimeline: {
    clusterId: [1, 'text'], // the event id of a job is CLUSTER-ID
    number: [2, 'u64'],
    firstOffset: [3, 'u64'],
  },
  // Payload: record batches with these records.
  Taken: {
    taken: [1, 'TakenRange[]'],
    notHeld: [2, 'JobRange[]'], // settled too late: other workers have them
    holdMs: [3, 'u32'], // silence after which the worker loses its jobs
    topicId: [4, 'u64'],
    timelines: [5, 'PartitionTimeline[]?'], // oldest first; none: the ids of the cluster and the topic name the jobs
    nowMs: [6, 'u64?'], // with jobs: the time of the cluster, for the deadlines of their steps
  },
  // Replaces the token of this connection by a new one for the same caller. Nothing is interrupted.
  Authenticate: {
    token: [1, 'text'],
  },
  Authenticated: {
    tokenMs: [1, 'u64?'], // as in Welcome
  },
} as const;

/**
 * One of several, by its kind: `kind: [number, type, field]`. That field has the value; without one, the fields of
 * the message are those of the choice.
 */
export const CHOICES = {
  // Exactly one member.
  StartAt: {
    offset: [1, 'u64', 'offset'], // from earliest to tail, both included
    earliest: [2, 'flag'], // the first stored offset
    latest: [3, 'flag'], // the tail
    timestamp: [4, 'u64', 'timestampMs', 'timestamp_ms'], // the first record that was appended at or after this time
    last: [5, 'u64', 'count'], // this many records before the tail, or earliest
  },
  RequestBody: {
    read: [7, 'Read'], // read
    tail: [8, 'Tail'], // tail
    operation: [18, 'Operation'], // result; the members above but read and tail are for version 0.1.0
    take: [19, 'Take'], // taken
    authenticate: [20, 'Authenticate'], // authenticated
  },
  ResponseBody: {
    failure: [2, 'failure', 'failure'],
    read: [7, 'ReadResult'],
    tail: [8, 'TailResult'],
    result: [10, 'OperationResult'],
    taken: [11, 'Taken'],
    authenticated: [12, 'Authenticated'],
  },
} as const;

type Parts = typeof PARTS;
type Choices = typeof CHOICES;

/** What the code has for a type that a row names. */
type ValueOf<Type> = Type extends `${infer Item}[]`
  ? readonly ValueOf<Item>[]
  : Type extends keyof Bodies
    ? Bodies[Type]
    : Type extends keyof ValueTypes
      ? ValueTypes[Type]
      : Type extends keyof Parts
        ? MembersOf<Parts[Type]>
        : Type extends keyof Choices
          ? ChoiceOf<Choices[Type]>
          : never;

type TypeIn<Row> = Row extends readonly [number, infer Type, ...unknown[]]
  ? Type
  : Row extends readonly [infer Body]
    ? Body
    : never;

type Flat<T> = { [Name in keyof T]: T[Name] };

type MembersOf<Rows> = Flat<
  {
    readonly [Name in keyof Rows as Name extends '...'
      ? never
      : TypeIn<Rows[Name]> extends `${string}?`
        ? never
        : Name]: ValueOf<TypeIn<Rows[Name]>>;
  } & {
    readonly [Name in keyof Rows as TypeIn<Rows[Name]> extends `${string}?` ? Name : never]?:
      | (TypeIn<Rows[Name]> extends `${infer Type}?` ? ValueOf<Type> : never)
      | undefined;
  } & (Rows extends { readonly '...': infer Row } ? ValueOf<TypeIn<Row>> : unknown)
>;

type ChoiceOf<Rows> = {
  [Kind in keyof Rows]: Flat<
    { readonly kind: Kind } & (Rows[Kind] extends readonly [
      number,
      infer Type,
      infer Member extends string,
      ...unknown[],
    ]
      ? { readonly [Name in Member]: ValueOf<Type> }
      : TypeIn<Rows[Kind]> extends keyof Parts
        ? ValueOf<TypeIn<Rows[Kind]>>
        : unknown)
  >;
}[keyof Rows];

type MessageOf<Kind extends MessageKind> = Flat<{ readonly kind: Kind } & MembersOf<(typeof MESSAGES)[Kind]['fields']>>;
type RequestOf<Kind> = Extract<ChoiceOf<Choices['RequestBody']>, { readonly kind: Kind }>;

export type MessageKind = keyof typeof MESSAGES;
export type Message = { [Kind in MessageKind]: MessageOf<Kind> }[MessageKind];

export type HelloMessage = MessageOf<'hello'>;
export type WelcomeMessage = MessageOf<'welcome'>;
export type AppendMessage = MessageOf<'append'>;
export type AppendLaterMessage = MessageOf<'appendLater'>;
export type AckMessage = MessageOf<'ack'>;
export type NackMessage = MessageOf<'nack'>;
export type SubscribeMessage = MessageOf<'subscribe'>;
export type DataMessage = MessageOf<'data'>;
export type CreditMessage = MessageOf<'credit'>;
export type PositionMessage = MessageOf<'position'>;
export type UnsubscribeMessage = MessageOf<'unsubscribe'>;
export type EndMessage = MessageOf<'end'>;
export type PingMessage = MessageOf<'ping'>;
export type PongMessage = MessageOf<'pong'>;
export type GoawayMessage = MessageOf<'goaway'>;
export type ErrorMessage = MessageOf<'error'>;
export type RequestMessage = MessageOf<'request'>;
export type ResponseMessage = MessageOf<'response'>;

export type NodeInfo = MembersOf<Parts['Node']>;
export type ReadToken = MembersOf<Parts['ReadToken']>;
export type JobRange = MembersOf<Parts['JobRange']>;
export type JobSettlement = MembersOf<Parts['JobSettlement']>;
export type TakenRange = MembersOf<Parts['TakenRange']>;
export type PartitionTimeline = MembersOf<Parts['PartitionTimeline']>;
export type StartAt = ChoiceOf<Choices['StartAt']>;

/** The producer of an append, for de-duplication and fencing. */
export interface ProducerTuple extends MembersOf<Parts['Producer']> {
  /** The sequence counts batches instead: the next batch's is this + 1. Only for records of streams. */
  readonly countsBatches?: boolean | undefined;
}

/** The level that a read requests. INVALID when token and level do not fit. */
export interface WantedLevel {
  readonly level: ReadLevel;
  /** The read token, given with 'atLeast' and with no other level. */
  readonly token?: ReadToken | undefined;
}

export type TakeBody = RequestOf<'take'>;
export type OperationBody = RequestOf<'operation'> & {
  /** It travels as the message of its own that version 0.1.0 has for it (legacy-requests.ts). */
  readonly isLegacy: boolean;
};
export type LegacyResult = 'topic' | 'topics' | 'cluster' | 'snapshot' | 'done';

export type RequestBody = Exclude<ChoiceOf<Choices['RequestBody']>, { readonly kind: 'operation' }> | OperationBody;
export type ResponseBody =
  | Exclude<ChoiceOf<Choices['ResponseBody']>, { readonly kind: 'result' }>
  | {
      readonly kind: 'result';
      readonly result: object;
      /** The request was one of version 0.1.0: the result travels as this field of its response. */
      readonly legacy: LegacyResult | undefined;
    };

/** The bodies that legacy-requests.ts extends. */
interface Bodies {
  readonly RequestBody: RequestBody;
  readonly ResponseBody: ResponseBody;
}
