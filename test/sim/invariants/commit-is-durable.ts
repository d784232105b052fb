/**
 * A committed entry is durable on a majority of the voters; during a membership change, on both majorities. All
 * replicas agree on which entries are committed, and the commit index of a process never goes back.
 */
import { CATALOG_GROUP } from '../../../src/machines/catalog/catalog.ts';
import type { Membership } from '../../../src/raft/index.ts';
import { type GroupView, type Invariant, Violation } from './view.ts';

export function commitIsDurable(): Invariant {
  return {
    stepped(group, { node }, { commit, log }, commitBefore) {
      if (commit < commitBefore) {
        throw new Violation(`group ${group.id} on ${node}: commit ${commitBefore} became ${commit}`);
      }
      const last = Math.min(commit, group.commit);
      for (let index = Math.max(commitBefore, log.base.index) + 1; index <= last; index += 1) {
        const [mine, known] = [log.termAt(index), group.committedTerms.get(index)];
        if (mine === known || known === undefined) continue;
        throw new Violation(`group ${group.id} on ${node}: committed ${index} of term ${mine}, others of ${known}`);
      }
    },
    committed(group, { node }, { commit, log, memberships: { effective: membership } }) {
      // Every node writes the same first entry of the catalog itself, so it is committed without a majority.
      if (group.id === CATALOG_GROUP && commit === 1) return;
      const term = log.termAt(commit);
      for (const voters of [membership.voters, membership.votersOutgoing]) {
        const holders = voters.filter((voter) => isDurableOn(group, voter, commit, term));
        if (voters.length === 0 || holders.length * 2 > voters.length) continue;
        throw new Violation(
          `group ${group.id}: ${node} commits ${commit} of term ${term}, ` +
            `durable on [${holders}] of ${describe(membership)}`,
        );
      }
    },
  };
}

/** A leader may count an ack that was true when it was sent, although a fault has destroyed the entry since. */
function isDurableOn(group: GroupView, voter: string, index: number, term: number | undefined): boolean {
  return [group.replicas.get(voter), ...group.damaged].some((replica) => {
    if (replica?.node !== voter || replica.durableIndex < index) return false;
    const { log } = replica.observed;
    return log.base.index > index || log.termAt(index) === term;
  });
}

function describe({ voters, votersOutgoing }: Membership): string {
  return votersOutgoing.length === 0 ? `[${voters}]` : `[${voters}] and [${votersOutgoing}]`;
}
