/** Administrators: trims, snapshots, leadership transfers, more replicas, and topics that are created and deleted. */
import type { SimClient } from './client-world.ts';
import { failure } from './client-world.ts';

export const OPERATIONS = ['trim', 'snapshot', 'transfer'] as const;
export type Operation = (typeof OPERATIONS)[number];
/** Added later: more replicas for a topic, and members that leave before a new one joins (member-changes.ts). */
export const LATER_OPERATIONS = ['more-replicas', 'remove-first'] as const;

/** Added after those: partitions for a topic. */
export const NEW_OPERATIONS = ['more-partitions'] as const;

/** Repeats random operations on a topic. Refused ones are skipped. */
export async function operate(it: SimClient, topic: string, operations: readonly Operation[]): Promise<void> {
  const { world, random } = it;
  while (!world.isOver && operations.length > 0) {
    await it.sleep(100 + random.below(it.world.slowRequestMs ?? 900));
    const operation = random.pick(operations);
    it.countOperation();
    if (operation === 'trim' && random.chance(0.1)) await trimPastTail(it, topic);
    else if (await doOnce(it, topic, operation)) world.done[operation] = (world.done[operation] ?? 0) + 1;
  }
}

async function doOnce(it: SimClient, topic: string, operation: Operation): Promise<boolean> {
  const { world, random } = it;
  const { admin } = it.sdk;
  let op: number | undefined;
  try {
    if (operation === 'snapshot') await admin.snapshot(topic, 0);
    else if (operation === 'transfer') {
      await admin.transferLeader(topic, 0, random.pick([...world.cluster.nodes.keys()]));
    } else {
      const { earliest, offset: tail } = await it.sdk.topic(topic).tail();
      const before = earliest + random.below(Math.max(1, tail - earliest - 20));
      op = world.recorder.begin({ kind: 'trim', client: it.name, partition: topic, before });
      await admin.trim(topic, before);
      world.recorder.end(op, { kind: 'done' });
    }
    return true;
  } catch (error) {
    const answer = failure(error);
    if (op !== undefined) world.recorder.end(op, answer);
    return false;
  }
}

/** A trim past the end of the log must be refused, or at least not be done. */
async function trimPastTail(it: SimClient, topic: string): Promise<void> {
  const { world } = it;
  const answer = await it.sdk.admin.trim(topic, Number.MAX_SAFE_INTEGER - it.random.below(1_000)).catch(failure);
  if (answer === undefined) throw new Error(`${topic} was trimmed past its tail`);
  const isRefused = answer.kind === 'failed' && answer.code === 'OUT_OF_RANGE';
  if (isRefused) world.done['trim past tail'] = (world.done['trim past tail'] ?? 0) + 1;
}

/** Adds a replica to a topic until all nodes have one. */
export async function addReplicas(it: SimClient, topic: string): Promise<void> {
  const { world, random } = it;
  const { admin } = it.sdk;
  for (;;) {
    await it.sleep(100 + random.below(2_500));
    if (world.isHealed) return;
    it.countOperation();
    try {
      const { partitions } = await admin.describeTopic(topic);
      await admin.setReplicas(topic, partitions[0]!.replicas.length + 1);
      world.done['replica added'] = (world.done['replica added'] ?? 0) + 1;
    } catch (error) {
      failure(error);
    }
  }
}

/** Adds partitions to an empty topic of its own, one by one, and ends when all are there. */
export async function addPartitions(it: SimClient): Promise<void> {
  const { world, random } = it;
  const { admin } = it.sdk;
  const [name, most] = ['grown', 5];
  await retry(it, ['TOPIC_EXISTS'], () => admin.createTopic({ name }));
  for (let partitions = 2; partitions <= most; partitions += 1) {
    await it.sleep(random.below(1_500));
    await retry(it, [], () => admin.setPartitions(name, partitions));
    world.done['partition added'] = (world.done['partition added'] ?? 0) + 1;
  }
  // Any node answers, from a catalog that may be behind; in the end all of them know every partition.
  for (let found = 0; found < most;) {
    await it.sleep(200);
    found = await admin.describeTopic(name).then(
      ({ partitions }) => partitions.length,
      () => 0,
    );
  }
}

/** Creates and deletes topics, and repeats each request until it is done. */
export async function createTopics(it: SimClient): Promise<void> {
  const { world, random } = it;
  const { admin } = it.sdk;
  for (let made = 0; !world.isHealed; made += 1) {
    const name = `topics-${made}`;
    const spec = { name, partitions: 1 + random.below(2), replicas: 1 + random.below(3) };
    await retry(it, ['TOPIC_EXISTS'], () => admin.createTopic(spec));
    world.done.create = (world.done.create ?? 0) + 1;
    await it.sleep(random.below(300));
    await retry(it, ['TOPIC_NOT_FOUND'], () => admin.deleteTopic(name));
    world.done.delete = (world.done.delete ?? 0) + 1;
    await it.sleep(200 + random.below(1_500));
  }
}

export async function retry(it: SimClient, done: readonly string[], act: () => Promise<unknown>): Promise<void> {
  for (;;) {
    it.countOperation();
    try {
      await act();
      return;
    } catch (error) {
      const answer = failure(error);
      if (answer.kind === 'failed' && done.includes(answer.code ?? '')) return;
    }
    await it.sleep(20 + it.random.below(200));
  }
}
