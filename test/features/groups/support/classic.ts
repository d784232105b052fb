/** The requests of the members of a classic group. */
import type {
  Joined,
  JoinRequest,
  KafkaGroupCaller,
  MemberClaim,
} from '../../../../src/features/groups/kafka-requests.ts';
import { subscriptionOf } from '../../../server/kafka/support/requests.ts';

export const CALLER: KafkaGroupCaller = {
  signal: new AbortController().signal,
  tag: '',
  rights: { admin: true },
  mayRead: () => true,
  mayDescribe: () => true,
  expectReader: () => undefined,
};

export const OUTSIDE: MemberClaim = { member: '', instance: '', generation: -1 };

export function joinOf(topics: readonly string[]): JoinRequest {
  return {
    member: '',
    instance: '',
    clientId: 'client',
    host: '',
    sessionMs: 10_000,
    rebalanceMs: 60_000,
    protocolType: 'consumer',
    protocols: [{ name: 'range', metadata: subscriptionOf(topics) }],
  };
}

export function claimOf({ member, generation }: Joined): MemberClaim {
  return { member, instance: '', generation };
}
