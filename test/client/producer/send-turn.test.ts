/** What a producer spends per record when it has many partitions. */
// @module-tag slow
import { Socket } from 'node:net';
import { afterEach, expect, test, vi } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { PartitionSender } from '../../../src/client/producer/partition-sender.ts';
import { SendTurn } from '../../../src/client/producer/send-turn.ts';
import { closeAll, closeLater } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';

const PARTITIONS = 40;

afterEach(async () => {
  vi.restoreAllMocks();
  await closeAll();
});

test('the batches of one tick share their writes, and no record asks every sender for a halt', async () => {
  await startNode();
  const client = await connect(node.httpUrl!);
  closeLater(() => client.close());
  await client.admin.createTopic({ name: 't', partitions: PARTITIONS });
  const producer = client.topic('t', utf8).producer();
  const round = (): Promise<unknown> =>
    Promise.all(Array.from({ length: PARTITIONS }, (_, partition) => producer.send({ value: 'a', partition })));
  await round();
  await new Promise(setImmediate);
  const port = Number(new URL(node.httpUrl!).port);
  const uncork = vi.spyOn(Socket.prototype, 'uncork');
  const halt = vi.spyOn(PartitionSender.prototype, 'halt', 'get');
  await round();
  // The first message is written at once, and corks the socket for the others.
  expect(uncork.mock.contexts.filter((socket) => (socket as Socket).remotePort === port)).toHaveLength(1);
  expect(halt.mock.calls.length).toBeLessThanOrEqual(4 * PARTITIONS);
});

test('a send that throws does not block the sends after it', () => {
  const due: (() => void)[] = [];
  const turn = new SendTurn({ soon: (run) => void due.push(run) });
  const next = vi.fn();
  turn.add(() => expect.fail('broken'));
  turn.add(next);
  expect(due.shift()).toThrow('broken');
  due.shift()!();
  expect([next.mock.calls.length, due.length]).toEqual([1, 0]);
});
