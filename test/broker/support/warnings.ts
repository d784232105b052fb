import type { SimCluster } from './sim-cluster.ts';

/** The fields of the warnings of all nodes whose message contains a text. */
export function warningsOf(cluster: SimCluster, text = ''): readonly object[] {
  return [...cluster.nodes.values()]
    .flatMap(({ lines }) => lines)
    .filter(({ level, message }) => level === 'warn' && message.includes(text))
    .map(({ fields }) => fields);
}
