/**
 * Joins the requests to a group's coordinator with the Kafka transactions that claim the group's positions.
 *
 * Invariant: a stable read returns no position that an acknowledged claim can still replace. The coordinator flags a
 * group before it admits a claim. For a flagged group, the homes are asked first, and the coordinator then judges their
 * claims. A claim that has left its home meanwhile is held or settled by then, and an invalid claim stays invalid.
 */
import type { ServedBy } from '../broker/api.ts';
import type { ClassicSender, Groups, KafkaGroupRequest } from '../features/groups/index.ts';
import type { Transactions } from '../features/transactions/index.ts';

export async function askCoordinator(
  { groups, transactions: { producers } }: { readonly groups: Groups; readonly transactions: Transactions },
  request: KafkaGroupRequest,
  sender: ClassicSender,
  servedBy: ServedBy,
): Promise<unknown> {
  if (request.kind === 'claim') await producers.prepare();
  const answer = await groups.classic(request, sender, servedBy);
  if (request.kind !== 'positions' || request.stable === undefined || Array.isArray(answer)) return answer;
  const claims = await producers.claimsOn(request.group, request.stable);
  return await groups.classic({ ...request, stable: undefined, claims }, sender, servedBy);
}
