/** Real clients know only the address of HAProxy, and keep working through the faults of nodes. */

import { describe, expect, test } from 'vitest';
import { checkSharedPort } from '../../../bin/commands/doctor/kafka-check.ts';
import { eventually } from '../../support/eventually.ts';
import { PREVIOUS } from '../../support/released.ts';
import { HAS_CLIENTS, MAIN_CLIENTS } from '../clients/drivers.ts';
import { Scene } from './support/scene.ts';
import { PARTITIONS, TOPIC, Traffic } from './support/traffic.ts';

describe.skipIf(!HAS_CLIENTS)('behind HAProxy', () => {
  test('one node is killed', async () => {
    const scene = await Scene.start({ nodes: 1 });
    const traffic = await Traffic.start(scene, ['KafkaJS', 'confluent-kafka']);
    const node = scene.cluster.nodes[0]!;
    await node.kill();
    await scene.cluster.startNode(node);
    await traffic.flows('after the restart');
    await traffic.verify();
  });

  test('three nodes that come from the previous release restart without a rebalance, die and hang', async () => {
    const scene = await Scene.start({ nodes: 3, release: PREVIOUS });
    const { cluster } = scene;
    await cluster.client.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS });
    await cluster.upgrade();
    const traffic = await Traffic.start(scene, [...MAIN_CLIENTS, 'KafkaJS', '@platformatic/kafka'], {
      // By default, Java may discard its metadata when its only broker disconnects, and then joins its group again.
      Java: { 'metadata.recovery.strategy': 'none' },
    });
    const generations = () => cluster.nodes.flatMap(({ log }) => log.match(/.*has a new generation.*/g) ?? []);
    const before = generations();
    expect(before).not.toEqual([]);
    for (const node of cluster.nodes) await traffic.survives('restarted', node);
    expect.soft(generations()).toEqual(before);
    await traffic.survives('killed', cluster.nodes[0]!);
    await traffic.survives('hung', cluster.nodes[1]!);
    await traffic.verify();
  });

  test('five secured nodes lose links and fill a disk', async () => {
    const scene = await Scene.start({ nodes: 5, isSecure: true });
    const { nodes } = scene.cluster;
    const traffic = await Traffic.start(scene, [...MAIN_CLIENTS, 'KafkaJS']);
    const isHealthy = async (): Promise<boolean> => {
      const info = await scene.cluster.client.admin.run('cluster', {});
      const [finding] = await checkSharedPort(info.nodes);
      return finding?.found === 'every advertised address can be reached';
    };
    await eventually(isHealthy, { what: 'doctor to find the port on every node' });
    await traffic.survives('cut off from one peer', nodes[1]!);
    await traffic.survives('cut off', nodes[2]!);
    await traffic.survives('full disk', nodes[3]!);
    await traffic.verify();
  });
});
