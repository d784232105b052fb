/** Members of Kafka's consumer protocol (KIP-848), which come and go. After the faults, each partition has an owner. */
import type { SimClient } from '../../clients/client-world.ts';
import { retry } from '../../clients/operators.ts';
import type { Workload } from '../../workloads/workload.ts';
import { KafkaClient } from '../kafka-client.ts';
import { AssignedMember } from './member.ts';
import { AssignedOracle, GROUP, PARTITIONS, TOPIC } from './oracle.ts';

/** Faults let few requests through, so members also come and go afterward, until this many have ended. */
const ENDED_MIN = 5;

export const ASSIGNED_MEMBERS: Workload = {
  name: 'assigned-members',
  chance: 0.035,
  // A delayed join can store a member that has vanished, whose session then has to end.
  settleMs: 120_000,
  create(context) {
    const oracle = new AssignedOracle();
    const sharedChance = context.random.pick([0, 0.5, 1]);
    const assignors = context.stream('assignors');
    const rangeChance = assignors.pick([0, 0.3, 1]);
    const uncommitted = new Set(PARTITIONS);
    let ended = 0;
    const isEnding = (it: SimClient): boolean => it.world.isOver && ended >= ENDED_MIN;
    /** Runs one member after the other in a process of its own. @param endChance Applies to each heartbeat. */
    const repeat = async (name: string, endChance: number): Promise<void> => {
      const it = context.newClient(name);
      await it.sleep(0);
      const instance = it.random.chance(0.3) ? name : null;
      const isDone = (): boolean => uncommitted.size === 0 || (!isEnding(it) && it.random.chance(endChance));
      const onCommitted = (partition: number) => isEnding(it) && uncommitted.delete(partition);
      for (let number = 0; uncommitted.size > 0; number += 1) {
        const client = new KafkaClient(it, it.random.chance(sharedChance) ? 'kafka-shared' : 'kafka');
        const id = `${name}-${number}`;
        const asksForRange = assignors.chance(rangeChance);
        const member = new AssignedMember(client, oracle, { id, instanceId: instance, asksForRange });
        const hasLeft = await member.run(isDone, onCommitted);
        ended += 1;
        client.close();
        // An operator removes most vanished members, because a session of 45 s outlasts the faults.
        const removal = { group: GROUP, consumer: `kafka-consumer:${id}` };
        if (!hasLeft && it.random.chance(0.98)) await retry(it, [], () => it.sdk.admin.run('removeConsumer', removal));
        await it.sleep(it.random.below(500));
      }
      await it.sdk.close();
    };
    const run = async (it: SimClient): Promise<void> => {
      await retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS.length }));
      // The first member lasts, so that its partitions leave and come back.
      const endChances = [0.005, 0.08, 0.08].slice(0, 2 + it.random.below(2));
      await Promise.all(endChances.map((endChance, at) => repeat(`kafka-c${at}`, endChance)));
    };
    return { invariants: [oracle.invariant], run };
  },
};
