/** A leader of `.later` that has lost its majority gives no answer that its successor could contradict. */
import { afterEach, expect, test, vi } from 'vitest';
import { bucketAt } from '../../../src/features/later/machine/index.ts';
import { laterId } from '../../../src/protocol/index.ts';
import { started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { batchOf } from '../../broker/support/sim-cluster.ts';
import { later, valuesIn } from './support/later.ts';
import { LaterLogs } from './support/later-logs.ts';

afterEach(crashAll);

test('a repeated cancel is not too late while the first one may still be committed', { tags: 'slow' }, async () => {
  // Of two nodes, only the one with the uncommitted cancellation can win the next election.
  const nodes = ['n1', 'n2'];
  const cluster = await started(nodes);
  await cluster.createTopic('orders');
  const { baseOffset, dueMs } = await cluster.wait(later(cluster, ['a'], { delayMs: 2_000 }));
  const fields = { topic: 'orders', id: laterId(0, baseOffset!, dueMs!) };
  const cancelOnBoth = () => Promise.all(nodes.map((id) => cluster.broker(id).run('cancelLater', fields)));
  await cluster.time.advance(dueMs! - 10 - cluster.time.nowMs);
  cluster.disconnect('n1', 'n2');
  const first = cancelOnBoth();
  await cluster.time.advance(20);
  const repeated = cancelOnBoth();
  await cluster.time.advance(2_500);
  cluster.connect('n1', 'n2');

  const answers = (await cluster.wait(Promise.all([first, repeated]))).flat();
  await cluster.time.advance(2_000);
  expect(await valuesIn(cluster)).toEqual([]);
  expect(answers).toEqual(Array(4).fill({ cancelled: true }));
});

test('a deposed leader reports nothing as missing, listed, resolved, prepared or already imported', async () => {
  const logs = new LaterLogs();
  const { leader, outbox } = logs;
  const dueMs = logs.nowMs + 60_000;
  const batch = { importedId: laterId(0, 5, dueMs), dueMs, batch: batchOf(['a']), isCommitted: false };
  const importBatch = () => leader.importer.import({ target: 1, partition: 0, timeline: 1 }, [batch]);
  const transaction = { outbox: 'shop', id: 't2', ref: 't2', records: 1, checkAfterMs: 60_000 };
  const prepare = () => outbox.prepare(transaction, [{ target: 1, batch: batchOf(['b']) }]);
  await Promise.all([importBatch(), prepare(), logs.time.advance(100)]);
  // The old leader has not noticed the election yet.
  vi.spyOn(outbox, 'end').mockReturnValue();
  logs.elect();

  const calls = [
    leader.cancel(1, 7, bucketAt(dueMs)),
    leader.list([1], { dueMs: 0, id: 0 }, { max: 10, bytesMax: 1_000 }),
    leader.resolve([1], true),
    importBatch(),
    prepare(),
    outbox.decide({ outbox: 'shop', id: 't1' }, 'commit'),
    outbox.list('shop'),
  ];
  const [settled] = await Promise.all([Promise.allSettled(calls), logs.time.advance(100)]);
  expect(settled).toMatchObject(calls.map(() => ({ status: 'rejected', reason: { code: 'NOT_LEADER' } })));
});
