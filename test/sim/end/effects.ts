/** How often each kind of fault and operation took effect. A kind without any effect tests nothing. */
import type { View } from '../invariants/view.ts';
import type { SimCluster } from '../world/cluster.ts';

/** Effects on replicas. */
export function effectsOf({ installs, quiescences, compaction, packed, forgeries }: View): Record<string, number> {
  const { begun, ended, rewritten, givenUp, rewrittenForRepair } = compaction;
  return {
    'snapshot installed': installs,
    'group quiescent': quiescences,
    'compaction pass': rewritten,
    'compaction abandoned': givenUp,
    'compaction interrupted': begun - ended,
    'segment rewritten for repair': rewrittenForRepair,
    'segment packed': packed,
    'entry forged': forgeries.taken,
    'forged log rebuilt': forgeries.rebuilt,
  };
}

/** Effects on the network and on machines. */
export function effectsOn({ peers, nodes, endings, journalEvents, bulkLoad }: SimCluster): Record<string, number> {
  const effects: Record<string, number> = { 'messages lost': peers.lost, ...endings, ...journalEvents };
  Object.assign(effects, bulkLoad?.effects);
  for (const { faults } of nodes.values()) {
    for (const [name, count] of Object.entries(faults.effects)) {
      effects[`disk ${name}`] = (effects[`disk ${name}`] ?? 0) + count;
    }
  }
  return effects;
}
