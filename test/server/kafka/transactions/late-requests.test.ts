/** Requests and commits that take effect after their client has moved on. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Groups } from '../../../../src/features/groups/groups.ts';
import { TransactionLeader } from '../../../../src/features/transactions/leader.ts';
import { LogError } from '../../../../src/index.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { joinAlone } from '../support/connect.ts';
import { committed, joinRequest } from '../support/requests.ts';
import { Transactional } from '../support/transactional.ts';
import type { Wire } from '../support/wire.ts';
import { begin, CONFIG, PORTS } from './scene.ts';

const OUTSIDER = { groupId: 'billing' };
const RETRY = CODES.COORDINATOR_LOAD_IN_PROGRESS;

afterEach(() => void vi.restoreAllMocks());

async function stableOffset(wire: Wire, name: string | null = 'input'): Promise<number | 'unstable'> {
  const request = { ...OUTSIDER, topics: name && [{ name, partitionIndexes: [0] }], requireStable: true };
  const { errorCode, topics } = await wire.ask('OffsetFetch', request, 7);
  return errorCode === RETRY ? 'unstable' : topics[0].partitions[0].committedOffset;
}

describe.each(PORTS)('on the %s port', (port) => {
  test('a member whose commit has timed out does not rewind to an offset that the commit will replace', async () => {
    const { producer, wire } = await begin(port);
    await producer.sendOffset(await joinAlone(wire, 'billing', 'input', { sessionTimeoutMs: 60_000 }), 'input', 5);
    const whileOpen = await stableOffset(wire);
    const hold = vi.spyOn(Groups.prototype, 'hold').mockRejectedValue(new LogError('NO_LEADER'));
    expect(await producer.end(true)).toBe(CODES.CONCURRENT_TRANSACTIONS);
    expect([whileOpen, await stableOffset(wire)]).toEqual(['unstable', 'unstable']);
    expect([await stableOffset(wire, null), await stableOffset(wire, 'orders')]).toEqual(['unstable', -1]);
    hold.mockRestore();
    await sleep(2_000);
    expect(await stableOffset(wire)).toBe(5);
  });

  test('the open transaction of a former member delays no stable offset', async () => {
    const { producer, wire } = await begin(port);
    const member = await joinAlone(wire, 'billing', 'input');
    await producer.sendOffset(member, 'input', 5);
    await wire.ask('LeaveGroup', member, 0);
    await joinAlone(wire, 'billing', 'input');
    expect(await stableOffset(wire)).toBe(-1);
  });

  test('offsets that are delayed between nodes enter no later transaction', async () => {
    const { producer, wire } = await begin(port);
    const answer = vi.spyOn(TransactionLeader.prototype, 'answer');
    await producer.sendOffset(OUTSIDER, 'input', 9);
    const leader = answer.mock.contexts.at(-1) as TransactionLeader;
    const copies = answer.mock.calls.filter(([{ kind }]) => kind === 'claim');
    expect([await producer.end(false), await producer.sendOffset(OUTSIDER, 'input', 1)]).toEqual([0, 0]);
    for (const copy of copies) await leader.answer(...copy);
    expect(await producer.end(true)).toBe(0);
    expect(await committed(wire, 'billing', 'input')).toMatchObject({ committedOffset: 1 });
  });

  test('a delayed abort and a delayed AddPartitionsToTxn do not make a refused commit succeed', async () => {
    const { producer, wire, connect } = await begin(port);
    await producer.write('orders', ['a']);
    await producer.sendOffset(OUTSIDER, 'input', 1);
    await joinAlone(wire, 'billing', 'input');
    expect(await producer.end(true)).toBe(CODES.UNKNOWN_PRODUCER_ID);
    await Promise.allSettled([producer.end(false, wire)]);
    await producer.open();
    await sleep(1_000);
    producer.wire = await connect();
    expect([await producer.end(true), await producer.end(false)]).toEqual([CODES.UNKNOWN_PRODUCER_ID, 0]);
  });
});

test('an EndTxn that begins a connection to the shared port counts only when it is repeated', async () => {
  const cluster = await SharedCluster.start(3, CONFIG);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  const producer = await Transactional.start(cluster.connect('n2'));
  const paused = cluster.hang('n1', 2_000);
  await producer.write('orders', ['half']);
  await paused;
  const late = cluster.connect('n1');
  expect([await producer.end(true, late), await cluster.stored()]).toEqual([RETRY, []]);
  expect([await producer.end(true, late), await cluster.stored()]).toEqual([0, ['half']]);
});

test('a static member whose replacement the commit would miss cannot add offsets', async () => {
  const { producer, wire, connect } = await begin();
  const join = async (own: Wire, groupInstanceId: string) => {
    const request = { ...joinRequest('billing', ['input', 'orders']), groupInstanceId };
    const { memberId, generationId } = await own.ask('JoinGroup', request);
    return { ...OUTSIDER, memberId, generationId, groupInstanceId };
  };
  const [first, second] = await Promise.all([join(await connect(), 'a'), join(wire, 'b')]);
  for (const offset of [1, 2]) expect(await producer.sendOffset(first, 'input', offset)).toBe(0);
  expect(await producer.sendOffset(second, 'orders', 1)).toBe(CODES.INVALID_REQUEST);
});
