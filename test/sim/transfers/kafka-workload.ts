/** The transfers with Kafka's transactions, on both ports, while abandoned requests arrive at any time. */
import { ASSIGNED_PREFIX } from '../../../src/features/groups/kafka-consumer/consumer-member.ts';
import type { SimClient } from '../clients/client-world.ts';
import { KafkaClient } from '../kafka/kafka-client.ts';
import { none } from '../queues/settling.ts';
import type { Workload } from '../workloads/workload.ts';
import { KafkaPipeline, type Membership } from './kafka-pipeline.ts';
import { TIMEOUT_MS_MAX, TRANSACTION_KEY } from './kafka-producer.ts';
import { deliverStrays, type Stray } from './kafka-requests.ts';
import { transfers } from './workload.ts';

const NAME = 'kafka-transfers';

export const KAFKA_TRANSFERS: Workload = {
  name: NAME,
  chance: 0.06,
  // After the usual time, an abandoned transaction has to time out, on a clock that may run half as fast.
  settleMs: 40_000 + 2 * TIMEOUT_MS_MAX,
  // A group that expires loses its positions.
  options: () => ({ kafkaGroupExpiryMs: 0 }),
  create(context) {
    const sharedChance = context.random.pick([0, 0.5, 1]);
    const membership = context.random.pick<Membership>(['fixed', 'classic', 'consumer']);
    // The consumer protocol has only clients that the setting does not affect.
    const mayContinue = context.stream('after-abort').chance(membership === 'consumer' ? 0.2 : 0.6);
    const pipelines = new Map<string, KafkaPipeline>();
    const strays: Stray[] = [];
    return transfers(NAME, context, {
      configure({ world }) {
        if (mayContinue) world.cluster.kafkaAfterAbort = 'continue';
      },
      createInternalTopics,
      beside: (it, bank) => deliverStrays(it, bank, strays),
      ...(membership === 'consumer' && { tend: (it) => removeGone(it, pipelines) }),
      pipelineOf(it, slot, bank, { inputs }) {
        const scheme = it.random.chance(sharedChance) ? 'kafka-shared' : 'kafka';
        const pipeline = new KafkaPipeline({ it, bank, inputs, scheme, strays, mayContinue, membership, slot });
        pipelines.set(ASSIGNED_PREFIX + pipeline.name, pipeline);
        return pipeline;
      },
    });
  },
};

/** An operator removes the members whose pipelines are gone, because a session of 45 s outlasts the run. */
async function removeGone(it: SimClient, pipelines: ReadonlyMap<string, KafkaPipeline>): Promise<void> {
  const { admin } = it.sdk;
  const group = await admin.describeGroup(NAME).catch(none);
  for (const { consumer } of group?.consumers ?? []) {
    if (pipelines.get(consumer)!.isGone) await admin.run('removeConsumer', { group: NAME, consumer }).catch(none);
  }
}

async function createInternalTopics(it: SimClient): Promise<void> {
  const client = new KafkaClient(it, 'kafka', { FindCoordinator: [1, 3] });
  await Promise.all([client.coordinator(NAME), client.coordinator(NAME, TRANSACTION_KEY)]);
  client.close();
}
