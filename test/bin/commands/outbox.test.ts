/** `logdrive outbox`, the same over HTTP, and who may do it. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { OutboxLeader } from '../../../src/features/later/outbox/leader.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { call, node, OPEN, openNode, startNode } from '../../server/support/real-node.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

let client: Client;

beforeAll(async () => {
  await startNode();
  client = await connect(node.httpUrl!);
  for (const name of ['orders', 'mails']) await client.admin.createTopic({ name });
});

afterAll(async () => {
  await client.close();
  await closeAll();
});

const run = async (...words: readonly string[]): Promise<string> =>
  (await logdriveOk(['outbox', ...words, '-s', node.httpUrl!])).stdout.toString();

const lastOf = async (topic: string): Promise<string | undefined> =>
  (await client.topic(topic, utf8).read({ from: { last: 1 } })).records[0]?.value;

test('transactions are listed and decided', async () => {
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  const record = { topic: 'orders', value: 'a' };
  const [first, second] = [await outbox.prepare(record, { ref: 'a\nb' }), await outbox.prepare([record, record])];
  const rows = (await run('ls', '--outbox', 'shop')).split('\n').map((line) => line.trim().split(/ {2,}/));
  expect(rows.slice(0, 3).map(([outbox, id, ref, , ...rest]) => [outbox, id, ref, ...rest])).toEqual([
    ['OUTBOX', 'ID', 'REF', 'RECORDS', 'CHECKS'],
    ['shop', first.id, 'a\\u000ab', '1', '0'],
    ['shop', second.id, second.id, '2', '0'],
  ]);
  expect(await run('commit', 'shop', first.id)).toBe(`${first.id} is committed\n`);
  const { stdout, stderr } = await logdriveOk(['outbox', 'rollback', 'shop', second.id, '-s', node.httpUrl!]);
  expect(stdout.toString()).toBe(`${second.id} is rolled back\n`);
  expect(stderr).toContain('if the database transaction still commits');
  expect(JSON.parse(await run('ls', '--output', 'json'))).toEqual([]);
  await eventually(async () => (await lastOf('orders')) === 'a', { what: 'the record' });
  const [decided, unknown] = await Promise.all(
    [first.id, 'none'].map((id) => logdrive(['outbox', 'rollback', 'shop', id, '-s', node.httpUrl!])),
  );
  expect([decided!.code, decided!.stderr]).toEqual([8, expect.stringContaining('was committed')]);
  expect([unknown!.code, unknown!.stderr]).toEqual([7, expect.stringContaining('no transaction "none"')]);
});

test('while a partition has no leader, the others are listed before the error', { tags: 'slow' }, async () => {
  const prepared = await client.outbox('shop', { check: () => 'rollback' }).prepare({ topic: 'orders', value: 'a' });
  const { list } = OutboxLeader.prototype;
  const spy = vi.spyOn(OutboxLeader.prototype, 'list').mockImplementation(function (this: OutboxLeader, outbox) {
    return this.open > 0 ? list.call(this, outbox) : Promise.reject(new LogError('NO_LEADER'));
  });
  onTestFinished(() => spy.mockRestore());
  const { code, stdout, stderr } = await logdrive(['outbox', 'ls', '-s', node.httpUrl!]);
  await prepared.rollback();
  expect(stdout.toString()).toContain(prepared.id);
  expect(stderr).toContain('The list is not complete');
  expect(code).not.toBe(0);
});

test('HTTP prepares, checks and decides, and repeats are safe', async () => {
  const path = '/v1/outboxes/web';
  const records = [
    { topic: 'orders', key: 'k', value: 'x' },
    { topic: 'mails', valueBase64: 'eQ==' },
  ];
  const body = { id: '7', ref: 'order-7', checkAfterMs: 1, records };
  const answer = await call(`POST ${path}/records`, body);
  expect(answer).toEqual({
    status: 201,
    json: {
      outbox: 'web',
      id: '7',
      ref: 'order-7',
      records: 2,
      checks: 0,
      preparedMs: expect.any(Number),
      checkMs: expect.any(Number),
    },
  });
  expect((await call(`POST ${path}/records`, body)).json.preparedMs).toBe(answer.json.preparedMs);
  const checks = async (): Promise<unknown> => (await call(`POST ${path}/checks`)).json;
  await eventually(async () => JSON.stringify(await checks()).includes('"order-7"'), { what: 'a check' });
  for (const _ of [1, 2]) {
    expect(await call(`PUT ${path}/records/7`, { verdict: 'commit' })).toEqual({
      status: 200,
      json: { verdict: 'commit' },
    });
  }
  expect((await call(`PUT ${path}/records/7`, { verdict: 'rollback' })).status).toBe(409);
  expect((await call(`PUT ${path}/records/7`, { verdict: 'perhaps' })).status).toBe(400);
  expect((await call(`POST ${path}/records`, body)).status).toBe(409);
  await eventually(async () => (await lastOf('mails')) === 'y', { what: 'the mail' });
  const wrongs = [
    ...[{ records: [] }, { records: [{ value: 'x' }] }],
    ...[{ id: 'a/b' }, { ref: '' }, { checkAfterMs: 0 }].map((wrong) => ({ records, ...wrong })),
  ];
  for (const wrong of wrongs) {
    expect((await call(`POST ${path}/records`, wrong)).status).toBe(400);
  }
  expect((await call(`POST ${path}/records`, { records: [{ topic: 'none', value: 'x' }] })).status).toBe(404);
});

test('a user needs names on the outbox, and append on the topics', async () => {
  const guarded = await openNode(OPEN);
  const owner = await connect(guarded.httpUrl!);
  for (const name of ['orders', 'others']) await owner.admin.createTopic({ name });
  await guarded.broker!.run('setUser', { user: 'shop', append: ['orders'], names: ['shop*'] });
  const { token } = await guarded.broker!.run('createToken', { user: 'shop' });
  const shop = await connect(guarded.httpUrl!, { auth: { token } });
  const check = () => 'rollback' as const;
  await owner.outbox('theirs', { check }).prepare({ topic: 'others', value: 'a' });
  const outbox = shop.outbox('shop-1', { check });
  const prepared = await outbox.prepare({ topic: 'orders', value: 'a' });
  expect((await shop.admin.listPrepared()).map(({ outbox }) => outbox)).toEqual(['shop-1']);
  await prepared.commit();
  const marker = { topic: 'orders', key: 'a', value: '', headers: { 'logdrive.stream': 'delete' } };
  await expect(outbox.prepare(marker)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await expect(outbox.prepare({ topic: 'others', value: 'a' })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await expect(shop.outbox('other', { check }).prepare({ topic: 'orders', value: 'a' })).rejects.toMatchObject({
    code: 'FORBIDDEN',
  });
  await Promise.all([owner.close(), shop.close()]);
});
