/** The claims of Kafka's transactions, as the coordinator's leader sees them. api/claimed-positions.ts has the rest. */
import type { KafkaClaim } from '../../machines/index.ts';
import { LogError } from '../../protocol/index.ts';
import { claimedRowOf, expectCommitSize } from './kafka-classic/classic-groups.ts';
import type { AssignedMembers } from './kafka-consumer/consumer-members.ts';
import { KafkaGroupRefusal, type RequestOf } from './kafka-requests.ts';
import type { Coordinator } from './machine/index.ts';

/**
 * @returns whether the caller has to look up the claims on the group, and ask again.
 * @throws LogError NOT_YET if one of the claims in the request is valid.
 */
export function needsClaims(machine: Coordinator, request: RequestOf<'positions'>): boolean {
  if (request.claims?.some((claim) => machine.verdictOn(claim) === 'held'))
    throw new LogError('NOT_YET', 'An unfinished transaction may still commit these offsets.');
  return request.stable !== undefined && machine.group(request.group)?.hasClaims === true;
}

/**
 * The claim of a member of the consumer protocol. The commit checks the grants again, so a rebalance refuses only a
 * transaction whose own partitions have moved. @throws KafkaGroupRefusal, LogError
 */
export function claimWithGrants(
  machine: Coordinator,
  { group, rows }: RequestOf<'claim'>,
  { consumer, grantOf }: ReturnType<AssignedMembers['claim']>,
): KafkaClaim {
  expectCommitSize(rows);
  const claimed = rows.map((row) => {
    const grant = grantOf(row);
    if (grant === undefined) throw new KafkaGroupRefusal('old-epoch');
    return claimedRowOf(machine.group(group), row, grant);
  });
  return { group, consumer: consumer.id, generation: consumer.startedAtMs, rows: claimed };
}
