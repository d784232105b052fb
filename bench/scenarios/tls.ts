/** Compares a cluster with TLS on both ports with one without, in alternating repeats. */
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, produceRate, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

/** The target is a fraction of the rate without TLS. It is lower for records of at least this size. */
const LARGE_BYTES = 16 * 1024;
const TARGET_SHARE = 0.6;
const TARGET_SHARE_LARGE = 0.4;

export const tls: Scenario = defineScenario({
  name: 'tls',
  description: 'The rate of a producer with TLS on both ports, as a share of the rate without.',
  options: {
    size: { default: 100, least: 1, description: 'bytes of a record' },
    records: { default: 1_000_000, least: 1, description: 'records per repeat and cluster' },
    nodes: { default: 3, least: 1, description: 'nodes of each cluster' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { size, records, nodes, repeats }) {
    const values = makeValues(VALUES, size);
    const open = async (name: string, isSecure: boolean) => {
      const cluster = await BenchCluster.start(context, { nodes, name, isSecure });
      return { name, cluster, client: await connectTo(context, cluster), samples: [] as number[] };
    };
    const plain = await open('plain', false);
    const secure = await open('secure', true);
    const before = await secure.cluster.look();
    for (let repeat = 0; repeat <= repeats; repeat++) {
      for (const { name, cluster, client, samples } of repeat % 2 === 0 ? [plain, secure] : [secure, plain]) {
        const load = { topic: `tls-${repeat}`, values, producers: 1, each: records };
        const perSecond = await produceRate(cluster, client, load);
        context.log(`${nameOfRepeat(repeat)}, ${name}: ${Math.round(perSecond)} records/s`);
        if (repeat > 0) samples.push(perSecond);
      }
    }
    const share = secure.samples.map((perSecond, at) => perSecond / plain.samples[at]!);
    const target = size < LARGE_BYTES ? TARGET_SHARE : TARGET_SHARE_LARGE;
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'without TLS', unit: 'records/s', better: 'higher' }, plain.samples),
        figureOf({ name: 'with TLS', unit: 'records/s', better: 'higher' }, secure.samples),
        figureOf({ name: 'share', unit: 'x', better: 'higher', target }, share),
      ],
      processes: secure.cluster.useBetween(before, await secure.cluster.look()),
    };
  },
});
