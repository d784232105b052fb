/** A stream's reader moves to the node that its client has drawn, which may lag behind the leader. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test, vi } from 'vitest';
import { Fetch } from '../../../src/broker/reads/fetch.ts';
import { LogError, utf8 } from '../../../src/client/index.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { testBroker } from '../../../src/testing/index.ts';

afterEach(() => void vi.restoreAllMocks());

test.each([0, 9])('a reader after a deletion gets only the new stream, with %i refusals', async (refusals) => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic({ name: 'chats', streams: true });
  const streams = Array.from({ length: 9 }, () => broker.client().topic('chats', utf8).stream('room'));
  const applied = vi.spyOn(Reads.prototype, 'applied');
  for (const stream of streams) await stream.append('old');
  await sleep(1_000);
  // The leader applies first. The readers of its followers see nothing new until the barrier is lifted.
  applied.mockClear();
  await streams[0]!.append('old');
  await sleep(1_000);
  const [, ...followers] = new Set(applied.mock.contexts as Reads[]);
  expect(followers).toHaveLength(2);
  const { term } = (await admin.describeTopic('chats')).partitions[0]!;
  for (const reads of followers) reads.raiseBarrier(reads.appliedIndex + 3, term!);
  await streams[0]!.delete();
  await streams[0]!.append('new');
  const { subscribe } = Fetch.prototype;
  let refused = 0;
  vi.spyOn(Fetch.prototype, 'subscribe').mockImplementation(function (this: Fetch, request, caller) {
    const isRefused = request.level === 'linearizable' && refused++ < refusals;
    return isRefused ? Promise.reject(new LogError('OVERLOADED')) : subscribe.call(this, request, caller);
  });
  const first = streams.map(async (stream) => {
    for await (const { value } of stream.read()) return value;
    return 'nothing';
  });
  await sleep(refusals === 0 ? 200 : 3_000);
  await streams[0]!.append('later');
  expect(await Promise.all(first)).toEqual(streams.map(() => 'new'));
});
