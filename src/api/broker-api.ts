/**
 * What a client can request from a node. The WebSocket session, the HTTP routes and the in-process client call this
 * interface and nothing else; guard.ts implements it.
 *
 * Every method fails with a LogError of the protocol's table. Its `outcome` says whether the request may have had an
 * effect.
 */

import type {
  AppendRequest,
  AppendResult,
  Caller,
  FoundTopic,
  Reader,
  ReadRequest,
  ReadResult,
  SubscribeRequest,
  TailResult,
} from '../broker/api.ts';
import type { TakeResult } from '../features/queues/index.ts';
import type { HealthCheck } from '../node/index.ts';
import type {
  ClusterInfo,
  Fields,
  FieldsOf,
  HeaderTexts,
  LogError,
  OperationName,
  ResultOf,
  StreamEnds,
  StreamRight,
  TakeBody,
  TopicRef,
  WantedLevel,
} from '../protocol/index.ts';
import type { Credential } from './access/principal.ts';
import type { QuotaRate } from './access/quotas.ts';

export interface BrokerApi {
  readonly nodeId: string;
  readonly version: string;
  readonly caller: Caller;
  /**
   * The same operations for the caller that shows this credential.
   * @throws LogError UNAUTHENTICATED; NO_LEADER while this node may not know the newest users.
   */
  login(credential: Credential): BrokerApi | Promise<BrokerApi>;
  /** Time until the credential expires; undefined: never. */
  readonly expiresInMs: number | undefined;
  /** Takes a newer token of the same caller. @throws LogError as login(); the former one stays in force. */
  renew(token: string): Promise<void>;
  /**
   * A connection of the caller begins. Calls `onLogout` once the credential has expired or is not accepted any more.
   * @returns a function that ends it.
   * @throws LogError OVERLOADED when the user has too many connections.
   */
  connected(onLogout: (reason: LogError) => void): () => void;
  /** How long the caller has to wait before it goes on, by its quota; undefined: not at all. */
  throttleMs(rate: QuotaRate): number | undefined;
  /** Guards what a listener answers by itself. @throws LogError UNAUTHENTICATED, FORBIDDEN */
  expectRight(right: 'monitor' | 'admin'): void;
  /** Guards a request that needs several calls. @throws LogError UNAUTHENTICATED, FORBIDDEN, TOPIC_NOT_FOUND */
  expectOnStream(right: StreamRight, topic: string, stream: string): Promise<void>;
  append(request: AppendRequest): Promise<AppendResult>;
  read(request: ReadRequest): Promise<ReadResult>;
  subscribe(request: SubscribeRequest): Promise<Reader>;
  /** Gives work of a queue to a worker, and settles what it has done. @param signal Ends the wait for work. */
  take(request: Omit<TakeBody, 'kind'>, signal?: AbortSignal): Promise<TakeResult>;
  /** Linearizable. Undefined: there is no such stream. */
  streamEnds(topic: string, stream: string, findsSequence?: boolean): Promise<StreamEnds | undefined>;
  /** Whether a fork needs the records of the stream that began there. */
  hasForks(topic: string, stream: string, began: number): Promise<boolean>;
  /**
   * Appends a marker with these headers, such as one that deletes the stream.
   * @returns false if the stream has another version, and nothing was appended.
   */
  markStream(topic: string, stream: string, version: number, headers: HeaderTexts): Promise<boolean>;
  /** Deletes a stream that has expired, so that another one can have its name. @returns as markStream() */
  endExpired(topic: string, stream: string, version: number): Promise<boolean>;
  /**
   * Counts as a use of a stream that is deleted when it is idle; at most once in `everyMs`, for all users together.
   * @returns when it was last used, in ms since the epoch.
   */
  touchStream(topic: string, stream: string, everyMs: number): Promise<number>;
  /** @throws LogError TOPIC_NOT_FOUND, NO_LEADER */
  findTopic(name: string): Promise<FoundTopic>;
  /** Linearizable unless another level is wanted. */
  tail(topic: TopicRef, partition: number, wanted?: WantedLevel): Promise<TailResult>;
  cluster(): ClusterInfo;
  /**
   * Carries out an operation of the table in src/protocol/operations.ts; a node says how far it has come with one that
   * is only decided. @throws LogError UNSUPPORTED for an unknown name, INVALID for fields that the operation does not
   * have.
   * @param signal Ends the wait of an operation that waits.
   */
  run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, signal?: AbortSignal): Promise<ResultOf<Name>>;
  run(name: string, fields: Fields, signal?: AbortSignal): Promise<object>;
  /** The checks of /readyz and /livez?verbose. */
  readiness(): readonly HealthCheck[];
}
