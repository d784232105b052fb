/** What the log and the topic .audit say of changes, denials and failed logins. */
import { afterEach, expect, test } from 'vitest';
import type { Credential } from '../../../src/api/index.ts';
import { decodeRecords } from '../../../src/protocol/index.ts';
import { failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const REMOTE: Credential = { address: '127.0.0.1:5', protocol: 'http', token: undefined, isForwarded: false };

async function audited(cluster: SimCluster, on = 'n1'): Promise<Record<string, unknown>[]> {
  const where = {
    topic: { name: '.audit' },
    partition: 0,
    start: { kind: 'earliest' },
    level: 'linearizable',
  } as const;
  const { batches } = await cluster.wait(cluster.broker(on).read({ ...where, bytesMax: 1_000_000, waitMs: 0 }));
  return batches.flatMap((batch) =>
    decodeRecords(batch).map(({ value }) => JSON.parse(Buffer.from(value).toString()) as Record<string, unknown>),
  );
}

const lines = (cluster: SimCluster, on = 'n1') =>
  cluster
    .node(on)
    .lines.filter(({ message }) => message === 'audit')
    .map(({ fields }) => fields as Record<string, unknown>);

test('nothing is audited before the first user, and then every change is, once', async () => {
  const cluster = await started(THREE);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'before' }));
  expect(lines(cluster)).toEqual([]);
  await cluster.wait(broker.run('setUser', { user: 'shop', read: ['orders'] }));
  await cluster.wait(broker.run('createTopic', { name: 'orders' }));
  await cluster.wait(broker.run('listTopics', {}));
  expect(lines(cluster)).toMatchObject([
    { action: 'setUser', result: 'done', on: { user: 'shop', read: ['orders'] }, user: 'owner' },
    { action: 'createTopic', result: 'done', on: { name: 'orders' } },
  ]);
  let events: Record<string, unknown>[] = [];
  while (events.length < 2) {
    await cluster.time.advance(100);
    events = await audited(cluster, 'n3').catch(() => []);
  }
  expect(events).toMatchObject([
    { action: 'setUser', node: 'n1' },
    { action: 'createTopic', node: 'n1' },
  ]);
  expect(Date.parse(String(events[0]!.time))).toBeGreaterThan(0);
});

test('denials and failed logins are reported at once, and then counted', { tags: 'slow' }, async () => {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('setUser', { user: 'shop', read: ['orders'] }));
  const { token } = await cluster.wait(broker.run('createToken', { user: 'shop' }));
  const shop = await broker.login({ ...REMOTE, token });
  await cluster.wait(broker.run('createTopic', { name: 'orders' }));
  for (let at = 0; at < 5; at += 1) {
    const deleted = cluster.wait(shop.run('deleteTopic', { topic: 'orders' }));
    expect(await failure(deleted)).toMatchObject({ code: 'FORBIDDEN' });
    const login = Promise.resolve().then(() => broker.login({ ...REMOTE, address: `127.0.0.1:${at}`, token: 'guess' }));
    expect(await failure(login)).toMatchObject({ code: 'UNAUTHENTICATED' });
  }
  const denied = () => lines(cluster).filter(({ result }) => result === 'denied');
  expect(denied()).toMatchObject([
    { action: 'manage', user: 'shop' },
    { action: 'login', user: 'anonymous' },
  ]);
  await cluster.until(() => denied().length === 4, 'a minute has passed', 70_000);
  expect(denied().slice(2)).toMatchObject([
    { action: 'manage', count: 4 },
    { action: 'login', count: 4 },
  ]);
  // Nobody else appends to it, or deletes it.
  for (const topic of ['.audit', '.coordinator']) {
    const deleted = cluster.wait(broker.run('deleteTopic', { topic }));
    expect(await failure(deleted)).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  }
  // Only an administrator reads it, and no token is in it.
  const where = { topic: { name: '.audit' }, partition: 0, start: { kind: 'earliest' }, level: 'any' } as const;
  const read = cluster.wait(shop.read({ ...where, bytesMax: 1, waitMs: 0 }));
  expect(await failure(read)).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  const all = JSON.stringify([await audited(cluster), lines(cluster)]);
  expect(all).not.toContain(token.slice(20));
  expect(all).not.toContain('guess');
});

test('refusals are counted too, whatever the reason', async () => {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  for (const name of ['news', 'payments']) await cluster.wait(broker.run('createTopic', { name }));
  await cluster.wait(broker.run('setUser', { user: 'visitor', read: ['news'] }));
  const { token } = await cluster.wait(broker.run('createToken', { user: 'visitor' }));
  const visitor = await broker.login({ ...REMOTE, token });
  const before = cluster.node('n1').lines.length;
  for (let at = 0; at < 20; at += 1) {
    await cluster.wait(failure(visitor.run('deleteTopic', { topic: 'payments' })));
    await cluster.wait(failure(visitor.run('deleteTopic', { topic: `none${at}` })));
    await cluster.wait(failure(visitor.run('createTopic', { name: at } as never)));
  }
  const loud = cluster
    .node('n1')
    .lines.slice(before)
    .filter(({ level }) => level !== 'debug');
  const events = loud.filter(({ message }) => message === 'audit').map(({ fields }) => fields);
  expect(events.slice(0, 3)).toMatchObject([
    { action: 'deleteTopic', result: 'refused', on: { topic: 'payments' }, user: 'visitor' },
    { action: 'deleteTopic', result: 'refused', on: { topic: 'none0' } },
    { action: 'createTopic', result: 'refused' },
  ]);
  expect(lines(cluster).filter(({ action }) => action === 'deleteTopic')).toHaveLength(10);
  expect(loud.length).toBeLessThanOrEqual(2 * 2 * 10);
});

test('each target of a denial has its event, and a summary has the times of what it counts', async () => {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('setUser', { user: 'shop', read: ['orders'] }));
  const { id, token } = await cluster.wait(broker.run('createToken', { user: 'shop' }));
  const shop = await broker.login({ ...REMOTE, token });
  const groups = Array.from({ length: 13 }, (_, at) => `g${at}`);
  for (const group of [...groups, 'g1']) await cluster.wait(failure(shop.run('describeGroup', { group })));
  await cluster.time.advance(1_000);
  await cluster.wait(broker.run('deleteToken', { user: 'shop', token: id }));
  await cluster.time.advance(61_000);
  const events = await audited(cluster);
  const tokens = events.filter(({ action }) => String(action).endsWith('Token'));
  expect(tokens).toMatchObject([{ on: { token: id } }, { on: { token: id } }]);
  const denied = events.filter(({ result }) => result === 'denied');
  expect(denied.map(({ reason, count }) => [/g\d+/.exec(String(reason))?.[0], count])).toEqual([
    ...groups.slice(0, 10).map((group) => [group, undefined]),
    ['g1', 1],
    [undefined, 3],
  ]);
  for (const { time } of denied) expect(Date.parse(String(time))).toBeLessThan(Date.parse(String(tokens[1]!.time)));
  // The next window has room for targets again.
  const again = await cluster.wait(broker.run('createToken', { user: 'shop' }));
  const returned = await broker.login({ ...REMOTE, token: again.token });
  await cluster.wait(failure(returned.run('describeGroup', { group: 'g12' })));
  expect(lines(cluster).at(-1)).toMatchObject({ reason: expect.stringContaining('g12') });
});

test('no secret gets into the log or the audit, whichever field it is in', async () => {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('setUser', { user: 'root', admin: true }));
  const { token } = await cluster.wait(broker.run('createToken', { user: 'root' }));
  const jwksUrl = 'https://login.example/keys?api_key=correct-horse#battery';
  const issuer = { issuer: 'staff', iss: 'https://login.example', aud: 'logdrive' };
  await cluster.wait(broker.run('setIssuer', { ...issuer, jwksUrl }));
  await cluster.wait(failure(broker.run('setIssuer', { ...issuer, jwksUrl: 'https://me:battery@login.example/keys' })));
  // The whole token instead of its id.
  await cluster.wait(failure(broker.run('deleteToken', { user: 'root', token })));
  await cluster.wait(failure(broker.run('deleteTopic', { topic: token })));
  const visitor = `eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJ1NDIifQ.${'staple'.repeat(9)}`;
  await cluster.wait(broker.run('revokeSubject', { issuer: 'staff', subject: visitor }));
  await cluster.time.advance(1_000);
  const all = JSON.stringify([await audited(cluster), cluster.node('n1').lines]);
  expect(all).toContain('https://login.example/keys?...');
  expect(all).toContain(`${token.slice(0, 19)}_...`);
  for (const secret of ['correct-horse', 'battery', 'staple', token.slice(20)]) expect(all).not.toContain(secret);
});
