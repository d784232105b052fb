/** Today's commands for clusters and replicas against a node of an earlier release. */
import { expect, test } from 'vitest';
import { logdrive, logdriveOk } from '../support/command.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.runIf(hasReleased).each(['0.2.0', '0.3.0'] as const)(
  'a node of %s is described, and refuses to balance',
  async (version) => {
    await using cluster = await TestCluster.create({ nodes: 1, released: { n1: version } });
    const words = (line: string): string[] => [...line.split(' '), '-s', cluster.servers];
    await logdriveOk(words('topic create orders'));
    await logdriveOk(words('topic replicas orders 1'));
    expect(`${(await logdriveOk(words('cluster info'))).stdout}`).toMatch(/^n1 +yes +member .*( +-){4}$/m);
    for (const line of [
      'cluster balance',
      'cluster balance --dry-run',
      'cluster drain n1 --replicas',
      'topic move orders --from n1 --to n2',
    ]) {
      const { code, stderr } = await logdrive(words(line));
      expect([code, stderr]).toEqual([2, expect.stringContaining('(UNSUPPORTED)')]);
    }
  },
);
