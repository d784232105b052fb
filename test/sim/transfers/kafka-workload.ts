/** The transfers with Kafka's transactions, on both ports, while abandoned requests arrive at any time. */
import { KAFKA_TRANSACTIONS_LEVEL } from '../../../src/protocol/feature-level.ts';
import type { SimClient } from '../clients/client-world.ts';
import { KafkaClient } from '../kafka/kafka-client.ts';
import type { Workload } from '../workloads/workload.ts';
import { KafkaPipeline } from './kafka-pipeline.ts';
import { TIMEOUT_MS_MAX, TRANSACTION_KEY } from './kafka-producer.ts';
import { deliverStrays, type Stray } from './kafka-requests.ts';
import { transfers } from './workload.ts';

const NAME = 'kafka-transfers';

export const KAFKA_TRANSFERS: Workload = {
  name: NAME,
  chance: 0.06,
  levelMin: KAFKA_TRANSACTIONS_LEVEL,
  // After the usual time, an abandoned transaction has to time out, on a clock that may run half as fast.
  settleMs: 40_000 + 2 * TIMEOUT_MS_MAX,
  // A group that expires loses its positions.
  options: () => ({ kafkaGroupExpiryMs: 0 }),
  create(context) {
    const sharedChance = context.random.pick([0, 0.5, 1]);
    const hasMembers = context.random.chance(0.55);
    const strays: Stray[] = [];
    return transfers(NAME, context, {
      createInternalTopics,
      beside: (it, bank) => deliverStrays(it, bank, strays),
      pipelineOf(it, slot, bank, { inputs }) {
        const scheme = it.random.chance(sharedChance) ? 'kafka-shared' : 'kafka';
        return new KafkaPipeline({ it, bank, inputs, scheme, strays, assigned: hasMembers ? undefined : slot });
      },
    });
  },
};

async function createInternalTopics(it: SimClient): Promise<void> {
  const client = new KafkaClient(it, 'kafka', { FindCoordinator: [1, 3] });
  await Promise.all([client.coordinator(NAME), client.coordinator(NAME, TRANSACTION_KEY)]);
  client.close();
}
