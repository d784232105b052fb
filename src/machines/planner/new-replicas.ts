/** Chooses the nodes of new partitions: as far apart as zones and machines allow, and then where the fewest are. */
import { cheapest } from './layout.ts';

export interface Candidate {
  readonly id: string;
  readonly zone?: string | undefined;
  readonly machine?: string | undefined;
  /** The replicas that it has, and how many of them are preferred leaders. */
  readonly replicas: number;
  readonly leaders: number;
  /** This is 0 for a healthy node. A node with a higher value is chosen only when those with lower ones are too few. */
  readonly reluctance: number;
}

/** The nodes of each partition, its preferred leader first. There must be at least `replicas` candidates. */
export function chooseReplicas(candidates: readonly Candidate[], partitions: number, replicas: number): string[][] {
  // A node that is new and empty must not get every partition of a topic, so the topic's own replicas count first.
  const nodes = candidates.map((candidate) => ({ ...candidate, ownReplicas: 0, ownLeaders: 0 }));
  return Array.from({ length: partitions }, () => {
    const chosen: typeof nodes = [];
    while (chosen.length < replicas) {
      const next = cheapest(nodes, (node) => {
        if (chosen.includes(node)) return Number.POSITIVE_INFINITY;
        const inZone = chosen.filter(({ zone }) => zone === node.zone).length;
        const onMachine = chosen.filter(({ machine }) => machine !== undefined && machine === node.machine).length;
        const apart = (node.reluctance * 64 + inZone) * 64 + onMachine;
        return apart * 1e10 + node.ownReplicas * 1e6 + node.replicas;
      })!;
      chosen.push(next);
      next.ownReplicas += 1;
    }
    const leader = cheapest(chosen, (node) => node.reluctance * 1e10 + node.ownLeaders * 1e6 + node.leaders)!;
    leader.ownLeaders += 1;
    return [leader, ...chosen.filter((node) => node !== leader)].map(({ id }) => id);
  });
}
