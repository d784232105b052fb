/**
 * The state of an exhaustive model of a producer that continues in its epoch after an abort.
 *
 * It adds what the model in the parent folder leaves out: two targets, two requests for one target in a transaction,
 * what an addition names, and the order within a connection. It leaves out what an abort does not touch: groups,
 * zombies and new epochs. A client that cannot continue simply ends.
 *
 * One client runs a few transactions of any content, and commits or aborts each. Batches and offsets arrive in any
 * order. Additions and ends keep the order of their connection, unless the node gives up waiting for the home. A model
 * of Kafka 4.1 gets the same requests in the same order, so that a scene can ask for faults that only logdrive has.
 */

export interface Rules {
  readonly keepsEpoch: boolean;
  /** An abort keeps the epoch only if a transaction is open. */
  readonly needsTransaction: boolean;
  /** Sequence numbers continue through an abort. */
  readonly keepsSequences: boolean;
  /** After an abort, a transaction takes batches and offsets only for what it has added. */
  readonly needsAddition: boolean;
  /** A batch with a used number is a repeat only if it has the same records. */
  readonly comparesRepeats: boolean;
  /** The next transaction begins only on a connection that has heard of the abort. */
  readonly provenStart: boolean;
  /** It also begins on any other connection, if the abort came on a connection that had added to its transaction. */
  readonly otherMayStart: boolean;
  /** That exception also needs that no other connection had added to the transaction. */
  readonly sharedIsUnnamed: boolean;
  /** After an abort, a refused offset refuses its whole transaction. */
  readonly lowerOffsetRefuses: boolean;
  /** After an abort, the error of a commit does not claim that the transaction has failed. */
  readonly failedCommitIsUnsure: boolean;
}

export const CONTINUE: Rules = {
  keepsEpoch: true,
  needsTransaction: true,
  keepsSequences: true,
  needsAddition: true,
  comparesRepeats: true,
  provenStart: true,
  otherMayStart: true,
  sharedIsUnnamed: true,
  lowerOffsetRefuses: true,
  failedCommitIsUnsure: true,
};

export const FAULTS = {
  record: 'an aborted record was published',
  offset: 'a delayed offset was saved',
  torn: 'a transaction was torn',
  lost: 'an acknowledged commit was lost',
  denied: 'the commit of a committed transaction was refused',
  undone: 'the abort of a committed transaction succeeded',
  refused: 'a request was refused',
} as const;
export type Fault = (typeof FAULTS)[keyof typeof FAULTS];

/** With `pending`, the application aborts without awaiting a send. */
export type Mishap = 'timeout' | 'reconnect' | 'relay' | 'idle' | 'pending';
export type ClientName = 'KafkaJS' | '@platformatic/kafka' | 'aiokafka';

export interface Scene {
  readonly client: ClientName;
  readonly mishaps: readonly Mishap[];
  /** The number of mishaps in one run. */
  readonly budget: number;
  readonly transactions: number;
  /** The most batches and offsets in one transaction. */
  readonly steps: number;
  readonly targets: readonly number[];
  readonly inputs: readonly number[];
  /** Any error is a fault. */
  readonly mustContinue?: true;
  /** The application follows the manual, and gives up its producer after a failed call. */
  readonly endsAfterFailure?: true;
  /** A run in which Kafka has committed wrong content has no fault. */
  readonly isCompared?: true;
  readonly ignored?: readonly Fault[];
}

/** Stands for offsets among the targets of an addition. */
export const GROUP = 9;

export interface Request {
  readonly kind: 'add' | 'batch' | 'offsets' | 'commit' | 'abort';
  /** The target of an addition or a batch, or the input of an offset. */
  readonly target: number;
  /** Identifies the records of a batch. */
  readonly tag?: string;
  sequence?: number;
  readonly next?: number;
  /** The last transaction or abort of which its connection had heard, or 0. */
  readonly token?: number;
  isAwaited?: true;
}

export interface Content {
  parts: { readonly target: number; readonly sequence: number; readonly tag: string }[];
  /** The offset of each input, or 0. */
  rows: number[];
}

export interface Answer {
  /** `denied` says that the transaction of a commit has failed. */
  readonly error?: 'denied' | 'other';
  readonly token?: number;
  /** What the request has committed, and the offsets before that. */
  readonly committed?: Content & { readonly before: readonly number[] };
}

export interface Broker extends Content {
  phase: 'idle' | 'open' | 'committed' | 'aborted' | 'refused' | 'undone' | 'withdrawn';
  added: number[];
  readonly sequences: number[];
  position: number[];
}

export interface Home extends Broker {
  opened: number;
  isFirst: boolean;
  hasAborted: boolean;
  isShared: boolean;
}

export interface Attempt {
  readonly tags: string[];
  readonly rows: number[];
  added: number[];
  steps: number;
  hasFailed: boolean;
  isAsked: boolean;
  isCommitted: boolean;
}

export interface Client {
  transaction: number;
  attempt: Attempt;
  readonly sequences: number[];
  position: number[];
  /** The requests of its present call. */
  plan: Request[];
  /** The batch of a send that an abort has overtaken. */
  pending?: Request;
  isWaiting: boolean;
  isDone: boolean;
}

export interface State {
  budget: number;
  readonly client: Client;
  /** The connections for additions and ends. The client uses the last one. */
  connections: { readonly queue: Request[]; token: number }[];
  /** The requests that can arrive in any order. */
  net: Request[];
  readonly home: Home;
  readonly kafka: Broker;
  /** `ended` says that Kafka has refused an abort before the first addition, which would have ended the client. */
  kafkaRun: 'right' | 'wrong' | 'ended';
}

export function newAttempt(): Attempt {
  return { tags: [], rows: [0, 0], added: [], steps: 0, hasFailed: false, isAsked: false, isCommitted: false };
}

function newBroker(): Broker {
  return { phase: 'idle', parts: [], rows: [0, 0], added: [], sequences: [0, 0], position: [0, 0] };
}

export function newHome(): Home {
  return { ...newBroker(), opened: 0, isFirst: true, hasAborted: false, isShared: false };
}

export function initialState({ budget }: Scene): State {
  const idle = { plan: [], isWaiting: false, isDone: false };
  return {
    budget,
    client: { transaction: 0, attempt: newAttempt(), sequences: [0, 0], position: [0, 0], ...idle },
    connections: [{ queue: [], token: 0 }],
    net: [],
    home: newHome(),
    kafka: newBroker(),
    kafkaRun: 'right',
  };
}

/** Sorted, so that equal sets are equal states. */
export function withTarget(added: readonly number[], target: number): number[] {
  return [...new Set([...added, target])].sort();
}
