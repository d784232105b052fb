/**
 * Two in-process producers with the same id. Each fences the other, and both continue. They send more batches at once
 * than the broker remembers, and send some again while the first attempt is in progress.
 */
import type { ProducerTuple } from '../../../src/protocol/index.ts';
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

interface Sent {
  readonly producer: ProducerTuple;
  readonly values: readonly string[];
}

/** The number of last batches from which one is chosen to be sent again. */
const REPEATED_MAX = 12;
const BURST_MAX = 9;

export function shareProducer(context: InProcess, topic: GroupTopic, paceMs: number): void {
  const { random } = context;
  const id = topic.group.toString(16).padStart(32, '7');
  let [epoch, sequence] = [0, 0];
  /** The last position of the fenced producer. */
  let old: ProducerTuple | undefined;
  let mustBegin = false;
  let made = 0;
  const sent: Sent[] = [];
  const make = (producer: ProducerTuple): Sent => {
    const values = Array.from({ length: 1 + random.below(2) }, () => `${id.at(-1)}w.${made++}`);
    const one = { producer, values };
    sent.push(one);
    if (sent.length > REPEATED_MAX) sent.shift();
    return one;
  };
  const send = (replica: LocalReplica, { producer, values }: Sent): void => {
    const who = { client: `shared.${topic.name}`, partition: topic.name, producer };
    const asked = { kind: 'append', ...who, values, ...keysOf(topic, values) } as const;
    const request = {
      topic: { name: topic.name },
      partition: 0,
      producer,
      redirect: false,
    };
    const timeoutMs = random.pick([100, 300, 2_000]);
    const answer = async () => {
      const batch = batchOf(topic, values, random.pick([0, 50, 300]));
      const { baseOffset, appendTimeMs, term } = await replica.broker.api.append({ ...request, batch, timeoutMs });
      count(context, 'shared producer append');
      return { kind: 'acked', offset: baseOffset ?? null, time: appendTimeMs, term } as const;
    };
    call(context, replica, asked, answer, () => {
      // All later batches are refused too, so it begins a new epoch.
      if (producer.epoch === epoch) mustBegin = true;
    });
  };
  repeatUntilHealed(context, () => {
    const replicas = replicasOf(context, topic);
    if (replicas.length === 0) return paceMs;
    const replica =
      (random.chance(0.5) ? random.pick([...leadersOf(replicas), undefined]) : undefined) ?? random.pick(replicas);
    if (mustBegin || random.chance(0.05)) {
      mustBegin = false;
      old = { id, epoch, sequence };
      epoch += 1;
      sequence = 0;
    }
    inProcessOf(replica, () => {
      if (old !== undefined && random.chance(0.15)) {
        const one = make(old);
        old = { ...old, sequence: old.sequence + one.values.length };
        send(replica, one);
      } else if (sent.length > 0 && random.chance(0.4)) send(replica, random.pick(sent));
      else {
        const burst = Array.from({ length: 1 + random.below(BURST_MAX) }, () => {
          const one = make({ id, epoch, sequence });
          sequence += one.values.length;
          return one;
        });
        for (const one of burst) send(replica, one);
        if (random.chance(0.4)) send(replica, burst[0]!);
      }
    });
    return random.below(2 * paceMs);
  });
}
