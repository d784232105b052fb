/** An acknowledgment only proves that a majority has a record. Tests that need it on every node wait for that. */
import { eventually } from '../../support/eventually.ts';
import type { TestCluster } from './test-cluster.ts';

/** Waits until every node serves the record at `offset` of partition 0 from its own replica. */
export async function replicated(cluster: TestCluster, topic: string, offset: number): Promise<void> {
  for (const node of cluster.nodes) {
    const hasRecord = async (): Promise<boolean> => {
      const answer = await node.get(`/v1/topics/${topic}/records?offset=${offset}&limit=1&level=any`);
      return (answer as { readonly records: readonly unknown[] }).records.length === 1;
    };
    await eventually(hasRecord, { what: `${node.id} to have offset ${offset} of ${topic}` });
  }
}
