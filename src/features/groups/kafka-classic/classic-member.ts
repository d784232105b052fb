/** A member of a classic group, and the form in which the coordinator stores it. */
import type { DescribedMember, Joined, JoinRequest, KafkaGroupCaller } from '../kafka-requests.ts';
import type { CoordinatorCommand, Group, GroupConsumer } from '../machine/index.ts';

/** The prefix of a member's stored id. No id of a logdrive consumer has a colon. */
const STORED_PREFIX = 'kafka:';
/** An estimate of the memory for a member, a protocol or a group, without its bytes. */
export const OVERHEAD_BYTES = 512;
const CLIENT_ID_CHARS_MAX = 100;
export const NO_BYTES: Uint8Array = new Uint8Array(0);

export interface Subscriber extends JoinRequest {
  /** The subscribed topics. Undefined if the member has joined through an earlier coordinator. */
  readonly topics: readonly string[] | undefined;
  /** The topics that the member is known to have used: those of its subscription at its join, and of its commits. */
  readonly topicIds: Set<number>;
  /** The subscribed topics that did not exist at its join, or were being restored. */
  readonly awaited?: readonly string[];
  readonly mayRead: KafkaGroupCaller['mayRead'];
}

export interface Member extends Subscriber {
  /** The running time of its last request. */
  heardMs: number;
  /** When this coordinator found it in the log. Its session counts from then, although it has sent no request. */
  readonly recoveredMs?: number;
  /** Undefined until the group's leader has sent it to this coordinator. */
  assignment?: Uint8Array | undefined;
  /** Its request that waits for the end of a phase. */
  waiting?: { readonly phase: 'join' | 'sync'; end(result: Promise<Joined> | Uint8Array | Error): void } | undefined;
}

/** A group that 0.7.0 has stored may have logdrive consumers beside Kafka's. The group is then theirs. */
export function isClassic({ consumers }: Group): boolean {
  return consumers.size > 0 && [...consumers.keys()].every((id) => id.startsWith(STORED_PREFIX));
}

export function storedIdOf(member: string): string {
  return STORED_PREFIX + member;
}

export function memberIdOf(storedId: string): string {
  return storedId.slice(STORED_PREFIX.length);
}

/** A member is stored as a consumer without topics, whose start time is its generation. */
export function joinCommandOf(group: string, generation: number, member: Member): CoordinatorCommand {
  const { instance, sessionMs, rebalanceMs: revokeMs } = member;
  const consumer = { id: storedIdOf(member.member), instance, startedAtMs: generation, sessionMs, revokeMs };
  return { kind: 'join', group, isLock: false, topics: [], ...consumer };
}

export function recoveredMember({ id, instance, sessionMs, revokeMs }: GroupConsumer, heardMs: number): Member {
  const unknown = { clientId: '', host: '', protocolType: '', protocols: [], topics: undefined, mayRead: () => false };
  return {
    member: memberIdOf(id),
    instance,
    sessionMs,
    rebalanceMs: revokeMs,
    heardMs,
    recoveredMs: heardMs,
    topicIds: new Set(),
    ...unknown,
  };
}

export function describeMember(from: Member, protocol: string): DescribedMember {
  const { member, instance, clientId, host, assignment = NO_BYTES } = from;
  return { member, instance, clientId, host, assignment, metadata: metadataOf(from, protocol) ?? NO_BYTES };
}

/** Kafka's protocol has no process id, so the client id stands for it. */
export function processOf({ host, clientId }: Pick<JoinRequest, 'host' | 'clientId'>): string | undefined {
  return host === '' ? undefined : `${host} (${clientId.slice(0, CLIENT_ID_CHARS_MAX)})`;
}

export function metadataOf({ protocols }: JoinRequest, protocol: string): Uint8Array | undefined {
  return protocols.find(({ name }) => name === protocol)?.metadata;
}

export function hasSameProtocols(a: JoinRequest, b: JoinRequest): boolean {
  return (
    a.protocols.length === b.protocols.length &&
    a.protocols.every(({ name, metadata }, at) => {
      return name === b.protocols[at]!.name && Buffer.compare(metadata, b.protocols[at]!.metadata) === 0;
    })
  );
}

/** The protocols that all members know, in the order of the first one. */
export function sharedProtocols(members: readonly JoinRequest[]): readonly string[] {
  return members[0]!.protocols
    .map(({ name }) => name)
    .filter((name) => members.every((each) => metadataOf(each, name)));
}

/** Each member votes for the first of its protocols that all of them know. */
export function electProtocol(members: readonly Member[]): string {
  const shared = sharedProtocols(members);
  const votes = members.map(({ protocols }) => protocols.find(({ name }) => shared.includes(name))?.name);
  const votesFor = (name: string): number => votes.filter((vote) => vote === name).length;
  return [...shared].sort((a, b) => votesFor(b) - votesFor(a))[0]!;
}

/** The leader sees all subscriptions and needs the partitions of their topics, so it must be allowed to read them. */
export function electLeader(members: readonly Member[], previous: string): string {
  const topics = [...new Set(members.flatMap((member) => member.topics ?? []))];
  const candidates = [...members.filter(({ member }) => member === previous), ...members];
  return (candidates.find(({ mayRead }) => topics.every(mayRead)) ?? candidates[0]!).member;
}

/** The memory for a member, without its assignment. */
export function bytesOf({ clientId, protocolType, protocols }: JoinRequest): number {
  const own = OVERHEAD_BYTES + clientId.length + protocolType.length;
  return protocols.reduce((sum, { name, metadata }) => sum + OVERHEAD_BYTES + name.length + metadata.length, own);
}
