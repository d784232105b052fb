/**
 * The state of an exhaustive model of Kafka's transactions. One application copies three inputs to a target, or two
 * applications copy two, with a transaction for each input. A request travels from the client to a node, and from there
 * to the home. It can stay on either hop for any time, so it can also be lost, or arrive after its retry.
 *
 * Assumptions: a client commits only after all requests of the transaction were acknowledged, and a connection keeps
 * its order. Raft, slots and the publishing of a held commit are correct, so each of them is one step here.
 */

/** The inputs, as the partition and the offset that follows each. The last one leaves partition 0 alone. */
export const INPUTS: readonly (readonly [partition: number, next: number])[] = [
  [0, 1],
  [0, 2],
  [1, 1],
];

export interface Rules {
  /** No transaction follows an abort in the same epoch. */
  readonly abortEndsEpoch: 'always' | 'never' | 'if a node has a request';
  /** A commit needs a new epoch, or a connection that has added to its transaction. */
  readonly provenCommit: boolean;
  /** Without that proof, the commit of an empty transaction repeats the previous commit. */
  readonly emptyIsRepeat: boolean;
  /** That commit voids the proofs of the empty transaction, which may have been the client's own. */
  readonly emptyIsRenamed: boolean;
  /** Sequence numbers continue through the transactions of an epoch. */
  readonly sequences: boolean;
  /** A transaction takes only offsets above those that its epoch has committed. */
  readonly risingOffsets: boolean;
  /** InitProducerId skips the epoch that EndTxn 5 may have promised. */
  readonly initSkips: boolean;
  /** When a replaced epoch may repeat its commit. */
  readonly keptVerdict: 'after a commit' | 'always';
  /** The log of the coordinator judges a claim, and not the memory of its leader. */
  readonly storedVerdict: boolean;
  /** A stable read waits for the claims that can still commit. */
  readonly stableWaits: boolean;
  /** A group is flagged before its first claim, and not only at its first hold. */
  readonly flagsFirst: boolean;
  /** A successor waits for a commit that is being published. */
  readonly readWaitsForHold: boolean;
  /** A node gives offsets the transaction that is open when it receives them. */
  readonly offsetsAreLookedUp: boolean;
}

export const RULES: Rules = {
  abortEndsEpoch: 'always',
  provenCommit: true,
  emptyIsRepeat: true,
  emptyIsRenamed: true,
  sequences: true,
  risingOffsets: true,
  initSkips: true,
  keptVerdict: 'after a commit',
  storedVerdict: true,
  stableWaits: true,
  flagsFirst: true,
  readWaitsForHold: true,
  offsetsAreLookedUp: false,
};

export type Fault = 'retry' | 'reconnect' | 'repeat' | 'abort' | 'timeout' | 'crash' | 'expel' | 'failover';

export interface ClientKind {
  /** `new` speaks KIP-890. `old` raises its epoch after an error (KIP-360). `plain` can only start again. */
  readonly protocol: 'new' | 'old' | 'plain';
  readonly id: string;
  readonly joins: boolean;
  readonly sendsMember: boolean;
  /** Each commit is followed by a transaction without content, such as one that repeats the committed offsets. */
  readonly idles: boolean;
}

export interface Scene {
  readonly clients: readonly ClientKind[];
  readonly faults: readonly Fault[];
  /** The number of faults in one run. */
  readonly budget: number;
  /** A producer outside the group is not fenced by it, on Kafka either. Only its stable offsets are checked. */
  readonly isUnfenced?: true;
}

export type RequestKind = 'init' | 'add' | 'produce' | 'offsets' | 'commit' | 'abort';

export interface Membership {
  member: number | null;
  generation: number;
}

export interface Client extends ClientKind, Membership {
  step: RequestKind | 'bump' | 'absent' | 'join' | 'read' | 'done';
  isWaiting: boolean;
  isIdle: boolean;
  epoch: number | null;
  /** The transaction to which its connection has added. */
  token: number | null;
  sequence: number;
  input: number;
  attempt: number;
  /** The claims at the first step of its stable read, and whether that step asked for them. */
  seen: { readonly claims: readonly Claim[]; readonly wereAsked: boolean } | null;
}

/** A tag names one attempt of one client. Only the checks use it. */
export interface Part {
  readonly sequence: number;
  readonly tag: string;
  readonly input: number;
}

export interface Claim {
  readonly claimant: Membership;
  readonly rows: number[];
  tag: string | null;
}

export interface Request extends Partial<Part>, Partial<Membership> {
  readonly kind: RequestKind;
  readonly id: string;
  readonly epoch: number | null;
  hop: 'node' | 'home';
  /** The client that still waits for the answer. */
  waiter: number | null;
  named?: number | null;
  claimant?: Membership | undefined;
  /** Whether the coordinator had the request's offset when it admitted the request. */
  isSaved?: boolean;
}

export interface Answer {
  readonly error?: 'fenced' | 'abortable' | 'fatal';
  readonly epoch?: number;
  readonly opened?: number;
}

export interface Producer {
  readonly epoch: number;
  readonly previous: number | null;
  readonly committed: number | null;
  phase: 'idle' | 'open' | 'committing' | 'committed' | 'refused' | 'fenced' | 'aborted' | 'reusable';
  /** How many transactions the epoch has opened. */
  opened: number;
  parts: Part[];
  claim: Claim | null;
  sequence: number;
  floor: number[];
  verdict: 'held' | 'refused' | null;
}

export interface Coordinator {
  memory: Membership;
  /** The index of the last entry that changed the stored members. */
  stamp: number;
}

export interface Group extends Coordinator {
  stored: Membership;
  deposed: Coordinator | null;
  isFlagged: boolean;
  joins: number;
  readonly position: number[];
  holds: number;
}

export interface State {
  budget: number;
  readonly inputs: number;
  readonly clients: Client[];
  net: Request[];
  readonly homes: Record<string, Producer>;
  readonly group: Group;
  /** Tags, for the checks: published, asked to commit, reported as aborted, and passed by a stable read. */
  output: string[];
  asked: string[];
  denied: string[];
  passed: string[];
}

export class Violation extends Error {}

export function must(isTrue: boolean, fault: string): void {
  if (!isTrue) throw new Violation(fault);
}

export function newProducer(epoch: number, previous: number | null, committed: number | null): Producer {
  const empty = { parts: [], claim: null, sequence: 0, floor: [0, 0], verdict: null };
  return { epoch, previous, committed, phase: 'idle', opened: 0, ...empty };
}

export function newClient({ protocol, id, joins, sendsMember, idles }: ClientKind, step: Client['step']): Client {
  const empty = { isWaiting: false, epoch: null, token: null, sequence: 0, input: 0, attempt: 0, seen: null };
  return { protocol, id, joins, sendsMember, idles, step, isIdle: false, member: null, generation: 0, ...empty };
}

export function initialState({ clients, budget }: Scene): State {
  const nobody = { generation: 0, member: null };
  // Producers with different ids do not affect each other's first epoch.
  const areStarted = new Set(clients.map(({ id }) => id)).size > 1;
  const started = (kind: ClientKind): Client => ({ ...newClient(kind, kind.joins ? 'join' : 'read'), epoch: 0 });
  const members = { memory: nobody, stored: nobody, stamp: 0, deposed: null, joins: 0 };
  return {
    budget,
    inputs: clients.length === 1 ? INPUTS.length : 2,
    clients: clients.map((kind, at) => (areStarted ? started(kind) : newClient(kind, at === 0 ? 'init' : 'absent'))),
    net: [],
    homes: Object.fromEntries(areStarted ? clients.map(({ id }) => [id, newProducer(0, null, null)]) : []),
    group: { ...members, isFlagged: false, position: [0, 0], holds: 0 },
    output: [],
    asked: [],
    denied: [],
    passed: [],
  };
}
