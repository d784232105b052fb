/** Clients that read: one subscribes from the start of the log, one reads at random offsets and requests the tail. */

import type { Subscription } from '../../../src/client/consumer/subscription.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { RecordBatch } from '../../../src/client/records/decode.ts';
import { Violation } from '../invariants/view.ts';
import { failure, type SimClient } from './client-world.ts';
import { sightingOf } from './records.ts';

interface Position {
  from: string | { readonly offset: number };
}

/** Sometimes the client has three readers, which share their reads whenever they meet at the tail. */
export async function subscribe(it: SimClient, name: string): Promise<void> {
  const readers = it.random.chance(0.3) ? [it.name, `${it.name}-b`, `${it.name}-c`] : [it.name];
  await Promise.race([Promise.all(readers.map((reader) => follow(it, name, reader))), expectOrder(it)]);
}

/** The client subscribes again when a node repeats or skips records, so the history would not show it. */
async function expectOrder(it: SimClient): Promise<void> {
  for await (const event of it.sdk.events()) {
    if (event.kind === 'waiting' && event.error.code === 'INVALID')
      throw new Violation(`a node sent ${it.name} records out of order: ${event.error.message}`);
  }
}

/**
 * Reads the log through one subscription after the other. It must never miss or repeat an offset, except after a trim.
 */
async function follow(it: SimClient, name: string, reader: string): Promise<void> {
  const { world, random } = it;
  const topic = it.sdk.topic(name, utf8);
  const position: Position = { from: { offset: 0 } };
  while (!world.isOver) {
    const subscription = topic.subscribe({
      from: position.from,
      partitions: [0],
      maxBufferedBytes: random.pick([65_536, 1_000_000]),
    });
    const leavesAt = it.process.scheduler.nowMs + 500 + random.below(4_000);
    await consume(it, name, reader, subscription, position, leavesAt);
    await subscription.close();
    await it.sleep(random.below(100));
  }
}

async function consume(
  it: SimClient,
  name: string,
  reader: string,
  subscription: Subscription<string, string>,
  position: Position,
  leavesAtMs: number,
): Promise<void> {
  const { world, random, process } = it;
  const { recorder } = world;
  const batches: AsyncIterator<RecordBatch<string, string>> = subscription.batches()[Symbol.asyncIterator]();
  // Ends the wait at the end of a log without new records.
  const leaving = process.env.timers.after(leavesAtMs - process.scheduler.nowMs, () => void subscription.close());
  try {
    for (;;) {
      const op = recorder.begin({ kind: 'read', client: reader, partition: name, from: 'next', level: 'any' });
      it.countOperation();
      try {
        const next = await batches.next();
        if (next.done === true) return;
        const { offset, nextOffset, records } = next.value;
        const seen = records.map(sightingOf);
        const tail = Math.max(nextOffset, subscription.tail.get(0) ?? 0);
        recorder.end(op, { kind: 'records', from: offset, next: nextOffset, earliest: 0, tail, records: seen });
        position.from = subscription.cursor ?? { offset: nextOffset };
      } catch (error) {
        const answer = failure(error);
        recorder.end(op, answer);
        if (answer.kind === 'trimmed') position.from = { offset: answer.earliest };
        if (answer.kind === 'failed' && answer.code === 'STALE_TOKEN')
          throw new Violation(`a cursor of ${name} is refused, although nothing is lost: ${error}`);
        return;
      }
      if (random.chance(0.05)) await it.sleep(random.below(300));
    }
  } finally {
    leaving.cancel();
  }
}

const LEVELS = ['any', 'linearizable', 'lease'] as const;

/**
 * Reads at random known offsets and at any read level, and requests the tail. The history checker checks each result by
 * its level. Linearizable calls name no level, because that is the default.
 */
export async function readAnywhere(it: SimClient, name: string, paceMs: number): Promise<void> {
  const { world, random } = it;
  const { recorder } = world;
  const topic = it.sdk.topic(name, utf8);
  let highest = 0;
  /** The last record that this client has read. */
  let seen: { readonly token: string; readonly end: number } | undefined;
  while (!world.isOver) {
    await it.sleep(random.below(2 * paceMs));
    it.countOperation();
    if (random.chance(0.2)) {
      const op = recorder.begin({ kind: 'tail', client: it.name, partition: name, level: 'linearizable' });
      try {
        const { earliest, offset } = await topic.tail();
        recorder.end(op, { kind: 'tailIs', earliest, tail: offset });
      } catch (error) {
        recorder.end(op, failure(error));
      }
      continue;
    }
    const offset = random.below(highest + 2);
    const from = random.chance(0.2) ? ('earliest' as const) : { offset };
    const asked = from === 'earliest' ? from : offset;
    const level = random.pick(seen === undefined ? LEVELS : ([...LEVELS, 'atLeast'] as const));
    const atLeast = level === 'atLeast' ? seen : undefined;
    const call = { kind: 'read', client: it.name, partition: name, from: asked, level } as const;
    const op = recorder.begin({ ...call, ...(atLeast && { atLeast: atLeast.end }) });
    try {
      const waitMs = random.below(200);
      const token = atLeast?.token;
      const read = await topic.read({
        from,
        maxBytes: 1 + random.below(4_000),
        waitMs,
        ...(level !== 'linearizable' && { level }),
        ...(token && { token }),
      });
      const records = read.records.map(sightingOf);
      const { nextOffset: next, earliest, tail, node } = read;
      const begin = records[0]?.offset ?? next;
      recorder.end(op, { kind: 'records', from: begin, next, earliest, tail, records, node });
      highest = Math.max(highest, tail);
      // The last records of a batch may have been compacted.
      const end = read.records.at(-1);
      if (read.token !== undefined && end !== undefined) seen = { token: read.token, end: end.offset + 1 };
      if (read.level === 'lease' || read.level === 'atLeast') {
        const effect = `read ${read.level}`;
        world.done[effect] = (world.done[effect] ?? 0) + 1;
      }
    } catch (error) {
      recorder.end(op, failure(error));
    }
  }
}
