/** Measures the first appends of new processes, before the JIT has optimized their code. */
import { BenchCluster, cpuPerOperation, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';
import { median } from '../statistics.ts';
import { COLD_OPERATIONS } from '../warm-up.ts';

const TOPIC = 'cold';

export const cold: Scenario = defineScenario({
  name: 'cold',
  description: 'The first appends after a start, one at a time: CPU time and latency.',
  options: {
    records: { default: COLD_OPERATIONS, least: 1, description: 'appends' },
    size: { default: 100, least: 1, description: 'bytes of a record' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
  },
  async run(context, { records, size, nodes }) {
    const values = makeValues(records, size);
    const cluster = await BenchCluster.start(context, { nodes });
    const topic = (await connectTo(context, cluster)).topic(TOPIC);
    await cluster.createTopic(TOPIC);
    const tookMs: number[] = [];
    const before = await cluster.look();
    for (const value of values) {
      const sentMs = performance.now();
      await topic.append({ value });
      tookMs.push(performance.now() - sentMs);
    }
    const processes = cluster.useBetween(before, await cluster.look());
    await cluster.checkTail(TOPIC, records);
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'CPU time per append', unit: 'µs', better: 'lower' }, [cpuPerOperation(processes, records)]),
        figureOf({ name: 'append() p50', unit: 'ms', better: 'lower' }, [median(tookMs)]),
      ],
      processes,
      notes: ['The CPU time is that of the nodes and the client, including their compiler threads.'],
    };
  },
});
