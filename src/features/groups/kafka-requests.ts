/**
 * Requests to a Kafka group. The members of a classic group divide the partitions themselves. Those of the consumer
 * protocol send `beat`, and the coordinator assigns their partitions.
 */
import type { KafkaClaim } from '../../machines/index.ts';
import { isCovered, type LogError, mayDescribeTopic, type Rights } from '../../protocol/index.ts';
import type { AssignedTopic } from './kafka-classic/member-format.ts';
import type { PartitionKey } from './machine/index.ts';

export type ClassicState = 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Stable' | 'Dead';
export type AssignedState = 'Assigning' | 'Reconciling' | 'Stable';

/** A refusal that is part of the protocol between a group and its members. */
export class KafkaGroupRefusal extends Error {
  readonly reason:
    | 'unknown-member'
    | 'old-generation'
    | 'rebalancing'
    | 'replaced'
    | 'other-protocol'
    // The others are for the consumer protocol.
    | 'old-epoch'
    | 'fenced'
    | 'instance-in-use'
    | 'incomplete'
    | 'invalid-pattern';
  /** The text for the client, or empty. */
  readonly advice: string;

  constructor(reason: KafkaGroupRefusal['reason'], advice = '') {
    super(reason);
    this.advice = advice;
    this.reason = reason;
  }
}

/** The sender of a request, with its permissions on topics. */
export interface KafkaGroupCaller {
  /** Aborts when the caller no longer waits. */
  readonly signal: AbortSignal;
  /** Identifies the user. It ends the ids of its members. */
  readonly tag: string;
  readonly rights: Rights;
  mayRead(topic: string): boolean;
  mayDescribe(topic: string): boolean;
  /** @throws LogError FORBIDDEN */
  expectReader(topics: readonly string[]): void;
}

/** What a KafkaGroupCaller is made from. Its tag and rights can travel to another node. */
export interface ClassicSender extends Pick<KafkaGroupCaller, 'signal' | 'tag' | 'rights'> {
  /** Counts a denial, and returns its error. */
  deny(): LogError;
}

export function callerOf({ signal, tag, rights, deny }: ClassicSender): KafkaGroupCaller {
  const mayRead = (topic: string): boolean => rights.admin === true || isCovered(rights.read, topic);
  const expectReader = (topics: readonly string[]): void => {
    if (!topics.every(mayRead)) throw deny();
  };
  return { signal, tag, rights, mayRead, expectReader, mayDescribe: (topic) => mayDescribeTopic(rights, topic) };
}

/** A way to divide partitions that a member knows, with its subscription. */
export interface MemberProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

export interface MemberName {
  /** Empty for a new member, and for a commit from outside the group. */
  readonly member: string;
  /** Empty unless the member is static. */
  readonly instance: string;
}

export interface MemberClaim extends MemberName {
  readonly generation: number;
}

export interface JoinRequest extends MemberName {
  readonly clientId: string;
  readonly host: string;
  readonly sessionMs: number;
  readonly rebalanceMs: number;
  readonly protocolType: string;
  readonly protocols: readonly MemberProtocol[];
}

/** A heartbeat of the consumer protocol. `generation` is the member's epoch. Null, and -1 ms, stand for no change. */
export interface BeatRequest extends MemberClaim, Pick<JoinRequest, 'clientId' | 'host' | 'rebalanceMs'> {
  readonly topics: readonly string[] | null;
  /** Empty for no pattern. */
  readonly pattern: string | null;
  readonly owned: readonly PartitionKey[] | null;
  /** Absent for no change. */
  readonly assignor?: string | undefined;
}

export interface Joined {
  readonly generation: number;
  readonly member: string;
  readonly leader: string;
  readonly protocol: string;
  /** The previous id of a static leader that has restarted. The assignments stay as they are. */
  readonly replacedLeader?: string | undefined;
  /** All members for the leader, and none for the others. */
  readonly members: readonly DescribedMember[];
}

export interface DescribedMember extends MemberName {
  readonly clientId: string;
  readonly host: string;
  readonly metadata: Uint8Array;
  readonly assignment: Uint8Array;
  /** Only a member of the consumer protocol has details. */
  readonly details?: {
    readonly epoch: number;
    readonly names: readonly string[];
    readonly pattern: string;
  } & Record<'owned' | 'target', readonly (AssignedTopic & { readonly topicId: number })[]>;
}

export interface ClassicPosition extends PartitionKey {
  readonly next: number;
  readonly note: string;
  /** If true in a commit, a partition without a position stays without one. */
  readonly onlyReplaces?: boolean;
}

export interface ClassicSummary {
  readonly group: string;
  readonly state: ClassicState;
  readonly protocolType: string;
  readonly protocol: string;
  /** Set while the group has members of the consumer protocol. */
  readonly assignedState?: AssignedState | undefined;
}

interface PositionsRequest {
  readonly topicIds: readonly number[];
  /** Only a member of the consumer protocol names itself. */
  readonly reader?: MemberClaim | undefined;
  /** The positions that must be stable. For a group with claims, the answer is only `{ needsClaims: true }`. */
  readonly stable?: 'all' | readonly PartitionKey[] | undefined;
  /** The request fails while one of these claims of unfinished transactions is valid. */
  readonly claims?: readonly KafkaClaim[];
}

/** The fields of each request, and its answer. `topicIds` are the topics that it names. */
interface Calls {
  join: [JoinRequest, Joined];
  sync: [
    MemberClaim & { readonly assignments: ReadonlyMap<string, Uint8Array> },
    Pick<ClassicSummary, 'protocol' | 'protocolType'> & { readonly assignment: Uint8Array },
  ];
  heartbeat: [MemberClaim, undefined];
  beat: [BeatRequest, { readonly epoch: number; readonly rows: readonly PartitionKey[]; readonly isSettled: boolean }];
  leave: [MemberName, undefined];
  commit: [
    MemberClaim & { readonly topicIds: readonly number[]; readonly rows: readonly ClassicPosition[] },
    /** The partitions that a member of the consumer protocol does not own. The `skipped` ones get no error. */
    { readonly refused: readonly PartitionKey[]; readonly skipped?: readonly PartitionKey[] } | undefined,
  ];
  'delete-positions': [
    { readonly topicIds: readonly number[]; readonly rows: readonly PartitionKey[] },
    { readonly subscribedIds: readonly number[] },
  ];
  /** Checks the member whose positions a transaction is going to save. */
  claim: [Calls['commit'][0], KafkaClaim];
  positions: [PositionsRequest, readonly ClassicPosition[]];
  describe: [
    object,
    ClassicSummary & {
      readonly members: readonly DescribedMember[];
      readonly epochs?: Record<'group' | 'assignment', number>;
    },
  ];
}

export type KafkaGroupRequest = {
  [Kind in keyof Calls]: Calls[Kind][0] & { readonly kind: Kind; readonly group: string };
}[keyof Calls];

export type RequestOf<Kind> = Extract<KafkaGroupRequest, { readonly kind: Kind }>;

export type KafkaGroupAnswer<Request extends Pick<KafkaGroupRequest, 'kind'>> = Calls[Request['kind']][1];
