/** Sessions of users in browsers, on simulated nodes. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { BrokerApi } from '../../../src/api/index.ts';
import { SESSIONS_PER_USER_MAX, USER_SESSION_MS } from '../../../src/protocol/index.ts';
import { failure, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

let cluster: SimCluster;
let token: string;
let tokenId: string;

beforeEach(async () => {
  cluster = await started(THREE);
  const owner = cluster.broker('n1');
  await cluster.wait(owner.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(owner.run('setUser', { user: 'shop', read: ['orders'] }));
  const made = await cluster.wait(owner.run('createToken', { user: 'shop' }));
  token = made.token;
  tokenId = made.id;
});
afterEach(crashAll);

async function login(shown: string, on = 'n1'): Promise<BrokerApi> {
  const credential = { token: shown, address: '10.0.0.9:1', protocol: 'http', isForwarded: false } as const;
  return await cluster.wait(Promise.resolve(cluster.broker(on).login(credential)));
}

const refusal = async (work: Promise<unknown>): Promise<string> => (await cluster.wait(failure(work))).code;

test('a session has the rights of its user on every node, for 12 hours', async () => {
  const shop = await login(token);
  const session = await cluster.wait(shop.run('createSession', {}));
  expect(session.expiresAtMs).toBe(session.createdAtMs + USER_SESSION_MS);
  const browser = await login(session.token, 'n2');
  expect(await cluster.wait(browser.run('whoami', {}))).toMatchObject({ name: 'shop', read: ['orders'] });
  // It would never end otherwise.
  expect(await refusal(browser.run('createSession', {}))).toBe('FORBIDDEN');
  const users = await cluster.wait(cluster.broker('n1').run('listUsers', {}));
  expect(users.users.find(({ name }) => name === 'shop')?.tokens).toHaveLength(1);

  await cluster.wait(browser.run('endSession', {}));
  expect(await refusal(login(session.token))).toBe('UNAUTHENTICATED');
  expect((await login(token)).caller.name).toBe('shop');
});

test('the list of users says when a token was last used, whichever node received it', async () => {
  const lastUse = async (): Promise<number> => {
    const { users } = await cluster.wait(cluster.broker('n1').run('listUsers', { uses: true }));
    return users.find(({ name }) => name === 'shop')!.tokens[0]!.usedAtMs!;
  };
  await login(token, 'n3');
  const first = await lastUse();
  await cluster.time.advance(60_000);
  expect(await lastUse()).toBe(first);
  // Also by a session that was made with it.
  const { token: session } = await cluster.wait((await login(token)).run('createSession', {}));
  await cluster.time.advance(60_000);
  await login(session, 'n2');
  expect(await lastUse()).toBeGreaterThanOrEqual(first + 120_000);
});

test('a session ends with the token that it was made with, and not with a change of rights', async () => {
  const { token: session } = await cluster.wait((await login(token)).run('createSession', {}));
  const owner = cluster.broker('n1');
  await cluster.wait(owner.run('setUser', { user: 'shop', read: ['prices'] }));
  expect(await cluster.wait((await login(session)).run('whoami', {}))).toMatchObject({ read: ['prices'] });
  await cluster.wait(owner.run('deleteToken', { user: 'shop', token: tokenId }));
  expect(await refusal(login(session))).toBe('UNAUTHENTICATED');
});

test('a session for a link can be exchanged once', async () => {
  const link = await cluster.wait((await login(token)).run('createSession', { expiresInMs: 60_000 }));
  const [first, second] = [await login(link.token), await login(link.token, 'n2')];
  const session = await cluster.wait(first.run('createSession', {}));
  expect(await refusal(second.run('createSession', {}))).toBe('UNAUTHENTICATED');
  expect(await refusal(login(link.token))).toBe('UNAUTHENTICATED');
  expect((await login(session.token)).caller.name).toBe('shop');
});

test.each(['user', 'owner'])('a link of the %s cannot be exchanged for another link', async (kind) => {
  const caller = kind === 'user' ? await login(token) : cluster.broker('n1');
  const link = await login((await cluster.wait(caller.run('createSession', { expiresInMs: 60_000 }))).token);
  expect(await refusal(link.run('createSession', { expiresInMs: 60_000 }))).toBe('FORBIDDEN');
  const session = await login((await cluster.wait(link.run('createSession', { expiresInMs: 60_001 }))).token);
  expect(await refusal(session.run('createSession', {}))).toBe('FORBIDDEN');
});

test('a new session above the limit ends the oldest one', async () => {
  const shop = await login(token);
  const sessions: string[] = [];
  for (let at = 0; at <= SESSIONS_PER_USER_MAX; at++) {
    sessions.push((await cluster.wait(shop.run('createSession', {}))).token);
  }
  expect(await refusal(login(sessions[0]!))).toBe('UNAUTHENTICATED');
  for (const session of [sessions[1]!, sessions.at(-1)!]) expect((await login(session)).caller.name).toBe('shop');
});

test('the owner of a data directory has sessions on its node alone', async () => {
  const link = await cluster.wait(cluster.broker('n1').run('createSession', { expiresInMs: 60_000 }));
  expect(await refusal(login(link.token, 'n2'))).toBe('UNAUTHENTICATED');
  const first = await login(link.token);
  const { token: session } = await cluster.wait(first.run('createSession', {}));
  expect(await refusal(login(link.token))).toBe('UNAUTHENTICATED');
  const browser = await login(session);
  expect(await cluster.wait(browser.run('whoami', {}))).toMatchObject({ kind: 'owner', admin: true });
  await cluster.wait(browser.run('endSession', {}));
  expect(await refusal(login(session))).toBe('UNAUTHENTICATED');
});

test('a token that is no session cannot end as one', async () => {
  expect(await refusal((await login(token)).run('endSession', {}))).toBe('INVALID');
});

test.each(['createSession', 'endSession'] as const)(
  '%s answers before the spent link logs its caller out',
  async (name) => {
    const link = await cluster.wait((await login(token)).run('createSession', { expiresInMs: 60_000 }));
    const page = await login(link.token);
    const events: string[] = [];
    page.connected(({ code }) => events.push(code));
    // The response waits for this node to hear of the change.
    cluster.pause('n3', 150);
    await cluster.wait(page.run(name, {}).then(() => events.push('response')));
    await cluster.time.advance(200);
    expect(events).toEqual(['response', 'UNAUTHENTICATED']);
  },
);
