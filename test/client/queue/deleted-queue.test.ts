/** Workers of a queue that was deleted. The time is simulated, because they wait for another queue of that name. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { failureOf, LogError, type ResponseBody } from '../../../src/protocol/index.ts';
import { scene } from '../support/setup.ts';

test('a worker fails if its queue is not recreated within 20 s', async () => {
  const { world, cluster, client } = await scene();
  const failure = failureOf(new LogError('QUEUE_NOT_FOUND'));
  // At first it is there.
  let body: ResponseBody = { kind: 'taken', topicId: 1, taken: [], notHeld: [], holdMs: 1_000 };
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'request' || message.body.kind !== 'take') return false;
    session.send(0, { kind: 'response', requestId: message.requestId, body });
    body = { kind: 'failure', failure };
    return true;
  };
  const sinceMs = world.nowMs;
  const { closed } = client
    .topic('orders', utf8)
    .queue('send')
    .work(() => undefined);
  await expect(world.run(closed)).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  expect(world.nowMs - sinceMs).toBeGreaterThanOrEqual(20_000);
  await world.run(client.close());
});
