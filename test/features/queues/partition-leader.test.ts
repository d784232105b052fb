/** The opening and closing of queues while slow work of the partition's leader is in progress, on simulated nodes. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { DeadJobArchive, DeadLetters } from '../../../src/features/queues/dead-letters/index.ts';
import { decodeQueueCommand } from '../../../src/features/queues/machine/commands.ts';
import { encodeQueueCommand, Queues } from '../../../src/features/queues/machine/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { A, acked, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

test('a deletion from an earlier term does not close the next queue of that name', async () => {
  const cluster = await withQueue(2);
  const run = (name: string, fields: object): Promise<object> =>
    cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', ...fields }));
  const leader = await leaderOf(cluster);
  // The archive waits for a redrive in progress, which may be scanning a dead-letter topic without a leader.
  let resume: (() => void) | undefined;
  const archive = vi.spyOn(DeadJobArchive.prototype, 'archive').mockImplementationOnce(
    () =>
      new Promise((resolve) => {
        resume = resolve;
      }),
  );
  onTestFinished(() => archive.mockRestore());
  await run('deleteQueue', { queue: 'send' });
  await cluster.time.advance(500);
  for (const to of [THREE.find((id) => id !== leader), leader]) await run('transferLeader', { partition: 0, to });
  await run('createQueue', { queue: 'send', from: 'earliest' });
  const { taken } = await cluster.wait(take(cluster, A, { max: 1 }));
  await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
  resume!();
  await cluster.time.advance(500);
  expect((await cluster.wait(take(cluster, A))).values).toEqual(['m1']);
});

test('a queue whose rules change while a list of dead jobs scans for letters starts again', async () => {
  // A restored queue has to scan its dead-letter topic, and runs although the first attempts fail.
  const scan = vi.spyOn(DeadLetters.prototype, 'scan').mockRejectedValue(new LogError('NO_LEADER'));
  onTestFinished(() => scan.mockRestore());
  const cluster = await withQueue(1, { firstOffsets: [0] });
  const broker = cluster.broker(await leaderOf(cluster));
  const queue = { topic: 'mails', queue: 'send' };
  const scanned = (): Promise<never> =>
    new Promise((resolve) => void cluster.time.add(1_000, undefined, () => resolve({ dead: [] } as never)));
  scan.mockImplementation(scanned);
  const listed = broker.run('listJobs', { ...queue, state: 'dead' });
  await cluster.wait(Promise.all([listed, broker.run('setQueue', { ...queue, order: 'key' })]));
  expect((await cluster.wait(take(cluster, A))).values).toEqual(['m0']);
});

test('a queue whose opening a trim has overtaken does not keep the trimmed offsets', async () => {
  const cluster = await withQueue(3);
  const run = (name: string, fields: object): Promise<object> =>
    cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', ...fields }));
  await run('trim', { partition: 0, before: 2 });
  const { apply } = Queues.prototype;
  let machine: Queues | undefined;
  const spy = vi.spyOn(Queues.prototype, 'apply').mockImplementation(function (this: Queues, bytes, at) {
    const command = decodeQueueCommand(bytes as Uint8Array);
    if (command.kind !== 'open' || command.queue !== 'late') return apply.call(this, bytes, at);
    machine = this;
    return apply.call(this, encodeQueueCommand({ ...command, next: 0 }), at);
  });
  onTestFinished(() => spy.mockRestore());
  await run('createQueue', { queue: 'late', perKey: 1 });
  await cluster.time.advance(500);
  expect(machine!.keepFrom).toBe(2);
});
