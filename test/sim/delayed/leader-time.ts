/** The time by which P22 and P31 decide whether a record is early: that of the leaders of a topic. */
import type { Invariant, View } from '../invariants/view.ts';

export class LeaderTime {
  /** The latest time that a node has read from its cluster clock while it led a partition of the topic. */
  latestMs = 0;
  readonly invariant: Invariant;

  constructor(view: () => View, topic: string) {
    const groups: number[] = [];
    const seen = new Set<number>();
    this.invariant = {
      opened: ({ id }) => {
        if (!seen.has(id) && view().catalog.topicOfGroup(id)?.name === topic) groups.push(id);
        seen.add(id);
      },
      timeRead: (node, nowMs) => {
        const leads = (id: number): boolean => view().groups.get(id)?.replicas.get(node)?.core?.role === 'leader';
        if (nowMs > this.latestMs && groups.some(leads)) this.latestMs = nowMs;
      },
    };
  }
}
