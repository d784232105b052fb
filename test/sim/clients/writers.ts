/** Clients that append: a producer that resumes after every failure, and one that appends batch by batch. */
import { utf8 } from '../../../src/client/records/codec.ts';
import { Violation } from '../invariants/view.ts';
import { failure, orUndefined, type SimClient, type SimTopic } from './client-world.ts';
import { keysOf, recordOf } from './records.ts';

/** Maximum number of records in flight: more would only wait in the client. */
const UNANSWERED_MAX = 24;
const BURST_EVERY = 8;
const BURST_CALLS = 3;
const PADDINGS = [0, 1, 20, 20, 20, 100, 100, 100, 100, 400, 2_000] as const;

/** Sends records without waiting; the client library makes batches and keeps their order. */
export async function produce(it: SimClient, simTopic: SimTopic, paceMs: number): Promise<void> {
  const { world, random, process } = it;
  const { recorder } = world;
  const { name: topic } = simTopic;
  const options = {
    maxBatchRecords: random.pick([1, 3, 10]),
    maxInFlight: 1 + random.below(5),
    lingerMs: random.pick([0, 0, 3]),
  };
  // Not a draw of its own, which would change the runs of all seeds.
  const autoResume = options.maxInFlight % 2 === 1;
  const producer = it.sdk.topic(topic, utf8).producer({ ...options, autoResume });
  const unanswered = new Set<Promise<void>>();
  for (let order = 0; !world.isOver;) {
    await it.sleep(random.below(2 * paceMs));
    for (let burst = 1 + random.below(4); burst > 0; burst -= 1, order += 1) {
      const id = `${process.name}.${order}`;
      const asked = { kind: 'append', client: it.name, partition: topic, values: [id], order } as const;
      const op = recorder.begin({ ...asked, ...keysOf(simTopic, [id]) });
      it.countOperation();
      const answered = producer.send({ ...recordOf(simTopic, id, random.pick(PADDINGS)), partition: 0 }).then(
        ({ offset, timestamp, term }) => {
          recorder.end(op, { kind: 'acked', offset: offset ?? null, time: timestamp, term });
          world.acked.set(topic, (world.acked.get(topic) ?? 0) + 1);
        },
        (error: unknown) => {
          recorder.end(op, failure(error));
          if (!autoResume) producer.resume();
        },
      );
      unanswered.add(answered);
      void answered.finally(() => unanswered.delete(answered));
    }
    while (unanswered.size > UNANSWERED_MAX) await Promise.race(unanswered);
  }
  await Promise.all(unanswered);
}

/** Appends one batch after the other. Some rounds have concurrent calls, which the client library merges. */
export async function appendBatches(it: SimClient, simTopic: SimTopic, paceMs: number): Promise<void> {
  const { world, random, process } = it;
  const { recorder } = world;
  const { name } = simTopic;
  const topic = it.sdk.topic(name, utf8);
  const append = async (order: number): Promise<void> => {
    const ids = Array.from({ length: 1 + random.below(3) }, (_, at) => `${process.name}.${order}.${at}`);
    const asked = { kind: 'append', client: it.name, partition: name, values: ids } as const;
    const op = recorder.begin({ ...asked, ...keysOf(simTopic, ids) });
    it.countOperation();
    try {
      const records = ids.map((id) => ({ ...recordOf(simTopic, id, random.pick(PADDINGS)), partition: 0 }));
      const { offset, timestamp, term, count } = await topic.appendBatch(records);
      recorder.end(op, { kind: 'acked', offset: offset ?? null, time: timestamp, term });
      world.acked.set(name, (world.acked.get(name) ?? 0) + count);
    } catch (error) {
      recorder.end(op, failure(error));
    }
  };
  if (simTopic.compaction !== undefined && (await orUndefined(topic.append({ key: 'unmarked', value: '' }))))
    throw new Violation(`the compacted topic ${name} has accepted an empty value without isNull`);
  for (let round = 1, order = 0; !world.isOver; round += 1) {
    await it.sleep(random.below(2 * paceMs));
    await Promise.all(Array.from({ length: round % BURST_EVERY === 0 ? BURST_CALLS : 1 }, () => append(order++)));
  }
}
