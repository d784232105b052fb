/**
 * What in-process clients share. They call the broker or a partition of their node in its own process. So no network
 * fault separates them from a deposed leader that still believes to lead, and they can send requests that the client
 * library never sends. A response is lost with the process of the node: the call then has an unknown result.
 */

import type { Broker } from '../../../src/api/index.ts';
import type { Partition } from '../../../src/partition/index.ts';
import { crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import type { Answer, Call } from '../../../src/tools/crash-lab/history/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimNode } from '../world/cluster.ts';
import { EPOCH_MS } from '../world/process.ts';
import { type ClientWorld, failure, type SimTopic } from './client-world.ts';
import { recordOf } from './records.ts';

export interface GroupTopic extends SimTopic {
  readonly group: number;
}

export interface InProcess {
  readonly world: ClientWorld;
  readonly random: Prng;
  readonly topics: readonly GroupTopic[];
}

/** A replica of a topic in a running process. */
export interface LocalReplica {
  readonly node: SimNode;
  readonly broker: Broker;
  readonly partition: Partition;
}

/** All open replicas of a topic. */
export function replicasOf({ world }: InProcess, { group }: GroupTopic): LocalReplica[] {
  const replicas: LocalReplica[] = [];
  for (const node of world.cluster.running()) {
    const partition = node.partitions.get(group);
    if (partition !== undefined && !partition.isClosed) replicas.push({ node, broker: node.broker, partition });
  }
  return replicas;
}

/** The replicas that believe to lead, highest term first: all others are deposed. */
export function leadersOf(replicas: readonly LocalReplica[]): LocalReplica[] {
  return replicas
    .filter(({ partition }) => partition.role === 'leader')
    .sort((a, b) => b.partition.term - a.partition.term);
}

/** Runs `act` in the process of the replica's node. */
export function inProcessOf({ node }: LocalReplica, act: () => void): void {
  node.process?.in(0, 'client', act);
}

/** Makes the call and records it with its answer. */
export function call(
  { world }: InProcess,
  { node }: LocalReplica,
  asked: Call,
  act: () => Promise<Answer>,
  onFailed: (answer: Answer) => void = () => undefined,
): void {
  const { process } = node;
  const op = world.recorder.begin(asked);
  const end = (answer: Answer): void => {
    if (process?.isOver === false) world.recorder.end(op, answer);
  };
  act().then(end, (error: unknown) => {
    const answer = failure(error);
    end(answer);
    onFailed(answer);
  });
}

/** A batch with these records. */
export function batchOf(topic: SimTopic, ids: readonly string[], padding: number): Uint8Array {
  const records = ids.map((id) => {
    const { value, key, isNull, headers } = recordOf(topic, id, padding);
    return {
      value: Buffer.from(value),
      isNull,
      key: key === undefined ? undefined : Buffer.from(key),
      headers: Object.entries(headers ?? {}).map(([name, text]) => ({ key: name, value: Buffer.from(text) })),
    };
  });
  return encodeRecordBatch(records, { nowMs: EPOCH_MS, crc32c: crc32cPortable });
}

/** Calls `turn` repeatedly until the faults end. It returns the time to the next call, ms. */
export function repeatUntilHealed({ world }: InProcess, turn: () => number): void {
  const next = (ms: number): void => {
    world.cluster.scheduler.in(ms, 'world', undefined, () => {
      if (!world.isHealed) next(turn());
    });
  };
  next(0);
}

export function count({ world }: InProcess, what: string): void {
  world.done[what] = (world.done[what] ?? 0) + 1;
}
