/**
 * Trims that the broker would not send: two concurrent ones, the lower one second, and one past the end of the log,
 * sent to a partition directly (of topics whose records the history checker does not check).
 */
import {
  call,
  count,
  type InProcess,
  inProcessOf,
  type LocalReplica,
  leadersOf,
  repeatUntilHealed,
  replicasOf,
} from './in-process-client.ts';

/** Records that stay in the log for readers. */
const LEFT_MIN = 20;

export function trimDirectly(context: InProcess, paceMs: number, mayTrim: (groupId: number) => boolean): void {
  const { random } = context;
  repeatUntilHealed(context, () => {
    if (random.chance(0.5)) trimPastTail(context, mayTrim);
    else {
      const topic = random.pick(context.topics);
      const replica = leadersOf(replicasOf(context, topic))[0];
      if (replica !== undefined) trimTwice(context, topic.name, replica);
    }
    return random.below(2 * paceMs);
  });
}

function trimTwice(context: InProcess, name: string, replica: LocalReplica): void {
  const { earliest, tail } = replica.partition.reads;
  const span = tail - earliest - LEFT_MIN;
  if (span < 2) return;
  const high = earliest + 2 + context.random.below(span - 1);
  const low = earliest + 1 + context.random.below(high - earliest - 1);
  inProcessOf(replica, () => {
    for (const before of [high, low]) {
      call(context, replica, { kind: 'trim', client: 'direct-trims', partition: name, before }, async () => {
        await replica.broker.api.run('trim', { topic: name, partition: 0, before });
        count(context, 'trims crossed');
        return { kind: 'done' };
      });
    }
  });
}

function trimPastTail(context: InProcess, mayTrim: (groupId: number) => boolean): void {
  const known = context.topics.map(({ group }) => group);
  const replicas = [...context.world.cluster.running()].flatMap((node) =>
    [...node.partitions.values()]
      .filter(
        ({ groupId, role, isClosed }) => role === 'leader' && !isClosed && groupId !== 0 && !known.includes(groupId),
      )
      .map((partition) => ({ node, broker: node.broker, partition })),
  );
  if (replicas.length === 0) return;
  const replica = context.random.pick(replicas);
  const past = 1 + context.random.below(1_000);
  if (!mayTrim(replica.partition.groupId)) return;
  inProcessOf(replica, () => {
    if (replica.partition.isClosed) return;
    count(context, 'direct trim past tail');
    void replica.partition.proposeTrim(replica.partition.reads.tail + past);
  });
}
