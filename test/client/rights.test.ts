/** The client library for users with few rights: what it requests by itself must not need more. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, connect, json, LogError, utf8 } from '../../src/client/index.ts';
import { configOf } from '../../src/config/config.ts';
import type { Rights } from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from '../server/support/closing.ts';
import { MemoryLogger } from '../server/support/world.ts';

let node: NodeServer;

beforeAll(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  await node.broker!.run('createTopic', { name: 'orders' });
  await node.broker!.run('createQueue', { topic: 'orders', queue: 'mails' });
});

afterAll(closeAll);

async function clientWith(rights: Rights): Promise<Client> {
  const user = Object.keys(rights).join('-');
  await node.broker!.run('setUser', { user, ...rights });
  const { token } = await node.broker!.run('createToken', { user });
  const client = await connect(node.clientUrl!, { auth: { token } });
  closeLater(() => client.close());
  return client;
}

async function codeOf(refused: Promise<unknown>): Promise<string> {
  const error = await refused.then(
    () => 'done',
    (reason: unknown) => reason,
  );
  if (!LogError.is(error)) throw new Error(`no refusal: ${error}`);
  return error.code;
}

test('a client appends, reads, consumes in a group and works with the rights for that alone', async () => {
  const producer = await clientWith({ append: ['orders'] });
  expect(await producer.admin.ensureTopic({ name: 'orders' })).toMatchObject({ created: false });
  expect(await codeOf(producer.admin.ensureTopic({ name: 'others' }))).toBe('FORBIDDEN');
  await producer.topic('orders', utf8).append({ value: 'a' });
  expect(await codeOf(producer.topic('orders', utf8).tail())).toBe('FORBIDDEN');

  const reader = await clientWith({ read: ['orders'] });
  for await (const { value } of reader.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' })) {
    expect(value).toBe('a');
  }
  expect(await codeOf(reader.topic('orders', utf8).append({ value: 'b' }))).toBe('FORBIDDEN');

  const member = await clientWith({ read: ['orders'], names: ['billing'] });
  for await (const record of member.topic('orders', utf8).subscribe({ group: 'billing' })) {
    expect(record.value).toBe('a');
    break;
  }

  const worker = await clientWith({ work: ['orders'] });
  for await (const job of worker.topic('orders', utf8).queue('mails').jobs()) {
    expect(job.value).toBe('a');
    await job.ack();
    break;
  }
  expect(await codeOf(worker.topic('orders', utf8).read())).toBe('FORBIDDEN');
});

test('a stream is deleted with the right to manage its topic, and closed with the right to append', async () => {
  await node.broker!.run('createTopic', { name: 'chats', streams: true });
  const writer = (await clientWith({ append: ['chats'] })).topic('chats', utf8).stream('ann');
  await writer.append('hello');
  await writer.close();
  expect(await codeOf(writer.delete())).toBe('FORBIDDEN');
  const manager = await clientWith({ manage: ['chats'] });
  await manager.topic('chats', utf8).stream('ann').delete();
});

test('a page follows its own conversation and writes to it, and to nothing else', async () => {
  const api = node.broker!;
  await api.run('createTopic', { name: 'talks', streams: true, partitions: 4 });
  const own = ['talks/u42~*'];
  const client = await clientWith({ read: own, append: own, manage: own });
  const talks = client.topic('talks', utf8);
  const [chat, foreign] = [talks.stream('u42~a/b%2F*'), talks.stream('u43~a')];
  await (await clientWith({ append: ['talks'] })).topic('talks', utf8).stream('u43~a').append('secret');
  const seen: string[] = [];
  const following = (async () => {
    for await (const { value } of chat.read()) seen.push(value);
  })();
  const writer = chat.writer();
  await writer.write('hello');
  await writer.close();
  await following;
  expect(seen).toEqual(['hello']);
  expect(await chat.info()).toMatchObject({ isClosed: true, records: 1 });
  const listed: string[] = [];
  for await (const { stream } of client.admin.listStreams('talks')) listed.push(stream);
  expect(listed).toEqual(['u42~a/b%2F*']);
  const starting = async ({ admin }: typeof client, prefix: string): Promise<readonly string[]> =>
    (await Array.fromAsync(admin.listStreams('talks', { prefix }))).map(({ stream }) => stream);
  expect(await starting(client, 'u4')).toEqual(listed);
  expect(await starting(client, 'u43')).toEqual([]);
  expect(await starting(await clientWith({ read: ['talks'] }), 'u43')).toEqual(['u43~a']);
  const followed = async (): Promise<void> => {
    for await (const { value } of foreign.read()) expect(value).toBeUndefined();
  };
  const whole = async (): Promise<void> => {
    for await (const { value } of talks.subscribe({ from: 'earliest' })) expect(value).toBeUndefined();
  };
  const calls = [
    followed,
    whole,
    () => foreign.append('x'),
    () => foreign.info(),
    () => talks.append({ value: 'x' }),
    () => talks.tail(0),
  ];
  for (const call of calls) expect(await codeOf(call())).toBe('FORBIDDEN');
  await chat.delete();
});

test('who follows a stream gets nothing more once the right has ended', async () => {
  const api = node.broker!;
  await api.run('createTopic', { name: 'rooms', streams: true });
  const client = await clientWith({ read: ['rooms/a*'], names: ['x'] });
  const room = client.topic('rooms', utf8).stream('ann');
  const owner = (await clientWith({ append: ['rooms'] })).topic('rooms', utf8).stream('ann');
  await owner.append('1');
  const seen: string[] = [];
  const followed = (async () => {
    for await (const { value } of room.read()) {
      seen.push(value);
      await api.run('setUser', { user: 'read-names', read: ['rooms/b*'] });
      await owner.append('2');
    }
  })();
  expect(await codeOf(followed)).toBe('FORBIDDEN');
  expect(seen).toEqual(['1']);
});

test('an administrator describes and reads the audit topic', async () => {
  const administrator = await clientWith({ admin: true });
  expect(await administrator.admin.describeTopic('.audit')).toMatchObject({ name: '.audit' });
  const audit = administrator.topic('.audit', json<{ action: string }>());
  for await (const { value } of audit.subscribe({ from: 'earliest' })) {
    expect(value.action).toBe('setUser');
    break;
  }
});

test('a caller that deletes its own token gets the result, and loses its rights then', async () => {
  await node.broker!.run('setUser', { user: 'leaver', admin: true });
  const { token, id } = await node.broker!.run('createToken', { user: 'leaver' });
  const credential = { address: '127.0.0.1:5', protocol: 'http', token, isForwarded: false } as const;
  const leaver = await node.broker!.login(credential);
  await leaver.run('deleteToken', { user: 'leaver', token: id });
  expect(await codeOf(leaver.run('listUsers', {}))).toBe('UNAUTHENTICATED');
});

test('schedules are listed for who may use them, or see the cluster', async () => {
  const listed = async (client: Client): Promise<string[]> => {
    const names: string[] = [];
    for await (const { name } of client.schedules()) names.push(name);
    return names.sort();
  };
  const nightly = { cron: '0 3 * * *' };
  const shop = await clientWith({ names: ['report'], append: ['orders'] });
  const bank = await clientWith({ names: ['audit'], append: ['orders'], work: ['orders'] });
  await shop.schedule('report', nightly, { topic: 'orders', value: 'x' });
  await bank.schedule('audit', nightly, { topic: 'orders', value: 'x' });
  expect([await listed(shop), await listed(bank)]).toEqual([['report'], ['audit']]);
  expect(await listed(await clientWith({ monitor: true }))).toEqual(['audit', 'report']);
  expect(await listed(await clientWith({ read: ['orders'] }))).toEqual([]);
});
