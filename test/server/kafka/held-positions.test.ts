/** Kafka clients take over a group while the last commit of a logdrive consumer is still being published. */
// @module-tag slow
import { expect, test } from 'vitest';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { stallCommits } from '../../features/transactions/support/stalls.ts';
import { eventually } from '../../support/eventually.ts';
import { startNode } from './support/connect.ts';
import { commit, committed, joinRequest } from './support/requests.ts';

const groupId = 'billing';
const RETRY = CODES.COORDINATOR_LOAD_IN_PROGRESS;

test('a successor gets no partition and no offset until the stalled commit of a dead member ends', async () => {
  const { client, connect } = await startNode();
  const { admin } = client;
  await admin.createTopic({ name: 'invoices' });
  const member = { group: groupId, consumer: 'c1' };
  const { partitions } = await admin.run('syncConsumer', { ...member, topics: ['orders'], waitMs: 10_000 });
  const batch = { ...member, topic: 'orders', partition: 0, grant: partitions[0]!.grant, from: 0, next: 5 };
  const stall = stallCommits(groupId);
  // The consumer is dead before it gets the result.
  void Promise.allSettled([admin.run('commitBatch', { ...batch, records: [{ topic: 'invoices', value: 'a' }] })]);
  await eventually(() => stall.isReached, { what: 'the hold' });
  await admin.run('removeConsumer', member);

  const [wire, other] = [await connect(), await connect()];
  expect(await commit(wire, { groupId }, 'orders', 1)).toBe(RETRY);
  const deletion = { groupId, topics: [{ name: 'orders', partitions: [{}] }] };
  expect(await wire.ask('OffsetDelete', deletion)).toMatchObject({ errorCode: RETRY });
  const { memberId, generationId } = await wire.ask('JoinGroup', joinRequest(groupId, ['orders']));
  const successor = { groupId, memberId, generationId };
  expect(await Promise.all([wire.ask('SyncGroup', successor), committed(other, groupId, 'orders')])).toMatchObject([
    { errorCode: CODES.REBALANCE_IN_PROGRESS },
    { errorCode: RETRY },
  ]);
  expect(await commit(wire, successor, 'orders', 1)).toBe(RETRY);

  stall.end();
  await eventually(async () => (await wire.ask('SyncGroup', successor)).errorCode === 0, { what: 'the assignment' });
  expect(await client.topic('invoices').tail()).toMatchObject({ offset: 1 });
  expect(await committed(wire, groupId, 'orders')).toMatchObject({ committedOffset: 5 });
});
