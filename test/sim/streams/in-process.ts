/**
 * Clients of streams inside the nodes. They read replicas that are behind, and append at leaders that were deposed and
 * do not know it: no network fault separates them from these.
 */
import type { Broker, BrokerApi } from '../../../src/api/index.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  partitionOfKey,
} from '../../../src/protocol/index.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import type { SimNode } from '../world/cluster.ts';
import { EPOCH_MS } from '../world/process.ts';
import { CHATS_PARTITIONS, CHATS_TOPIC, NAMES } from './names.ts';
import type { StreamOracle, Version } from './stream-oracle.ts';

const TOPIC = { name: CHATS_TOPIC };
const PACE_MS = 40;
/** Time between two checks for deposed leaders, which exist only for a short time. */
const LOOK_MS = 6;

type RunningNode = SimNode & { readonly broker: Broker };

export async function useNodes(it: SimClient, oracle: StreamOracle): Promise<void> {
  await Promise.all([readReplicas(it, oracle), appendToDeposed(it, oracle)]);
}

/** Does nothing if the node has ended meanwhile. */
function inProcessOf({ process, broker }: SimNode, act: (api: BrokerApi) => Promise<void>): void {
  if (broker === undefined) return;
  process?.in(0, 'client', () => {
    act(broker.api).catch((error: unknown) => void failure(error));
  });
}

async function readReplicas(it: SimClient, oracle: StreamOracle): Promise<void> {
  const { world, random } = it;
  while (!world.isOver) {
    await it.sleep(random.below(PACE_MS));
    const nodes = [...world.cluster.running()];
    if (nodes.length === 0) continue;
    const [stream, share, bytesMax] = [random.pick(NAMES), random.next(), 1 + random.below(1_000)];
    inProcessOf(random.pick(nodes), (api) => readReplica(api, oracle, { stream, share, bytesMax }));
  }
}

/** @param share Where to begin, as a share of the log. */
async function readReplica(
  api: BrokerApi,
  oracle: StreamOracle,
  { stream, share, bytesMax }: { readonly stream: string; readonly share: number; readonly bytesMax: number },
): Promise<void> {
  const partition = partitionOf(stream);
  // A replica that is far behind reports the leader's tail, which may include deletions that it has not applied.
  const { earliest, appliedOffset: tail, node } = await api.tail(TOPIC, partition, { level: 'any' });
  const from = earliest + Math.floor((tail - earliest) * share);
  const start = { kind: 'offset', offset: from } as const;
  const result = await api.read({ topic: TOPIC, partition, start, stream, bytesMax, waitMs: 0, level: 'any' });
  const seen = result.batches.flatMap((batch) => decodeRecords(batch));
  const records = seen.map(({ offset, value }) => ({ offset, value: Buffer.from(value).toString() }));
  // Another node may be behind this one.
  oracle.sawRange(stream, records, { from, next: result.nextOffset, tail: result.node === node ? tail : 0 });
}

/** The leader accepts a record that the deposed one lacks. Then the deposed one has to check the stream. */
async function appendToDeposed(it: SimClient, oracle: StreamOracle): Promise<void> {
  const { world, random } = it;
  for (let made = 0; !world.isHealed; made += 1) {
    await it.sleep(LOOK_MS);
    const pair = deposedAndLeader([...world.cluster.running()]);
    if (pair === undefined) continue;
    const [deposed, leader] = pair;
    const stream = random.pick(NAMES);
    inProcessOf(leader, async (api) => {
      await append(api, oracle, stream, `l.${made}`, undefined);
      world.done['stream call to deposed leader'] = (world.done['stream call to deposed leader'] ?? 0) + 1;
      // Most streams exist, so that most of these appends are refused.
      inProcessOf(deposed, (other) => append(other, oracle, stream, `d.${made}`, 'new'));
    });
  }
}

/** A node that believes to lead a partition of the topic, and the one that does in a later term. */
function deposedAndLeader(nodes: readonly RunningNode[]): readonly [RunningNode, RunningNode] | undefined {
  const leaders = nodes.flatMap((node) =>
    [...node.partitions.values()]
      .filter(({ streams, role, isClosed }) => streams !== undefined && role === 'leader' && !isClosed)
      .map(({ groupId, term }) => ({ node, groupId, term })),
  );
  for (const { node, groupId, term } of leaders) {
    const later = leaders.find((other) => other.groupId === groupId && other.term > term);
    if (later !== undefined) return [node, later.node];
  }
  return undefined;
}

async function append(
  api: BrokerApi,
  oracle: StreamOracle,
  stream: string,
  value: string,
  ifVersion: Version | undefined,
): Promise<void> {
  const record = { key: Buffer.from(stream), value: Buffer.from(value) };
  const batch = encodeRecordBatch([record], { nowMs: EPOCH_MS, crc32c: crc32cPortable });
  const place = { topic: TOPIC, partition: partitionOf(stream), producer: undefined, redirect: false };
  const call = oracle.begin(stream);
  oracle.appending([value], ifVersion);
  try {
    const { baseOffset } = await api.append({ ...place, batch, ifVersion });
    oracle.appended(call, [value], baseOffset);
  } catch (error) {
    if (LogError.is(error) && error.outcome === 'none') oracle.refused(call, [value], ifVersion, error);
    throw error;
  }
}

function partitionOf(stream: string): number {
  return partitionOfKey(Buffer.from(stream), CHATS_PARTITIONS);
}
