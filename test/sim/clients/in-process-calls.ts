/**
 * In-process clients that append without a producer id, so that nothing is retried, and with short timeouts, and that
 * read from their node. They prefer deposed leaders that still believe to lead, while the successor trims the entries
 * that both logs share.
 */

import { decodeRecords } from '../../../src/protocol/index.ts';
import type { Answer } from '../../../src/tools/crash-lab/history/index.ts';
import { failure } from './client-world.ts';
import {
  batchOf,
  call,
  count,
  type GroupTopic,
  type InProcess,
  inProcessOf,
  type LocalReplica,
  leadersOf,
  repeatUntilHealed,
  replicasOf,
} from './in-process-client.ts';
import { keysOf, sightingOf } from './records.ts';

const TIMEOUTS_MS = [50, 150, 400, 2_000] as const;
const READ_BYTES = 2_000;
/** Time between two checks for deposed leaders, which exist only for a short time. */
const LOOK_MS = 6;
/** How long the successor continues trimming after the deposed leader has stepped down. */
const TRIMMING_MS = 500;

export function callBrokers(context: InProcess, paceMs: number, hasLeases: boolean): void {
  const { random, world } = context;
  const levels = hasLeases ? (['lease', 'lease', 'linearizable', 'any'] as const) : (['linearizable', 'any'] as const);
  let calls = 0;
  let dueMs = 0;
  const trimmingUntilMs = new Map<GroupTopic, number>();
  const callReplica = (topic: GroupTopic, replica: LocalReplica): void => {
    calls += 1;
    if (random.chance(0.4)) append(context, topic, replica, `i.${calls}`);
    else read(context, topic, replica, `i.${calls}`, random.pick(levels));
  };
  repeatUntilHealed(context, () => {
    const { nowMs } = world.cluster.scheduler;
    for (const topic of context.topics) {
      const [leader, deposed] = leadersOf(replicasOf(context, topic));
      if (deposed !== undefined) {
        trimmingUntilMs.set(topic, nowMs + TRIMMING_MS);
        count(context, 'call to deposed leader');
        callReplica(topic, deposed);
      }
      const isTrimming = nowMs < (trimmingUntilMs.get(topic) ?? 0);
      if (leader !== undefined && isTrimming && random.chance(0.05)) trimAhead(context, topic, leader);
    }
    if (nowMs < dueMs) return LOOK_MS;
    dueMs = nowMs + random.below(2 * paceMs);
    const topic = random.pick(context.topics);
    const replicas = replicasOf(context, topic);
    const leader = random.chance(0.6) ? leadersOf(replicas)[0] : undefined;
    if (replicas.length > 0) callReplica(topic, leader ?? random.pick(replicas));
    return LOOK_MS;
  });
}

function append(context: InProcess, topic: GroupTopic, replica: LocalReplica, client: string): void {
  const { random } = context;
  const { name } = topic;
  const timeoutMs = random.pick(TIMEOUTS_MS);
  const batch = batchOf(topic, [client], random.pick([0, 100, 800]));
  const request = {
    topic: { name },
    partition: 0,
    batch,
    producer: undefined,
    redirect: false,
    timeoutMs,
  };
  inProcessOf(replica, () => {
    const asked = { kind: 'append', client, partition: name, values: [client], ...keysOf(topic, [client]) } as const;
    call(context, replica, asked, async () => {
      const { baseOffset, appendTimeMs, term } = await replica.broker.api.append(request);
      count(context, 'plain append');
      return { kind: 'acked', offset: baseOffset ?? null, time: appendTimeMs, term };
    });
  });
}

function read(
  context: InProcess,
  { name }: GroupTopic,
  replica: LocalReplica,
  client: string,
  level: 'any' | 'linearizable' | 'lease',
): void {
  const { random } = context;
  const offset = Math.max(0, replica.partition.reads.tail - random.below(10));
  const start = { kind: 'offset', offset } as const;
  const request = { topic: { name }, partition: 0, start, bytesMax: READ_BYTES, waitMs: 0, level } as const;
  inProcessOf(replica, () => {
    call(
      context,
      replica,
      { kind: 'read', client, partition: name, from: offset, level },
      async (): Promise<Answer> => {
        const { batches, fromOffset, nextOffset, earliest, tail, node } = await replica.broker.api.read(request);
        const records = batches
          .flatMap((batch) => decodeRecords(batch))
          .filter((record) => record.offset >= fromOffset)
          .map(sightingOf);
        const from = records[0]?.offset ?? nextOffset;
        return { kind: 'records', from, next: nextOffset, earliest, tail, records, node };
      },
    );
  });
}

/** Trims the entries that the deposed leader shares with the others, so that it returns to a log that begins later. */
function trimAhead(context: InProcess, { name }: GroupTopic, replica: LocalReplica): void {
  const { broker, partition } = replica;
  inProcessOf(replica, () => {
    broker.api.run('takeSnapshot', { topic: name, partition: 0 }).then(
      () => {
        const before = partition.reads.tail;
        const trim = { kind: 'trim', client: 'i.strand', partition: name, before } as const;
        call(context, replica, trim, async () => {
          await broker.api.run('trim', { topic: name, partition: 0, before });
          count(context, 'trim ahead of deposed leader');
          return { kind: 'done' };
        });
      },
      (error: unknown) => void failure(error),
    );
  });
}
