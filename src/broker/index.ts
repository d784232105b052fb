/** What other modules use of src/broker. */

export { isUsedUp, type PeerDescription, type PeerHandler, type PeerMethod, type Peers } from '../cluster/index.ts';
export type { BrokerDependencies, BrokerOptions, FetchKeySet, HealthCheck, MeasureNode } from '../node/index.ts';
export type {
  AppendRequest,
  AppendResult,
  BrokerApi,
  Caller,
  FoundTopic,
  Reader,
  ReadRequest,
  ReadResult,
  ReadStamp,
  SubscribeRequest,
  TailResult,
  When,
} from './api.ts';
export { Broker } from './broker.ts';
export { callerFields } from './caller-broker.ts';
export type { GroupLag } from './groups/groups.ts';
export type { Credential, Identity, Principal } from './permissions/principal.ts';
export { textWithoutSecrets } from './permissions/secrets.ts';
export { hashOf, randomToken } from './permissions/tokens.ts';
export { ReadScheduler } from './read-scheduler.ts';
export { checkRecordSize } from './record-check.ts';
export { hidingMarker, isOver } from './stream-ends.ts';
export { ONLY_DUPLICATES } from './stream-producer.ts';
export { noStream } from './streams.ts';
export type { TopicUsage } from './topic-usage.ts';
