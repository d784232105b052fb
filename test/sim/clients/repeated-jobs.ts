/**
 * An in-process job that restarts repeatedly. Each time it sends its input again from some record on, with the same
 * producer id and epoch but other batch boundaries. The history has one call for each record, because no batch is sent
 * twice.
 */

import { offsetAt } from '../../../src/protocol/index.ts';
import type { Answer } from '../../../src/tools/crash-lab/history/index.ts';
import { failure } from './client-world.ts';
import {
  batchOf,
  count,
  type GroupTopic,
  type InProcess,
  inProcessOf,
  type LocalReplica,
  repeatUntilHealed,
  replicasOf,
} from './in-process-client.ts';
import { keysOf } from './records.ts';

const BATCH_RECORDS_MAX = 5;
/** More records than the remembered batches hold. */
const REPEATED_MAX = 40;
const EPOCH = 2;

export function repeatJob(context: InProcess, topic: GroupTopic, paceMs: number): void {
  const { random, world } = context;
  const { recorder } = world;
  const id = topic.group.toString(16).padStart(32, '8');
  const input: string[] = [];
  /** All records before this one are acknowledged, so a job may begin after them. */
  let saved = 0;
  const send = (replica: LocalReplica, sequence: number, values: readonly string[]): void => {
    const { process } = replica.node;
    const ops = values.map((value, at) => {
      const producer = { id, epoch: EPOCH, sequence: sequence + at };
      const asked = { kind: 'append', client: `job.${topic.name}`, partition: topic.name, producer } as const;
      return recorder.begin({ ...asked, values: [value], ...keysOf(topic, [value]) });
    });
    const end = (answerOf: (at: number) => Answer): void => {
      if (process?.isOver === false) for (const [at, op] of ops.entries()) recorder.end(op, answerOf(at));
    };
    const request = {
      topic: { name: topic.name },
      partition: 0,
      redirect: false,
      producer: { id, epoch: EPOCH, sequence },
      timeoutMs: random.pick([100, 300, 2_000]),
      batch: batchOf(topic, values, random.pick([0, 50, 300])),
    };
    replica.broker.api.append(request).then(
      (result) => {
        const { appendTimeMs, term, isDuplicate, partly } = result;
        const knownCount = isDuplicate ? values.length : (partly?.knownCount ?? 0);
        count(context, partly === undefined ? 'repeated job append' : 'batch known in part');
        if (sequence <= saved) saved = Math.max(saved, sequence + values.length);
        end((at) => {
          const offset = offsetAt(result, at);
          if (offset === undefined) return { kind: 'acked', offset: null };
          // For records that were already in the log, the time is that of the last one.
          return { kind: 'acked', offset, term, ...(at >= knownCount && { time: appendTimeMs }) };
        });
      },
      (error: unknown) => {
        const answer = failure(error);
        end(() => answer);
      },
    );
  };
  repeatUntilHealed(context, () => {
    const replicas = replicasOf(context, topic);
    if (replicas.length === 0) return paceMs;
    const replica = random.pick(replicas);
    for (let more = random.below(8); more > 0; more -= 1) input.push(`${id.at(-1)}j.${input.length}`);
    inProcessOf(replica, () => {
      for (let at = Math.min(saved, Math.max(0, input.length - random.below(REPEATED_MAX))); at < input.length;) {
        const values = input.slice(at, at + 1 + random.below(BATCH_RECORDS_MAX));
        send(replica, at, values);
        at += values.length;
      }
    });
    return random.below(2 * paceMs);
  });
}
