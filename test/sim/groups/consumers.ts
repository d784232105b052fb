/**
 * A consumer group at work while its topic is written to. When the faults are over, the consumers have to handle every
 * record.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Consumer } from './consumer.ts';
import type { GroupOracle } from './group-oracle.ts';
import { Members, SESSION_MS } from './members.ts';

/** Keeps all its records, so that each of them has to be handled. */
export const TOPIC = 'work';
/** Some consumers also subscribe to it for a while, as the same member. */
const SIDE_TOPIC = 'side';
/** At first, and in the end. */
const PARTITIONS = [2, 4] as const;
export const GROUP = 'workers';

export async function useGroup(
  it: SimClient,
  oracle: GroupOracle,
  newClient: (name: string) => SimClient,
): Promise<void> {
  await retry(it, ['TOPIC_EXISTS'], () => it.sdk.admin.createTopic({ name: TOPIC, partitions: PARTITIONS[0] }));
  await retry(it, [], async () => {
    oracle.sideTopicId = (await it.sdk.admin.ensureTopic({ name: SIDE_TOPIC })).id;
  });
  const written = write(it);
  const reset = resetPositions(it);
  /** The instance of the last consumer in each slot, which the next one may take over. */
  const instances = new Map<string, string | undefined>();
  const members = new Members({
    it,
    slots: ['c1', 'c2', 'c3'],
    newClient,
    workOf(client, slot) {
      const instance = instances.get(slot) ?? client.random.pick([slot, undefined]);
      instances.set(slot, instance);
      return new Consumer({
        it: client,
        oracle,
        group: GROUP,
        topic: TOPIC,
        sideTopic: SIDE_TOPIC,
        instance,
        sessionMs: SESSION_MS,
      });
    },
  });
  members.startAll();
  await members.disturbUntilHealed();
  await Promise.all([written, reset]);
  while (!(await isHandled(it, oracle))) {
    members.startAll();
    await it.sleep(100);
  }
  await members.drain();
  it.world.done['record handled'] = oracle.counts.handled;
  it.world.done['record handled again'] = oracle.counts.again;
}

async function isHandled(it: SimClient, oracle: GroupOracle): Promise<boolean> {
  for (let partition = 0; partition < PARTITIONS[1]; partition += 1) {
    const tail = await it.sdk.topic(TOPIC).tail(partition).catch(failure);
    if (!('offset' in tail) || oracle.endOf(partition) < (tail.offset ?? 0)) return false;
  }
  return true;
}

async function write(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  const topic = sdk.topic(TOPIC, utf8);
  const grownAt = random.below(60);
  for (let made = 0; !world.isOver || made <= grownAt; made += 1) {
    await it.sleep(random.below(60));
    if (made === grownAt) await retry(it, [], () => sdk.admin.setPartitions(TOPIC, PARTITIONS[1]));
    const partition = random.below(PARTITIONS[made < grownAt ? 0 : 1]);
    it.countOperation();
    await topic.append({ value: `r${made}`, partition }).catch(failure);
  }
}

/** A tool that moves positions back, which is refused while a consumer has the partition. */
async function resetPositions(it: SimClient): Promise<void> {
  const { world, random, sdk } = it;
  while (!world.isHealed) {
    await it.sleep(random.below(1_500));
    it.countOperation();
    const positions = [{ topic: TOPIC, partition: random.below(PARTITIONS[0]), next: 0 }];
    const answer = await sdk.admin.savePositions(GROUP, positions).catch(failure);
    const isRefused = answer?.kind === 'failed' && answer.code === 'GROUP_IN_USE';
    const what = answer === undefined ? 'position reset' : isRefused ? 'position reset refused' : undefined;
    if (what !== undefined) world.done[what] = (world.done[what] ?? 0) + 1;
  }
}
