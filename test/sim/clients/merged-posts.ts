/** In-process clients that append as concurrent POSTs do, so that their node merges the records into one batch. */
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
import { keysOf } from './records.ts';

/** After the largest burst, so many appends are in flight that the next burst waits. */
const BURST_POSTS = [1, 2, 2, 3, 5, 17] as const;
/** A record with this padding is too large to be merged. */
const LARGE_BYTES = 4_100;

export function postInBursts(context: InProcess, paceMs: number): void {
  const { random } = context;
  let posts = 0;
  repeatUntilHealed(context, () => {
    const topic = random.pick(context.topics);
    const replicas = replicasOf(context, topic);
    if (replicas.length === 0) return paceMs;
    const [, deposed] = leadersOf(replicas);
    const replica = deposed ?? random.pick(replicas);
    const burst = (): void => {
      for (let left = random.pick(BURST_POSTS); left > 0; left -= 1) post(context, topic, replica, `post.${posts++}`);
    };
    inProcessOf(replica, burst);
    replica.node.process?.in(random.below(5), 'client', burst);
    return random.below(2 * paceMs);
  });
}

function post(context: InProcess, topic: GroupTopic, replica: LocalReplica, client: string): void {
  const { random } = context;
  const { name } = topic;
  const values = Array.from({ length: 1 + random.below(2) }, (_, at) => `${client}.${at}`);
  const batch = batchOf(topic, values, random.chance(0.02) ? LARGE_BYTES : random.below(40));
  const request = { topic: { name }, partition: 0, batch, producer: undefined, redirect: false, isMergeable: true };
  call(context, replica, { kind: 'append', client, partition: name, values, ...keysOf(topic, values) }, async () => {
    const { baseOffset, appendTimeMs, term } = await replica.broker.api.append(request);
    count(context, 'post');
    return { kind: 'acked', offset: baseOffset ?? null, time: appendTimeMs, term };
  });
}
