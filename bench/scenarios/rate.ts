/**
 * Sends records at a fixed rate, even if earlier ones are not acknowledged. Latencies are measured from the planned
 * time of each record, so that a stall affects all waiting records (no coordinated omission). A consumer in the same
 * process receives all records, so both use the same clock. The longest garbage collection of that process is reported
 * as well.
 */
import { PerformanceObserver } from 'node:perf_hooks';
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type Figure, figureOf, type NamedDistribution } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';
import { warmUp } from '../warm-up.ts';

const RATES = [1_000, 10_000, 50_000];
/** The rate to which the target for the time to the consumer applies. */
const TARGET_RATE = 10_000;
const TARGET_P99_MS = 5;
const WARM_UP_SECONDS = 1;
const SEQUENCE_BYTES = 8;

export const rate: Scenario = defineScenario({
  name: 'rate',
  description: 'Records at a fixed rate: time from the planned start to the acknowledgement and to the consumer.',
  options: {
    size: { default: 100, least: SEQUENCE_BYTES, description: 'bytes of a record' },
    rate: { default: 0, least: 0, description: `records a second; 0: ${RATES.join(', ')} one after the other` },
    seconds: { default: 5, least: 1, description: 'seconds of a repeat' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
    repeats: { default: 3, least: 1, description: 'repeats per rate, after one that is not counted' },
  },
  async run(context, { size, rate: only, seconds, nodes, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    await cluster.createTopic('warm-up');
    const producer = client.topic('warm-up').producer();
    await warmUp(1, () => producer.send({ value: new Uint8Array(size) }));
    const figures: Figure[] = [];
    const distributions: NamedDistribution[] = [];
    for (const perSecond of only > 0 ? [only] : RATES) {
      const acks: Float64Array[] = [];
      const deliveries: Float64Array[] = [];
      const pauses: number[] = [];
      for (let repeat = 0; repeat <= repeats; repeat++) {
        const topic = `rate-${perSecond}-${repeat}`;
        await cluster.createTopic(topic);
        const run = await openLoop(client, topic, { size, perSecond, seconds });
        const [ack, delivery] = [distributionOf(run.ackedMs), distributionOf(run.consumedMs)];
        context.log(
          `${perSecond}/s, ${nameOfRepeat(repeat)}: ` +
            `acknowledged p50 ${ack.p50.toFixed(2)} p99 ${ack.p99.toFixed(2)} ms, ` +
            `consumed p50 ${delivery.p50.toFixed(2)} p99 ${delivery.p99.toFixed(2)} ms`,
        );
        if (repeat === 0) continue;
        acks.push(run.ackedMs);
        deliveries.push(run.consumedMs);
        pauses.push(run.clientPauseMs);
      }
      const isTarget = perSecond === TARGET_RATE && nodes === 3;
      for (const [what, runs] of [['acknowledged', acks] as const, ['consumed', deliveries] as const]) {
        const name = `${perSecond.toLocaleString('en')} records/s, due to ${what}`;
        const target = isTarget && what === 'consumed' ? { target: TARGET_P99_MS } : {};
        const spec = { unit: 'ms', better: 'lower' } as const;
        figures.push(
          figureOf(
            { name: `${name}, p50`, ...spec },
            runs.map((run) => distributionOf(run).p50),
          ),
        );
        figures.push(
          figureOf(
            { name: `${name}, p99`, ...spec, ...target },
            runs.map((run) => distributionOf(run).p99),
          ),
        );
        distributions.push({ name, unit: 'ms', ...distributionOf(runs.flatMap((run) => [...run])) });
      }
      const name = `${perSecond.toLocaleString('en')} records/s, longest garbage collection of the client`;
      figures.push(figureOf({ name, unit: 'ms', better: 'lower' }, pauses));
    }
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures,
      distributions,
      notes: [
        'Times start when a record was planned. Records of the first second are sent but not counted.',
        'The timer of the client has a resolution of 1 ms. Records within that time are sent together.',
      ],
    };
  },
});

interface OpenLoopRun {
  /** Time from planned to acknowledged in ms, for each counted record. */
  readonly ackedMs: Float64Array;
  readonly consumedMs: Float64Array;
  /** The longest garbage collection of the client process, which contains producer and consumer. */
  readonly clientPauseMs: number;
}

async function openLoop(
  client: Client,
  topicName: string,
  { size, perSecond, seconds }: { readonly size: number; readonly perSecond: number; readonly seconds: number },
): Promise<OpenLoopRun> {
  const topic = client.topic(topicName);
  const producer = topic.producer();
  const skipped = perSecond * WARM_UP_SECONDS;
  const count = skipped + perSecond * seconds;
  const schedule = new Schedule(perSecond);
  const consumedMs = new Float64Array(count);
  const subscription = topic.subscribe({ from: 'earliest', to: { offset: count } });
  const consuming = (async () => {
    for await (const { value } of subscription) {
      const n = new DataView(value.buffer, value.byteOffset).getUint32(0);
      consumedMs[n] = performance.now() - schedule.dueMs(n);
    }
  })();
  await subscription.caughtUp();
  let clientPauseMs = 0;
  const collections = new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) clientPauseMs = Math.max(clientPauseMs, duration);
  });
  collections.observe({ entryTypes: ['gc'] });
  const ackedMs = await schedule.run(count, (n) => {
    const value = new Uint8Array(size);
    new DataView(value.buffer).setUint32(0, n);
    return producer.send({ value });
  });
  await consuming;
  collections.disconnect();
  await producer.close();
  return { ackedMs: ackedMs.subarray(skipped), consumedMs: consumedMs.subarray(skipped), clientPauseMs };
}
