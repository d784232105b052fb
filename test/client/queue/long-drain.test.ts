/** A client that drains while its loop works on a long job. The time is simulated, because a stall ends a lease. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { crc32cPortable, encodeRecordBatch, type TakeBody } from '../../../src/protocol/index.ts';
import { scene } from '../support/setup.ts';

const HOLD_MS = 3_000;
const JOB = { first: 0, last: 0, grant: 1 };

test('a loop has all the time it needs for its last job', async () => {
  const { world, cluster, client } = await scene();
  const requests: TakeBody[] = [];
  const batch = encodeRecordBatch([{ value: Buffer.from('a') }], { nowMs: 1, crc32c: crc32cPortable });
  let heardMs = world.nowMs;
  let longestSilenceMs = 0;
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'request' || message.body.kind !== 'take') return false;
    const isFirst = requests.push(message.body) === 1;
    longestSilenceMs = Math.max(longestSilenceMs, world.nowMs - heardMs);
    heardMs = world.nowMs;
    const taken = isFirst ? [{ ...JOB, deliveries: 1 }] : [];
    const body = { kind: 'taken', topicId: 1, taken, notHeld: [], holdMs: HOLD_MS } as const;
    const respond = (): void =>
      session.send(0, { kind: 'response', requestId: message.requestId, body }, isFirst ? [batch] : []);
    world.platform.timers.after(isFirst ? 0 : message.body.waitMs, respond);
    return true;
  };
  const seen: string[] = [];
  const loop = (async () => {
    for await (const job of client.topic('orders', utf8).queue('send').jobs()) {
      seen.push('begun');
      // This is longer than the three lease periods that a job gets after its loop has ended.
      await new Promise<void>((resolve) => world.platform.timers.after(10 * HOLD_MS, resolve));
      expect(job.signal.aborted).toBe(false);
      await job.ack();
      seen.push('settled');
    }
  })();
  await world.until(() => seen.length === 1);
  await world.run(Promise.all([client.drain().then(() => seen.push('drained')), loop]));
  expect(seen).toEqual(['begun', 'settled', 'drained']);
  expect(requests.flatMap(({ settle }) => settle)).toMatchObject([{ ...JOB, how: 'ack' }]);
  expect(longestSilenceMs).toBeLessThan(HOLD_MS);
});
