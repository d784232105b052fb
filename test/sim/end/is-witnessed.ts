/** The witness of a running node keeps up with its logs. */
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { witnessedEnd } from '../faults/log-files.ts';
import type { SimCluster } from '../world/cluster.ts';

/** Returns a condition that holds once every witness has recorded the present commit index of the catalog. */
export function catalogIsWitnessed(cluster: SimCluster): () => boolean {
  const due = [...cluster.running()].map((node) => {
    const catalog = node.partitions.get(CATALOG_GROUP);
    return { node, index: catalog?.isClosed === false ? catalog.reads.appliedIndex : 0 };
  });
  return () =>
    due.every(({ node, index }) => node.faults.isDamaged || (witnessedEnd(node, CATALOG_GROUP)?.index ?? 0) >= index);
}
