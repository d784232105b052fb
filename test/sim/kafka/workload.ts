/** Idempotent producers and a classic group, which speak Kafka's protocol with the production sessions. */
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { ERASING } from '../invariants/erased-bytes-vanish.ts';
import { fromRange } from '../workloads/ranges.ts';
import type { Workload } from '../workloads/workload.ts';
import { CompressedTopic } from './compressed-topic.ts';
import { deleteOffset } from './delete-offset.ts';
import { KafkaClient, PARTITIONS, TOPIC } from './kafka-client.ts';
import { KafkaOracle } from './kafka-oracle.ts';
import { Member } from './member.ts';
import { produceCarelessly, produceInOrder } from './producers.ts';
import { SettingChanges } from './settings.ts';

const EXPIRY_MS_MAX = 3_650 * 24 * 3_600_000;

export const KAFKA: Workload = {
  name: 'kafka',
  chance: 0.06,
  options: (random) => ({ ...ERASING, kafkaGroupExpiryMs: fromRange(random, 0, EXPIRY_MS_MAX) }),
  create(context) {
    const oracle = new KafkaOracle(context);
    const settings = new SettingChanges();
    const compressed = new CompressedTopic();
    const ports = context.stream('ports');
    const sharedChance = ports.pick([0, 0.5, 1]);
    /** Runs one program after the other in a process of its own. */
    const repeat = async (name: string, isDone: () => boolean, run: (client: KafkaClient) => Promise<void>) => {
      const it = context.newClient(name);
      await it.sleep(0);
      while (!isDone()) {
        const isShared = ports.chance(sharedChance);
        const client = new KafkaClient(it, isShared ? 'kafka-shared' : 'kafka');
        await run(client);
        client.close();
      }
      await it.sdk.close();
    };
    const run = async (it: SimClient): Promise<void> => {
      await retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS.length }));
      let [ids, isProduced, isConsumed] = [0, false, false];
      const producers = [produceInOrder, produceInOrder, produceCarelessly].map((produce, at) =>
        repeat(
          `kafka-p${at}`,
          () => it.world.isOver,
          (client) => produce(client, oracle, ++ids),
        ),
      );
      const isDone = () => (isConsumed ||= isProduced && oracle.isConsumed);
      const members = Array.from({ length: 1 + it.random.below(3) }, (_, at) => {
        const instance = it.random.chance(0.4) ? `static-${at}` : null;
        return repeat(`kafka-m${at}`, isDone, async (client) => {
          await new Member(client, oracle, instance).run(isDone);
          if (!runsTools || (it.world.isHealed && !isDone())) return;
          await deleteOffset(client, oracle);
          await settings.run(client);
        });
      });
      const runsTools = it.random.chance(0.5);
      const produced = Promise.all(producers).then(() => (isProduced = true));
      await Promise.all([produced, ...members, compressed.run(context, it)]);
    };
    return { invariants: [oracle.invariant, compressed.invariant], run };
  },
};
