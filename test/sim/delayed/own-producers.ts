/**
 * Applications that number their requests themselves, as HTTP clients do with producer headers. HTTP is not simulated,
 * so they call the broker of a node as its routes do.
 */
import type { AppendRequest, AppendResult } from '../../../src/broker/api.ts';
import { crc32cPortable, encodeRecordBatch, laterId } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import { EPOCH_MS } from '../world/process.ts';
import type { Arrivals } from './arrivals.ts';
import type { DelayedOracle } from './delayed-oracle.ts';
import type { TargetRecord, Targets } from './targets.ts';

const TIMEOUT_MS = 500;
const ATTEMPTS = 3;
/** Other clients than ours may send any timestamp. */
const TIMESTAMPS_MS = [EPOCH_MS, -1, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER];

/** Sends delayed records to several partitions under one producer id, with a sequence for each partition. */
export async function delayWithOneProducer(it: SimClient, oracle: DelayedOracle, targets: Targets): Promise<void> {
  const { world, random } = it;
  const id = 'd'.repeat(32);
  const positions = new Map<string, { readonly epoch: number; readonly sequence: number }>();
  for (let made = 0; !world.isOver; made += 1) {
    await it.sleep(random.below(200));
    const topic = random.pick([targets.growing, targets.growing, targets.chats]);
    const partition = topic === targets.growing ? random.below(targets.partitions) : 0;
    const target = `${topic}/${partition}`;
    const { epoch, sequence } = positions.get(target) ?? { epoch: 0, sequence: 0 };
    const records = [{ topic, key: undefined, value: `one-producer.${made}` }];
    const request = { partition, producer: { id, epoch, sequence }, later: { delayMs: random.below(300) } };
    const call = oracle.begin(records, partition);
    // It also repeats some requests that have succeeded, as after a lost response.
    for (let left = ATTEMPTS; left > 0 && (call.outcome !== 'accepted' || random.chance(0.2)); left -= 1) {
      const { baseOffset, dueMs } = (await append(it, records, request)) ?? {};
      if (dueMs !== undefined) oracle.accepted(call, laterId(partition, baseOffset!, dueMs), dueMs);
    }
    const isAccepted = call.outcome === 'accepted';
    if (isAccepted) it.count('delayed record with own sequence');
    positions.set(target, isAccepted ? { epoch, sequence: sequence + 1 } : { epoch: epoch + 1, sequence: 0 });
  }
}

/** Appends to streams at once. A batch often begins with the records of the previous one, and adds new ones. */
export async function repeatInPart(
  it: SimClient,
  arrivals: Arrivals,
  targets: Targets,
  anomalies: Anomalies,
): Promise<void> {
  const { world, random } = it;
  const producer = { id: 'e'.repeat(32), epoch: 0, sequence: 0 };
  let previous: readonly TargetRecord[] = [];
  for (let made = 0; !world.isOver; made += 1) {
    await it.sleep(random.below(300));
    const repeated = random.chance(0.6) ? previous : [];
    const added = [{ topic: targets.chats, key: targets.pickKey(random), value: `in-part.${made}` }];
    const request = { partition: 0, producer: { ...producer, sequence: producer.sequence - repeated.length } };
    if ((await append(it, [...repeated, ...added], request)) === undefined) {
      producer.epoch += 1;
      producer.sequence = 0;
      previous = [];
      continue;
    }
    for (const { value } of added)
      if (arrivals.of(value) === undefined) anomalies.add('lost-write', `${value} is acknowledged, but not committed`);
    if (repeated.length > 0) it.count('batch repeated in part');
    producer.sequence += added.length;
    previous = added;
  }
}

/** Appends through a random node. Resolves with undefined if the call fails or the node ends. */
function append(
  it: SimClient,
  records: readonly TargetRecord[],
  request: Pick<AppendRequest, 'partition' | 'producer' | 'later'>,
): Promise<AppendResult | undefined> {
  const node = it.random.pick([...it.world.cluster.nodes.values()]);
  const { broker, process } = node;
  if (broker === undefined) return Promise.resolve(undefined);
  it.countOperation();
  const batch = encodeRecordBatch(
    records.map(({ key, value }) => ({ key: key === undefined ? key : Buffer.from(key), value: Buffer.from(value) })),
    { nowMs: it.random.pick(TIMESTAMPS_MS), crc32c: crc32cPortable, isStored: true },
  );
  const whole = { ...request, topic: { name: records[0]!.topic }, batch, redirect: false, timeoutMs: TIMEOUT_MS };
  return new Promise((resolve, reject) => {
    it.process.in(2 * TIMEOUT_MS, 'timer', () => resolve(undefined));
    process?.in(0, 'client', () => void orUndefined(broker.api.append(whole)).then(resolve, reject));
  });
}
