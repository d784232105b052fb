// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import type { BrokerApi, Credential } from '../../../src/api/index.ts';
import type { Rights } from '../../../src/protocol/index.ts';
import { failure, started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

/** As a client on this machine shows it. */
const REMOTE: Credential = { address: '127.0.0.1:5', protocol: 'websocket', token: undefined, isForwarded: false };

async function login(cluster: SimCluster, token?: string, more: Partial<Credential> = {}): Promise<BrokerApi> {
  return await cluster.broker('n1').login({ ...REMOTE, token, ...more });
}

async function refusal(cluster: SimCluster, token?: string, more: Partial<Credential> = {}): Promise<string> {
  const { code, message } = await cluster.wait(failure(login(cluster, token, more)));
  return `${code}: ${message}`;
}

async function addUser(cluster: SimCluster, user: string, rights: Rights, expiresInMs?: number): Promise<string> {
  const api = cluster.broker('n1');
  await cluster.wait(api.run('setUser', { user, ...rights }));
  return (await cluster.wait(api.run('createToken', { user, expiresInMs }))).token;
}

describe('a token', () => {
  test('makes its caller the user that it belongs to', async () => {
    const cluster = await started(['n1']);
    const token = await addUser(cluster, 'shop', { append: ['orders*'], read: ['prices'] }, 60_000);
    const caller = await login(cluster, token);
    expect(caller.caller).toMatchObject({ name: 'shop', address: '127.0.0.1:5', protocol: 'websocket' });
    const expected = { name: 'shop', kind: 'user', append: ['orders*'], read: ['prices'] };
    const info = await cluster.wait(caller.run('whoami', {}));
    expect(info).toMatchObject(expected);
    expect(info.expiresAtMs).toBeGreaterThan(cluster.time.nowMs);
  });

  test('that belongs to no user is refused without being echoed', async () => {
    const [cluster, other] = [await started(['n1']), await started(['n1'], { nodeId: 'n1' })];
    const token = await addUser(cluster, 'shop', {});
    const foreign = await addUser(other, 'shop', {});
    const wrong = `${token.slice(0, -1)}${token.endsWith('A') ? 'B' : 'A'}`;
    const bad = [
      '',
      'secret',
      wrong,
      `${token} `,
      token.toUpperCase(),
      foreign.replace(/^ld_./, 'ld_f'),
      '\u0000',
      'é',
    ];
    for (const text of bad) {
      const message = await refusal(cluster, text);
      expect(message).toBe('UNAUTHENTICATED: The token is not valid: it was revoked, or belongs to another cluster.');
    }
    expect(await refusal(cluster, 'x'.repeat(4_097))).toBe('UNAUTHENTICATED: The token is larger than 4096 bytes.');
    await login(cluster, token);
  });

  test('ends with its expiry, by the clock that a majority of the nodes has', async () => {
    const cluster = await started(['n1', 'n2', 'n3']);
    const token = await addUser(cluster, 'shop', {}, 60_000);
    const caller = await login(cluster, token);
    // A day ahead, until the others have reported their time.
    cluster.node('n1').life.skewMs = 86_400_000;
    await cluster.time.advance(3_000);
    await cluster.wait(caller.run('whoami', {}));
    await cluster.time.advance(60_000);
    expect((await failure(caller.run('whoami', {}))).message).toMatch(
      /^The token expired at 2023-.*; the clock of this node shows 2023-/,
    );
    expect(await refusal(cluster, token)).toMatch(/^UNAUTHENTICATED: The token expired/);
  });

  test('means nothing while the cluster has neither users nor issuers', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    const caller = await login(cluster, 'of a proxy, or of a program that set it early');
    expect(await cluster.wait(caller.run('whoami', {}))).toMatchObject({ kind: 'anonymous', admin: true });
    await addUser(cluster, 'shop', {});
    expect(await refusal(cluster, 'of a proxy')).toMatch(/^UNAUTHENTICATED/);
  });

  test('that was deleted ends what its caller does, as do the end of its user and fewer rights', async () => {
    const cluster = await started(['n1']);
    const api = cluster.broker('n1');
    const tokens = [
      await addUser(cluster, 'shop', { monitor: true }),
      await addUser(cluster, 'shop', { monitor: true }),
    ];
    const [first, second] = await Promise.all(tokens.map((token) => login(cluster, token)));
    await cluster.wait(api.run('deleteToken', { user: 'shop', token: tokens[0]!.split('_')[1]! }));
    expect((await failure(first!.run('whoami', {}))).code).toBe('UNAUTHENTICATED');
    expect(second!.readiness().length).toBeGreaterThan(0);
    await cluster.wait(api.run('setUser', { user: 'shop' }));
    expect(() => second!.readiness()).toThrow('User "shop" needs the permission `monitor`.');
    await cluster.wait(api.run('deleteUser', { user: 'shop' }));
    expect(() => second!.readiness()).toThrow('The token is not valid');
  });
});

test('wrong tokens are refused after a second from the tenth of an address on; a valid one is accepted at once', async () => {
  const cluster = await started(['n1']);
  const token = await addUser(cluster, 'shop', {});
  const fail = async (shown?: string): Promise<number> => {
    const beganMs = cluster.time.nowMs;
    const error = await failure(cluster.wait(login(cluster, shown)));
    expect(error.code).toBe('UNAUTHENTICATED');
    return cluster.time.nowMs - beganMs;
  };
  for (let count = 0; count < 9; count++) expect(await fail('guess')).toBeLessThan(100);
  expect(await fail('guess')).toBeGreaterThanOrEqual(1_000);
  // A load balancer asks for the health of the node, without a token.
  expect(await fail()).toBeLessThan(100);
  expect((await login(cluster, token)).caller.name).toBe('shop');
});

describe('without a token', () => {
  test.each([
    ['yes', 'all', 'all'],
    ['local', 'some', 'none'],
    ['no', 'none', 'none'],
    [undefined, 'none', 'none'],
  ] as const)('anonymous: %s serves clients on this machine %s of the time, through a proxy %s', async (...row) => {
    const [anonymous, direct, proxied] = row;
    const cluster = await started(['n1'], { anonymous });
    const isServed = async (isForwarded: boolean): Promise<boolean> => {
      const outcome = await login(cluster, undefined, { isForwarded }).catch((error: Error) => error.message);
      if (typeof outcome !== 'string') return true;
      expect(outcome).toMatch(/^This node needs a token, and the caller shows none\. .*user add .* --data-dir/);
      return false;
    };
    const before = [await isServed(false), await isServed(true)];
    expect(before).toEqual([direct !== 'none', proxied !== 'none']);
    const earlier = before[0] ? await login(cluster) : undefined;
    await addUser(cluster, 'shop', {});
    expect([await isServed(false), await isServed(true)]).toEqual([direct === 'all', proxied === 'all']);
    // A connection from before is no way around it.
    if (direct === 'some') expect((await failure(earlier!.run('whoami', {}))).code).toBe('UNAUTHENTICATED');
  });

  test('a node does not open again when the last user is deleted', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    await addUser(cluster, 'shop', {});
    await cluster.until(() => cluster.broker('n1').cluster().nodes[0]!.partitionsLed > 1, 'the audit log is there');
    await cluster.wait(cluster.broker('n1').run('deleteUser', { user: 'shop' }));
    expect(await refusal(cluster)).toMatch(/^UNAUTHENTICATED/);
  });

  test('the first user ends open connections, and that of its creator once the setup has paused', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    const creator = await login(cluster);
    const ended = new Set<string>();
    creator.connected(({ code }) => ended.add(`creator ${code}`));
    (await login(cluster)).connected(({ code }) => ended.add(`other ${code}`));
    await cluster.wait(creator.run('setUser', { user: 'root', admin: true }));
    await cluster.time.advance(8_000);
    expect([...ended]).toEqual(['other UNAUTHENTICATED']);
    const { token } = await cluster.wait(creator.run('createToken', { user: 'root' }));
    await cluster.time.advance(8_000);
    await cluster.wait(creator.run('listUsers', {}));
    await cluster.time.advance(3_000);
    expect([...ended]).toEqual(['other UNAUTHENTICATED', 'creator UNAUTHENTICATED']);
    expect((await failure(creator.run('createToken', { user: 'root' }))).code).toBe('UNAUTHENTICATED');
    expect((await login(cluster, token)).caller.name).toBe('root');
  });

  test('a setup ends after a minute, however often it continues', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    const creator = await login(cluster);
    for (let step = 0; step < 7; step += 1) {
      await cluster.wait(creator.run('setUser', { user: `user-${step}`, admin: true }));
      await cluster.time.advance(9_000);
    }
    expect((await failure(creator.run('listUsers', {}))).code).toBe('UNAUTHENTICATED');
  });

  test('a failed step of a setup keeps no permissions', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    const visitor = await login(cluster);
    await cluster.wait(failure(visitor.run('createToken', { user: 'nobody' })));
    await addUser(cluster, 'shop', {});
    expect((await failure(visitor.run('listUsers', {}))).code).toBe('UNAUTHENTICATED');
  });

  test('an HTTP connection, which a proxy may share, loses its permissions with the user that it creates', async () => {
    const cluster = await started(['n1'], { anonymous: 'local' });
    const creator = await login(cluster, undefined, { protocol: 'http' });
    await cluster.wait(creator.run('setUser', { user: 'root', admin: true }));
    expect((await failure(creator.run('listUsers', {}))).code).toBe('UNAUTHENTICATED');
  });

  test('a node without a majority serves local clients if it has caught up since its start, and shows its state always', async () => {
    const cluster = await started(['n1', 'n2', 'n3'], { anonymous: 'local' });
    await cluster.time.advance(1_000);
    for (const id of ['n2', 'n3']) await cluster.crash(id);
    await cluster.time.advance(5_000);
    expect((await login(cluster)).rights).toMatchObject({ admin: true });
    await cluster.crash('n1');
    await cluster.start('n1');
    await cluster.time.advance(5_000);
    const early = await login(cluster);
    expect(early.readiness().length).toBeGreaterThan(0);
    await cluster.wait(early.run('cluster', {}));
    const tail = async () => await early.tail({ name: 'orders' }, 0);
    for (const request of [() => early.run('listTopics', {}), () => early.run('whoami', {}), tail]) {
      expect(await cluster.wait(failure(request()))).toMatchObject({ code: 'NO_LEADER', retriable: true });
    }
    for (const more of [{ isForwarded: true }, { protocol: 'kafka' }] as const) {
      expect(await refusal(cluster, undefined, more)).toMatch(/^NO_LEADER/);
    }
    await cluster.start('n2');
    await cluster.time.advance(5_000);
    expect(early.rights).toMatchObject({ admin: true });
  });

  test('the process that owns the data is an administrator', async () => {
    const cluster = await started(['n1']);
    const caller = await login(cluster, undefined, { protocol: 'in-process' });
    expect(await cluster.wait(caller.run('whoami', {}))).toMatchObject({ kind: 'owner', admin: true });
  });
});

test('a node that has just started refuses nobody permanently before it knows the latest users', async () => {
  const cluster = await started(['n1', 'n2', 'n3'], { anonymous: 'local' });
  await addUser(cluster, 'early', {});
  await cluster.wait(cluster.broker('n1').run('deleteUser', { user: 'early' }));
  await cluster.time.advance(1_000);
  await cluster.stop('n3');
  const token = await addUser(cluster, 'shop', {});
  await cluster.stop('n1');
  await cluster.stop('n2');
  await cluster.start('n3');
  await cluster.time.advance(1_000);
  const behindProxy = { ...REMOTE, isForwarded: true };
  for (const credential of [{ ...REMOTE, token }, behindProxy]) {
    const error = await failure((async () => await cluster.broker('n3').login(credential))());
    expect(error).toMatchObject({ code: 'NO_LEADER', details: { retryAfterMs: 200 } });
  }
  const createTopic = async () => await (await cluster.broker('n3').login(REMOTE)).run('createTopic', { name: 't' });
  expect((await cluster.wait(failure(createTopic()))).code).toBe('NO_LEADER');
  await cluster.start('n1');
  await cluster.ready();
  expect((await cluster.broker('n3').login({ ...REMOTE, token })).caller.name).toBe('shop');
  const error = await failure((async () => await cluster.broker('n3').login(behindProxy))());
  expect(error.code).toBe('UNAUTHENTICATED');
});
