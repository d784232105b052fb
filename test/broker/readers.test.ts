/** When long-lived readers report that they have caught up. */
import { describe, expect, test } from 'vitest';
import type { ReadResult } from '../../src/broker/api.ts';
import { LocalReader, type LocalReads, type ReadSource, RemoteReader } from '../../src/broker/reads/readers.ts';

function result(nextOffset: number, batches: readonly Uint8Array[]): ReadResult {
  const stamp = { level: 'any', node: 'n1', appliedOffset: 5, term: 1 } as const;
  return { topicId: 1, batches, fromOffset: 2, nextOffset, compacted: true, earliest: 0, tail: 5, ...stamp };
}

/** Compaction left nothing from offset 2 to the tail at 5; then a record comes. */
const ANSWERS = [result(5, []), result(6, [new Uint8Array(1)])];

function local(): LocalReader {
  const answers = ANSWERS.values();
  const reads = { tail: 5, load: () => undefined, watch: (_offset: number, wake: () => void) => queueMicrotask(wake) };
  const source = { partition: { reads } } as unknown as ReadSource;
  const scheduler = { run: (_client: unknown, read: () => unknown) => read() };
  const readHere = async (): Promise<unknown> => answers.next().value;
  const timers = { every: () => ({ cancel: () => undefined }) };
  const local = { timers, scheduler, readHere, refresh: () => source } as unknown as LocalReads;
  const caller = { name: 'c', address: '', protocol: 'in-process', inflightBytes: 0 } as const;
  return new LocalReader(local, source, 2, 'any', caller, {});
}

function remote(): RemoteReader {
  const answers = ANSWERS.values();
  return new RemoteReader(async () => answers.next().value as ReadResult, result(2, []), false);
}

describe.each([
  ['on the replica of its node', local],
  ['of another node', remote],
])('a reader %s', (_which, open) => {
  test('reports its position after a gap that extends to the tail, and continues there', async () => {
    const reader = open();
    let waits = 0;
    const onWaiting = (): void => {
      waits += 1;
    };
    expect(reader.position).toBeLessThan(reader.tail);
    expect(await reader.next(100, onWaiting)).toMatchObject({ fromOffset: 2, nextOffset: 6 });
    expect([waits, reader.position]).toEqual([1, 6]);
  });
});

test('a reader of a stream takes the live queue after a read that reached the tail, and only then', async () => {
  const queues: string[] = [];
  const queue = (name: string, read: () => unknown): unknown => queues.push(name) && read();
  const scheduler = {
    run: (_client: unknown, read: () => unknown) => queue('shared', read),
    runLive: (read: () => unknown) => queue('live', read),
  };
  const reads = { tail: 5, watchStream: (_name: unknown, _offset: number, wake: () => void) => queueMicrotask(wake) };
  const source = { partition: { reads } } as unknown as ReadSource;
  const ends = [3, 5, 4, 5].values();
  const readHere = async (): Promise<ReadResult> => result(ends.next().value!, [new Uint8Array(1)]);
  const local = { scheduler, readHere, refresh: () => source } as unknown as LocalReads;
  const caller = { name: 'c', address: '', protocol: 'in-process', inflightBytes: 0 } as const;
  const reader = new LocalReader(local, source, 2, 'any', caller, { stream: 'room' });
  for (let count = 0; count < 4; count += 1) await reader.next(100);
  expect(queues).toEqual(['shared', 'shared', 'live', 'shared']);
});
