/** Consumer groups and locks over HTTP, on a real node: everything that a program without the client library needs. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const metrics = async (): Promise<string> => (await fetch(`${node.httpUrl}/metrics`)).text();

beforeEach(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'orders', partitions: 2 });
});
afterEach(closeAll);

describe('a consumer group', () => {
  test('reports the records of partitions without a position apart from its lag', async () => {
    await call('POST /v1/topics/orders/records?partition=0', { records: [{ value: 'a' }] });
    await call('POST /v1/topics/orders/records?partition=1', { records: [{ value: 'b' }, { value: 'c' }] });
    const gauges = async (): Promise<unknown> => (await metrics()).match(/^logdrive_group_\w+_records.*/gm);
    const [member, labels] = ['/v1/groups/billing/consumers/c1', '{group="billing",topic="orders"}'];
    const { seen } = (await call(`POST ${member}`, { topics: ['orders'] })).json;
    await call(`POST ${member}`, { topics: ['orders'], seen, waitMs: 3_000 });
    expect(await gauges()).toEqual([`logdrive_group_unsaved_records${labels} 3`]);

    await call(`DELETE ${member}`);
    const save = (partition: number): Promise<unknown> =>
      call('PUT /v1/groups/billing/positions', { positions: [{ topic: 'orders', partition, next: 0 }] });
    await save(0);
    expect(await gauges()).toEqual([
      `logdrive_group_lag_records${labels} 1`,
      `logdrive_group_unsaved_records${labels} 2`,
    ]);
    await save(1);
    expect(await gauges()).toEqual([`logdrive_group_lag_records${labels} 3`]);
  });

  test('names the partitions that a consumer waits for', async () => {
    const body = { topics: ['orders'], waitMs: 3_000 };
    await call('POST /v1/groups/billing/consumers/c1', body);
    const member = 'POST /v1/groups/billing/consumers/c2';
    const { json } = await call(member, body);
    expect(json).toMatchObject({ partitions: [], awaited: [{ topic: 'orders', partition: 1 }] });
  });

  test('is joined, read, saved and left', async () => {
    await call('POST /v1/topics/orders/records?partition=1', { records: [{ value: 'a' }, { value: 'b' }] });
    const member = 'POST /v1/groups/billing/consumers/c1';
    const joined = await call(member, { topics: ['orders'], sessionMs: 9_000 });
    expect(joined).toEqual({ status: 200, json: { seen: expect.any(Number), sessionMs: 9_000, partitions: [] } });
    const { seen } = joined.json;
    const { json: own } = await call(member, { topics: ['orders'], sessionMs: 9_000, seen, waitMs: 3_000 });
    const place = { topic: 'orders', topicId: expect.any(Number), isLeaving: false, position: null };
    const [first, second] = own.partitions;
    expect(own.partitions).toEqual([0, 1].map((partition) => ({ ...place, partition, grant: expect.any(Number) })));

    const positions = [{ topic: 'orders', partition: 1, next: 1, note: 'batch 7', grant: second.grant }];
    const saved = await call('PUT /v1/groups/billing/positions', { consumer: 'c1', positions });
    expect(saved).toEqual({ status: 204, json: undefined });
    expect((await call('GET /v1/groups/billing')).json).toEqual({
      group: 'billing',
      kind: 'group',
      expiresAfterMs: null,
      consumers: [{ consumer: 'c1', instance: null, topics: ['orders'], sessionMs: 9_000 }],
      partitions: [
        { topic: 'orders', partition: 0, owner: 'c1', next: null, term: null, note: null, savedAtMs: null, lag: null },
        {
          topic: 'orders',
          partition: 1,
          owner: 'c1',
          next: 1,
          term: null,
          note: 'batch 7',
          lag: 1,
          savedAtMs: expect.any(Number),
        },
      ],
    });
    expect((await call('GET /v1/groups')).json).toEqual({
      groups: [{ group: 'billing', kind: 'group', consumers: 1, positions: 1, savedAtMs: expect.any(Number) }],
    });
    const scrape = await metrics();
    expect(scrape).toContain('logdrive_group_lag_records{group="billing",topic="orders"} 1\n');
    expect(scrape).toContain('logdrive_group_changes_total 1\n');

    const late = await call('PUT /v1/groups/billing/positions', {
      consumer: 'c1',
      positions: [{ topic: 'orders', partition: 0, next: 1, grant: first.grant - 1 }],
    });
    expect([late.status, late.json]).toMatchObject([
      409,
      { code: 'CONSUMER_FENCED', outcome: 'none', group: 'billing', topic: 'orders', partition: 0, owner: 'c1' },
    ]);
    expect((await call('DELETE /v1/groups/billing')).json).toMatchObject({ status: 409, code: 'GROUP_IN_USE' });
    expect((await call('DELETE /v1/groups/billing/consumers/c1')).status).toBe(204);
    expect((await call('DELETE /v1/groups/billing/consumers/c1')).status).toBe(204);
    expect((await call('DELETE /v1/groups/billing')).status).toBe(204);
    expect((await call('GET /v1/groups/billing')).json).toMatchObject({ status: 404, code: 'GROUP_NOT_FOUND' });
  });

  test('moves a position from outside only if it still is what was read', async () => {
    const save = (next: number, ifWas?: number | null) => {
      return call('PUT /v1/groups/report/positions', { positions: [{ topic: 'orders', partition: 0, next, ifWas }] });
    };
    expect((await save(5, null)).status).toBe(204);
    expect((await save(6, 4)).json).toMatchObject({ status: 409, code: 'POSITION_MOVED', offset: 5 });
    expect((await save(6, 5)).status).toBe(204);
  });

  test('forgets a consumer that hangs up while it waits', async () => {
    const member = 'POST /v1/groups/billing/consumers/c1';
    const fields = { topics: ['orders'], sessionMs: 3_000 };
    await call(member, fields);
    // Its partitions come after this answer.
    await eventually(async () => (await call(member, fields)).json.partitions.length > 0 || undefined, {
      what: 'its partitions',
    });
    const { seen } = (await call(member, fields)).json;
    const run = vi.spyOn(Object.getPrototypeOf(node.broker), 'run');
    onTestFinished(() => run.mockRestore());
    const client = new AbortController();
    const waiting = call(member, { ...fields, seen, waitMs: 30_000 }, client.signal).catch((error) => error.name);
    await eventually(() => run.mock.calls.some(([name]) => name === 'syncConsumer'), { what: 'the request to arrive' });
    client.abort();
    expect(await waiting).toBe('AbortError');
    const ended = 'logdrive_operations_total{operation="syncConsumer",protocol="http",result="refused"} 1\n';
    await eventually(async () => (await metrics()).includes(ended) || undefined, { what: 'the end of its wait' });
  });

  test('lets a node stop at once while consumers wait', async () => {
    const waits = Array.from({ length: 50 }, async (_, at) => {
      const request = `POST /v1/locks/lock-${at}`;
      await call(request, { owner: 'a' });
      return await call(request, { owner: 'b', waitMs: 10_000 });
    });
    // A request that is sent after the stop would find the port closed.
    await eventually(
      async () => {
        const { groups } = (await call('GET /v1/groups')).json;
        return groups.filter(({ consumers }: { consumers: number }) => consumers === 2).length === 50;
      },
      { what: 'a waiter for each lock' },
    );
    const beganMs = performance.now();
    await node.drain();
    await node.stop();
    for (const answer of await Promise.all(waits)) expect([200, 503]).toContain(answer.status);
    expect(performance.now() - beganMs).toBeLessThan(9_000);
  });
});

describe('a lock', () => {
  test('is acquired, kept, passed on and released', async () => {
    const acquire = (owner: string, more = {}) => call('POST /v1/locks/nightly', { owner, ...more });
    const first = await acquire('a');
    expect(first).toEqual({ status: 200, json: { token: expect.any(Number), ahead: 0, sessionMs: 30_000 } });
    const { token } = first.json;
    expect((await acquire('a', { token })).json).toEqual(first.json);
    expect((await acquire('b')).json).toEqual({ token: null, ahead: 1, sessionMs: 30_000 });
    const waiting = acquire('b', { waitMs: 10_000 });
    expect((await call('DELETE /v1/locks/nightly/a')).status).toBe(204);
    expect((await waiting).json.token).toBeGreaterThan(token);
    expect((await acquire('a', { token })).json).toMatchObject({ status: 409, code: 'CONSUMER_FENCED' });
  });
});

/** 4,098 bytes. */
const NOTE = 'é'.repeat(2_049);

test.each([
  ['POST /v1/groups/billing/consumers/c1', 400, 'INVALID', { topics: [] }],
  ['POST /v1/groups/billing/consumers/c1', 404, 'TOPIC_NOT_FOUND', { topics: ['unknown'] }],
  ['POST /v1/groups/billing/consumers/c1', 400, 'INVALID', { topics: ['orders'], sessionMs: 999 }],
  ['POST /v1/groups/billing/consumers/c1', 400, 'INVALID', { topics: ['orders'], revokeMs: 2 ** 40 }],
  ['POST /v1/groups/billing/consumers/c1', 400, 'INVALID', { topics: ['orders'], instance: 'a b' }],
  ['POST /v1/groups/.billing/consumers/c1', 400, 'INVALID', { topics: ['orders'] }],
  ['POST /v1/groups/billing/consumers/a%20b', 400, 'INVALID', { topics: ['orders'] }],
  [
    'PUT /v1/groups/billing/positions',
    404,
    'PARTITION_NOT_FOUND',
    { positions: [{ topic: 'orders', partition: 9, next: 0 }] },
  ],
  ['PUT /v1/groups/billing/positions', 400, 'INVALID', { positions: [{ topic: 'orders', partition: 0 }] }],
  [
    'PUT /v1/groups/billing/positions',
    413,
    'TOO_LARGE',
    { positions: [{ topic: 'orders', partition: 0, next: 0, note: NOTE }] },
  ],
  ['POST /v1/locks/a%2Fb', 400, 'INVALID', { owner: 'a' }],
  ['POST /v1/locks/nightly', 400, 'INVALID', {}],
  ['GET /v1/groups/unknown', 404, 'GROUP_NOT_FOUND', undefined],
  ['DELETE /v1/groups/unknown', 404, 'GROUP_NOT_FOUND', undefined],
])('%s is refused: %i %s', async (request, status, code, body) => {
  const answer = await call(request, body);
  expect([answer.status, answer.json]).toMatchObject([status, { code, outcome: 'none' }]);
  for (const query of ['', '?partial=true', '?partial=false']) {
    expect((await call(`GET /v1/groups${query}`)).json).toEqual({ groups: [] });
  }
  expect((await call('GET /v1/groups?partial=1')).status).toBe(400);
});
