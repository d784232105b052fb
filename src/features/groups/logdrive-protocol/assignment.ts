/**
 * A sticky assignor: it balances partitions over the consumers of a group, overall and per topic, and moves as few as
 * possible. Only the coordinator's leader calls this pure function, so its rules may change between releases.
 */
import { ASSIGNORS, assignorOf } from '../kafka-consumer/consumer-member.ts';
import { assignRanges } from '../kafka-consumer/range-assignment.ts';
import { type Group, type PartitionKey, rowOf } from '../machine/index.ts';

export interface AssignedRow extends PartitionKey {
  readonly consumer: string;
}

/** Topics with the same consumers. They are assigned together, so that many small topics are spread too. */
interface Pool {
  readonly consumers: readonly string[];
  readonly topicIds: number[];
}

/**
 * Computes the target assignment. @param partitionsOf Returns the partition count of a topic, or 0 if it is missing.
 */
export function assign(group: Group, partitionsOf: (topicId: number) => number): readonly AssignedRow[] {
  if (assignorOf(group) === ASSIGNORS.range) return assignRanges(group, partitionsOf);
  /** How many partitions each consumer has been assigned so far. */
  const loads = new Map([...group.consumers.keys()].map((id) => [id, 0]));
  return poolsOf(group).flatMap(({ consumers, topicIds }) => {
    const partitions = topicIds.flatMap((topicId) =>
      Array.from({ length: partitionsOf(topicId) }, (_, partition) => ({ topicId, partition })),
    );
    const assigned = assignPool(group, consumers, partitions, loads);
    for (const { consumer } of assigned) loads.set(consumer, loads.get(consumer)! + 1);
    return assigned;
  });
}

/**
 * Corrects an assignment, so that no consumer gains a partition of a topic that it drains, and would not read. Such a
 * partition stays with its owner, or goes to the consumer that has the fewest. Without any, the row is unchanged.
 */
export function avoidDraining(
  group: Group,
  rows: readonly AssignedRow[],
  isDraining: (consumer: string, topicId: number) => boolean,
): readonly AssignedRow[] {
  const loads = new Map([...group.consumers.keys()].map((id) => [id, 0]));
  for (const { consumer } of rows) loads.set(consumer, loads.get(consumer)! + 1);
  return rows.map((row) => {
    const { topicId } = row;
    const owner = rowOf(group, row)?.owner;
    if (row.consumer === owner || !isDraining(row.consumer, topicId)) return row;
    const readers = [...group.consumers.values()]
      .filter(({ id, topics }) => topics.includes(topicId) && !isDraining(id, topicId))
      .map(({ id }) => id)
      .sort((a, b) => loads.get(a)! - loads.get(b)!);
    const consumer = readers.find((id) => id === owner) ?? readers[0] ?? row.consumer;
    loads.set(consumer, loads.get(consumer)! + 1);
    return { ...row, consumer };
  });
}

/** Pools with the fewest consumers come first, so that the later ones can even out the load. */
function poolsOf({ consumers }: Group): readonly Pool[] {
  const readers = new Map<number, string[]>();
  for (const { id, topics } of consumers.values()) {
    for (const topicId of topics) {
      const ids = readers.get(topicId);
      if (ids === undefined) readers.set(topicId, [id]);
      else ids.push(id);
    }
  }
  const pools = new Map<string, Pool>();
  for (const [topicId, ids] of [...readers].sort(([a], [b]) => a - b)) {
    const key = ids.join(' ');
    const pool = pools.get(key);
    if (pool === undefined) pools.set(key, { consumers: ids, topicIds: [topicId] });
    else pool.topicIds.push(topicId);
  }
  return [...pools.values()].sort((a, b) => a.consumers.length - b.consumers.length);
}

function assignPool(
  group: Group,
  consumers: readonly string[],
  partitions: readonly PartitionKey[],
  loads: ReadonlyMap<string, number>,
): readonly AssignedRow[] {
  /** Each consumer's current partitions, ranked so that it keeps a similar number of each topic. */
  const owned = new Map(consumers.map((id) => [id, [] as { readonly key: PartitionKey; readonly rank: number }[]]));
  const ranks = new Map<string, number>();
  const free: PartitionKey[] = [];
  for (const key of partitions) {
    const row = rowOf(group, key);
    const id = row?.wanted ?? row?.owner;
    const own = id === undefined ? undefined : owned.get(id);
    if (own === undefined) {
      free.push(key);
      continue;
    }
    const rankKey = `${id} ${key.topicId}`;
    const rank = ranks.get(rankKey) ?? 0;
    ranks.set(rankKey, rank + 1);
    own.push({ key, rank });
  }
  const quotas = quotasOf(consumers, partitions.length, loads, (id) => owned.get(id)!.length);
  const assigned: AssignedRow[] = [];
  let takers: { readonly id: string; left: number }[] = [];
  for (const [id, own] of owned) {
    const quota = quotas.get(id)!;
    own.sort((a, b) => a.rank - b.rank);
    for (const { key } of own.slice(0, quota)) assigned.push({ ...key, consumer: id });
    free.push(...own.slice(quota).map(({ key }) => key));
    if (own.length < quota) takers.push({ id, left: quota - own.length });
  }
  free.sort((a, b) => a.topicId - b.topicId || a.partition - b.partition);
  // Round robin gives each consumer some partitions of every topic.
  for (let at = 0; at < free.length;) {
    for (const taker of takers) {
      assigned.push({ ...free[at]!, consumer: taker.id });
      taker.left -= 1;
      at += 1;
    }
    takers = takers.filter(({ left }) => left > 0);
  }
  return assigned;
}

/** How many of `count` partitions each consumer gets, so that the sums with its load are as even as possible. */
function quotasOf(
  consumers: readonly string[],
  count: number,
  loads: ReadonlyMap<string, number>,
  ownedBy: (id: string) => number,
): ReadonlyMap<string, number> {
  const filled = [...consumers].sort((a, b) => loads.get(a)! - loads.get(b)!);
  let sum = filled.reduce((total, id) => total + loads.get(id)!, count);
  // A consumer whose load is already above the final average gets nothing.
  while (loads.get(filled.at(-1)!)! * filled.length > sum) sum -= loads.get(filled.pop()!)!;
  const level = Math.floor(sum / filled.length);
  const quotas = new Map(consumers.map((id) => [id, 0]));
  for (const id of filled) quotas.set(id, level - loads.get(id)!);
  // The remainder goes to the consumers that already own the most, which avoids moves.
  const surplus = (id: string): number => ownedBy(id) - quotas.get(id)!;
  const claims = filled.map((id) => ({ id, surplus: surplus(id) })).sort((a, b) => b.surplus - a.surplus);
  for (const { id } of claims.slice(0, sum % filled.length)) quotas.set(id, quotas.get(id)! + 1);
  return quotas;
}
