/**
 * Every call between nodes, once: its fields, those of its answer, and whether it may be repeated. call-fields.ts has
 * the types; `type?` may be absent, `type[]` is a list. A call is a JSON head, followed by raw bytes:
 *
 *   u32 length of the head   head (UTF-8 JSON)   bytes ...
 *
 * Peers are trusted: the handshake checks their cluster, node and disk, and their frames have a checksum. They may run
 * another version, so the types of the fields are checked here, and unknown fields are ignored. The receiver checks
 * their meaning. A new field may be absent, because older nodes do not send it.
 */
import { MalformedBytes } from '../base/byte-fields.ts';
import { LogError } from '../protocol/index.ts';
import { CALL_CHECKS, type CallTypes, type FieldCheck, listOf, optional, withFields } from './call-fields.ts';

/**
 * `method`: the name on the wire, where a call has several forms. `isRepeatable`: twice has the same effect as once. An
 * append decides by its producer.
 */
export const CALLS = {
  // Bytes: the record batch.
  append: {
    fields: {
      groupId: 'count',
      producer: 'producer?',
      ifVersion: 'wantedVersion?',
      isAnywhere: 'flag?',
      mirrorEpoch: 'count?',
    },
    answer: {
      baseOffset: 'baseOffset',
      appendTimeMs: 'count',
      term: 'count',
      isDuplicate: 'flag',
      partly: 'partly?', // a leader of 0.1.0 appends a whole batch or nothing
      nextSequence: 'count?', // of a duplicate: see Appended
    },
    isRepeatable: false,
  },
  // Bytes of the answer: record batches.
  read: {
    fields: {
      topicId: 'count',
      partition: 'count',
      start: 'start',
      bytesMax: 'count',
      waitMs: 'number',
      level: 'level',
      token: 'token?',
      stream: 'text?',
      isContinued: 'flag?', // see StreamView
      isSource: 'flag?',
    },
    answer: {
      appendTimes: 'count[]?', // not from 0.1.0
      topicId: 'count',
      fromOffset: 'count',
      nextOffset: 'count',
      compacted: 'flag',
      earliest: 'count',
      tail: 'count',
      level: 'level',
      node: 'text',
      appliedOffset: 'count',
      term: 'count',
    },
    isRepeatable: true,
  },
  // Requests from the leader the index that a linearizable read needs (R7 in docs/raft.md).
  'read-index': {
    fields: { groupId: 'count', mayLease: 'flag' }, // whether the lease of the leader is sufficient
    answer: { index: 'count', term: 'count', level: 'level', earliest: 'count', tail: 'count' },
    isRepeatable: true,
  },
  // The status of a node. The answer is the status of the other one.
  status: {
    fields: {
      leads: 'leadership[]',
      mayLead: 'flag', // false while it accepts no leadership: it is drained, or its disk is full
      isFull: 'flag?', // it has no space for appends; not from 0.2.0
      groups: 'count[]', // whose offsets are requested
      isNews: 'flag?', // `leads` has only new leaderships, and the answer may leave its own out
      members: 'address[]?', // in the sender's catalog, with known addresses
      clockMs: 'number?', // the wall clock of the sender; not from 0.1.0
    },
    answer: {
      leads: 'leadership[]',
      mayLead: 'flag',
      isFull: 'flag?',
      groups: 'groupStatus[]',
      members: 'address[]?',
      clockMs: 'number?',
    },
    isRepeatable: true,
  },
  // Bytes of the answer: the entry. Without bytes, the node cannot supply it.
  'fetch-entry': {
    fields: { groupId: 'count', index: 'count', witness: 'entryId' }, // of the requesting node's log: see WantedEntry
    answer: {
      isCommitted: 'flag',
      isFinal: 'flag', // its log is open: an entry that it does not supply is not in it
      isTrimmed: 'flag', // the entry is committed, and no longer stored
      gone: 'text[]?', // without an entry: ids of former members, from which no answer is needed
      committed: 'entryId?', // without an entry: the last known committed one there; absent: that log is not open
    },
    isRepeatable: true,
  },
  // From a replica that lost entries it may have acknowledged: the leader appends this marker to the log.
  rejoin: {
    fields: { groupId: 'count', marker: 'text' },
    answer: { index: 'count' }, // of the entry that names the marker
    isRepeatable: true,
  },
  // From a leader to a follower whose log ends before an entry that it acknowledged.
  'lost-acks': { fields: { groupId: 'count', term: 'count' }, answer: {}, isRepeatable: true },
  // Entry 1 of the catalog, for a founding member without one.
  birth: { fields: { birth: 'birth', bornAtMs: 'count' }, answer: {}, isRepeatable: true },
  // Asks for consent to create a cluster of these nodes. A peer refuses with INVALID.
  consent: {
    method: 'birth',
    fields: { founder: 'text', nodeIds: 'text[]' },
    answer: { diskUuid: 'hexId' },
    isRepeatable: true,
  },
  // What a node knows of itself for GET /v1/overview. Nodes below feature level 8 do not know the call.
  overview: {
    // Only when each token was last used, or only these topics.
    fields: { points: 'count', ofTokens: 'flag?', ofTopics: 'text[]?' },
    answer: { report: 'anything' },
    isRepeatable: true,
  },
  // Notifies a node with an empty directory that it was added to the cluster of this id.
  join: { method: 'birth', fields: { join: 'hexId', diskUuid: 'hexId' }, answer: {}, isRepeatable: true },
  catalog: {
    fields: { groupId: 'count', command: 'command', ifVersion: 'text?' }, // of the user or issuer that is replaced
    answer: { outcome: 'outcome', index: 'count' }, // of the entry of the command
    isRepeatable: false,
  },
  transfer: { fields: { groupId: 'count', to: 'text' }, answer: {}, isRepeatable: false },
  trim: { fields: { groupId: 'count', before: 'number' }, answer: {}, isRepeatable: false },
  snapshot: { fields: { groupId: 'count' }, answer: { index: 'count', nextOffset: 'count' }, isRepeatable: false },
  // For the leader of a partition of the internal topic.
  coordinator: {
    fields: { partition: 'count', request: 'anything' },
    answer: { answer: 'anything' }, // the node that receives it knows its type from the request
    isRepeatable: true,
  },
  'delete-group': {
    method: 'coordinator',
    fields: { partition: 'count', request: 'anything' },
    answer: { answer: 'anything' },
    isRepeatable: false,
  },
  // Bytes of the answer: record batches.
  take: {
    fields: {
      groupId: 'count',
      queue: 'text',
      take: 'take?',
      deletedBy: 'count?',
      isSlots: 'flag?',
      list: 'listedJobs?',
      steer: 'steeredJobs?',
    },
    answer: { taken: 'takenRange[]', notHeld: 'jobRange[]', holdMs: 'count' },
    isRepeatable: false,
  },
  'describe-queue': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text' },
    answer: {
      held: 'count',
      waiting: 'count',
      leaving: 'count',
      lag: 'count',
      firstOpen: 'count',
      blocked: 'text?',
      stopped: 'text?',
      workers: 'text[]',
      dead: 'count?',
      oldestSeconds: 'number?',
      donePerSecond: 'number?',
      tail: 'count?',
      usedAtMs: 'count?',
    },
    isRepeatable: false,
  },
  // Time slots of the rate of a queue, from the leader of its first partition.
  'queue-slots': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text', isSlots: 'flag' },
    answer: { count: 'count', waitMs: 'number' },
    isRepeatable: false,
  },
  'list-jobs': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text', list: 'listedJobs' },
    answer: { jobs: 'foundJob[]' },
    isRepeatable: true,
  },
  'steer-jobs': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text', steer: 'steeredJobs' },
    answer: {
      records: 'count',
      next: 'count?', // the first job that was not looked at; absent: all were
      state: 'text?', // of the one that was named; absent: it is settled
    },
    isRepeatable: false,
  },
  // To end what a deleted queue of this name has left, as the catalog has been since this entry.
  'end-queue': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text', deletedBy: 'count' },
    answer: {},
    isRepeatable: true,
  },
  relay: {
    fields: { groupId: 'count', decide: 'decide?', letters: 'letters?' },
    answer: { records: 'count' },
    isRepeatable: false,
  },
  // Dead letters that are no rows of the queue that they come from.
  letters: {
    method: 'relay',
    fields: { groupId: 'count', letters: 'letters' },
    answer: { dead: 'adopted[]', next: 'count?' }, // the next offset to look at; absent: that was all
    isRepeatable: true,
  },
  streams: {
    fields: {
      groupId: 'count',
      stream: 'text?', // to describe one; absent: to list them
      isEnds: 'flag?', // its ends are wanted, not the number of its records
      findsSequence: 'flag?', // with isEnds: the last Stream-Seq, also if records without one follow
      marker: 'text?', // the headers of these markers are wanted, the last ones below `before`
      trimBefore: 'count?', // what a trim below this offset would do is wanted
      before: 'count?',
      max: 'count?',
      end: 'count?', // of a list: the tail when it began; absent: it begins now
      isExpected: 'flag?', // the topic is about to get streams: for each replica, also if it does not lead
      keysFrom: 'count?', // whether the keys of the records from this offset on belong there, before there are streams
    },
    answer: {
      found: 'stream?',
      ends: 'streamEnds?',
      markers: 'headers[]?',
      trim: 'plannedTrim?',
      listed: 'listedStream[]?',
      next: 'count?', // `before` of the next page; absent: there is none, or 0.2.0 answered
      end: 'count?',
      keys: 'checkedKeys?',
    },
    isRepeatable: true,
  },
  // Bytes: the record batch that is to wait. Bytes of the answer: those of a list, if they are wanted.
  later: {
    fields: {
      groupId: 'count',
      accept: 'acceptLater?',
      cancel: 'cancelLater?',
      list: 'listLater?',
      resolve: 'resolveLater?',
    },
    answer: {
      accepted: 'acceptedLater?',
      isCancelled: 'flag?',
      listed: 'listedLater[]?',
      until: 'due?', // of a list: it may go on behind it
      trouble: 'text[]?', // of a list: why records that are due wait, by target; empty: they do not
      records: 'count?', // of a decision
    },
    isRepeatable: false,
  },
  // For the leader of a partition of `.later`. Bytes: the prepared records.
  outbox: {
    fields: {
      groupId: 'count',
      prepare: 'preparing?',
      decide: 'deciding?',
      waitMs: 'count?', // with a commit: how long to wait for the delivery of its records
      check: 'text?', // the name of an outbox, whose transactions are to be checked
      list: 'text?', // the same; empty: all
    },
    answer: { prepared: 'prepared[]?', delivery: 'text?' },
    isRepeatable: true,
  },
} as const;

type Calls = typeof CALLS;
export type CallName = keyof Calls;
/** The name of a call on the wire. */
export type PeerMethod = {
  [Name in CallName]: Calls[Name] extends { readonly method: string } ? never : Name;
}[CallName];

type ValueOf<Type> = Type extends `${infer Item}[]`
  ? readonly ValueOf<Item>[]
  : Type extends keyof CallTypes
    ? CallTypes[Type]
    : never;
type FieldsOf<Rows> = {
  readonly [Name in keyof Rows as Rows[Name] extends `${string}?` ? never : Name]: ValueOf<Rows[Name]>;
} & {
  readonly [Name in keyof Rows as Rows[Name] extends `${string}?` ? Name : never]?:
    | (Rows[Name] extends `${infer Type}?` ? ValueOf<Type> : never)
    | undefined;
};

export type CallOf<Name extends CallName> = FieldsOf<Calls[Name]['fields']>;
export type AnswerOf<Name extends CallName> = FieldsOf<Calls[Name]['answer']>;

export interface Decoded<T> {
  readonly head: T;
  readonly bytes: Uint8Array;
}

type Checks = Readonly<Record<string, FieldCheck>>;

function checkOf(type: string): FieldCheck {
  if (type.endsWith('?')) return optional(checkOf(type.slice(0, -1)));
  if (type.endsWith('[]')) return listOf(checkOf(type.slice(0, -2)));
  return CALL_CHECKS[type as keyof CallTypes];
}

function checksOf(side: 'fields' | 'answer'): Readonly<Record<CallName, Checks>> {
  const checks = Object.entries(CALLS).map(([name, call]) => {
    const types = Object.entries<string>(call[side]);
    return [name, Object.fromEntries(types.map(([field, type]) => [field, checkOf(type)]))];
  });
  return Object.fromEntries(checks);
}

const FIELDS = checksOf('fields');
const ANSWERS = checksOf('answer');
const LENGTH_BYTES = 4;

export function methodOf(name: CallName): PeerMethod {
  const call = CALLS[name];
  return 'method' in call ? call.method : (name as PeerMethod);
}

export interface CallSender {
  /**
   * Asks a peer and waits for its answer. Bodies are frozen. Rejects with LogError: CONNECTION 'none' when it was never
   * sent, CONNECTION 'unknown' when the link broke after, TIMEOUT 'unknown', or the error the peer's handler threw,
   * code, outcome and details intact.
   */
  call(
    to: string,
    method: PeerMethod,
    body: readonly Uint8Array[],
    options: { readonly timeoutMs: number },
  ): Promise<Uint8Array>;
}

/** Sends a call to a node, and returns its answer. Rejects as CallSender.call() does. */
export async function ask<Name extends CallName>(
  peers: CallSender,
  to: string,
  name: Name,
  call: CallOf<Name>,
  { timeoutMs, bytes }: { readonly timeoutMs: number; readonly bytes?: readonly Uint8Array[] },
): Promise<Decoded<AnswerOf<Name>>> {
  return decodeAnswer(await peers.call(to, methodOf(name), encodeCall(call, bytes), { timeoutMs }), name);
}

export function encodeCall(head: object, bytes: readonly Uint8Array[] = []): Uint8Array[] {
  const text = Buffer.from(JSON.stringify(head), 'utf8');
  const length = Buffer.allocUnsafe(LENGTH_BYTES);
  length.writeUInt32BE(text.length);
  return [length, text, ...bytes];
}

/** Decodes a request. @throws MalformedBytes when it has no head, or not one of this call. */
export function decodeCall<Name extends CallName>(body: Uint8Array, name: Name): Decoded<CallOf<Name>> {
  const { head, bytes } = decodeHead(body);
  return { head: withFields(head, FIELDS[name]) as unknown as CallOf<Name>, bytes };
}

/** Decodes a response. @throws LogError INTERNAL, 'unknown': the peer may have carried out the request. */
export function decodeAnswer<Name extends CallName>(body: Uint8Array, name: Name): Decoded<AnswerOf<Name>> {
  try {
    const { head, bytes } = decodeHead(body);
    return { head: withFields(head, ANSWERS[name]) as unknown as AnswerOf<Name>, bytes };
  } catch (error) {
    if (!(error instanceof MalformedBytes)) throw error;
    const what = `A node gave an answer that this one cannot read (${error.message}): their versions may differ.`;
    throw new LogError('INTERNAL', what, { cause: error });
  }
}

/** Unchecked, to find out which form of a call it is. */
export function decodeHead(body: Uint8Array): Decoded<Readonly<Record<string, unknown>>> {
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  const end = body.length < LENGTH_BYTES ? Number.POSITIVE_INFINITY : LENGTH_BYTES + view.getUint32(0);
  if (end > body.length) throw new MalformedBytes('a call between nodes is cut short');
  const head = parsed(Buffer.from(body.subarray(LENGTH_BYTES, end)).toString('utf8'));
  if (typeof head !== 'object' || head === null) throw new MalformedBytes('the head of a call is no object');
  return { head: head as Readonly<Record<string, unknown>>, bytes: body.subarray(end) };
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The parser's own words quote the text, which may hold secrets.
    throw new MalformedBytes('the head of a call is not JSON');
  }
}
