/** Many reads at once: a node refuses more than 16 of a connection, so the client sends the others later. */
import { expect, test } from 'vitest';
import type { ReadOptions } from '../../src/client/topic/topic.ts';
import { type Frame, failureOf, LogError } from '../../src/protocol/index.ts';
import type { FakeSession } from './support/fake-node.ts';
import { fill, outcomeOf, type Scene, scene } from './support/setup.ts';

/** Keeps the requests for records until the test answers them. */
async function held(): Promise<Scene & { readonly reads: [FakeSession, Frame][]; answer(count: number): void }> {
  const it = await scene();
  fill(it.partition, [['a']]);
  const reads: [FakeSession, Frame][] = [];
  it.cluster.incoming = (session, frame) => {
    const { message } = frame;
    const isRead = message.kind === 'request' && message.body.kind === 'read';
    if (isRead) reads.push([session, frame]);
    return isRead;
  };
  const answer = (count: number): void => {
    for (const [session, frame] of reads.splice(0, count)) it.cluster.handle(session, frame);
  };
  return { ...it, reads, answer };
}

const read = ({ client }: Scene, options: ReadOptions = {}): Promise<string> =>
  outcomeOf(client.topic('orders').read(options));

test('reads that wait for records take turns, and leave some to others', async () => {
  const it = await held();
  const waiting = Array.from({ length: 40 }, () => read(it, { waitMs: 30_000 }));
  await it.world.settle();
  expect(it.reads).toHaveLength(12);
  const others = Array.from({ length: 10 }, () => read(it));
  await it.world.settle();
  expect(it.reads).toHaveLength(16);
  for (let answered = 0; answered < 50; answered += 10) {
    it.answer(10);
    await it.world.settle();
  }
  expect(new Set(await it.world.run(Promise.all([...waiting, ...others])))).toEqual(new Set(['ok']));
});

test('a read that waits for a slot waits so much less for records', async () => {
  const it = await held();
  const reads = Array.from({ length: 13 }, () => read(it, { waitMs: 5_000 }));
  await it.world.settle();
  await it.world.advance(2_000);
  it.answer(12);
  await it.world.settle();
  expect(it.reads[0]![1].message).toMatchObject({ body: { waitMs: 3_000 } });
  it.answer(1);
  await it.world.run(Promise.all(reads));
});

test('a read that waits for a slot can be aborted, and ends with the client', async () => {
  const it = await held();
  const aborting = new AbortController();
  const sent = Array.from({ length: 16 }, () => read(it));
  const [aborted, closed] = [read(it, { signal: aborting.signal }), read(it)];
  await it.world.settle();
  aborting.abort();
  expect(await it.world.run(aborted)).toBe('ABORTED none');
  await it.world.run(it.client.close());
  expect(await it.world.run(closed)).toBe('CLOSED none');
  await it.world.run(Promise.all(sent));
});

test('a read of an unavailable archive gives up its slot between attempts', async () => {
  const it = await held();
  const reads = Array.from({ length: 17 }, () => read(it));
  await it.world.settle();
  const [session, frame] = it.reads.shift()!;
  const failure = failureOf(
    new LogError('NOT_YET', undefined, { details: { archive: 'records', retryAfterMs: 1_000 } }),
  );
  const { requestId } = frame.message as { readonly requestId: number };
  session.send(0, { kind: 'response', requestId, body: { kind: 'failure', failure } });
  await it.world.settle();
  expect(it.reads).toHaveLength(16);
  await it.world.advance(2_000);
  expect(it.reads).toHaveLength(16);
  for (const count of [16, 1]) {
    it.answer(count);
    await it.world.settle();
  }
  expect(new Set(await it.world.run(Promise.all(reads)))).toEqual(new Set(['ok']));
});
