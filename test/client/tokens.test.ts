/** Tokens of a client: where it sends them, and how it replaces them before and after they expire. */
import { describe, expect, test } from 'vitest';
import { connectWith } from '../../src/client/client.ts';
import type { ConnectOptions } from '../../src/client/connection/options.ts';
import { browserPlatform } from '../../src/client/connection/platform-browser.ts';
import { serverUrls } from '../../src/client/connection/server-url.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import { failureOf, LogError } from '../../src/protocol/index.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { take } from './support/reading.ts';
import { fill, outcomeOf, type Scene, scene } from './support/setup.ts';
import { TokenCheck } from './support/token-check.ts';
import { World } from './support/world.ts';

const LIFE_MS = 900_000;

type TokenFunction = (check: TokenCheck, calls: number) => string | Promise<string>;

/** A client whose function issues t1, t2, ... unless `issue` says otherwise. */
async function renewable(
  issue: TokenFunction = (check, calls) => check.issue(`t${calls}`, LIFE_MS),
  options: ConnectOptions = {},
): Promise<Scene & { readonly check: TokenCheck; readonly calls: () => number }> {
  let check!: TokenCheck;
  let calls = 0;
  const opened = await scene({
    plaintext: true,
    auth: { token: () => issue(check, ++calls) },
    ...options,
    arrange: (cluster) => {
      check = new TokenCheck(cluster);
    },
  });
  return { ...opened, check, calls: () => calls };
}

describe('a token', () => {
  const secret = { token: 't', ca: undefined, plaintext: false };

  test.each([
    ['db1', 'wss://db1:4437/v1/ws'],
    ['db1:80', 'wss://db1:80/v1/ws'],
    ['db1:443', 'wss://db1/v1/ws'],
    ['localhost', 'ws://localhost:4437/v1/ws'],
    ['127.0.0.1:4447', 'ws://127.0.0.1:4447/v1/ws'],
    ['[::1]:4437', 'ws://[::1]:4437/v1/ws'],
    ['http://127.0.0.1:4437', 'ws://127.0.0.1:4437/v1/ws'],
    ['https://127.0.0.1:4437', 'wss://127.0.0.1:4437/v1/ws'],
  ])('makes %s mean %s', (server, url) => {
    expect(serverUrls(server, secret)).toEqual([url]);
    expect(serverUrls(server, { token: undefined, ca: 'PEM', plaintext: false })).toEqual([url]);
  });

  test('is not sent to another machine without TLS, unless the network is encrypted', async () => {
    const world = new World();
    const cluster = new FakeCluster(world, ['n1']);
    const connecting = connectWith(world.platform, 'ws://n1:4437', { auth: { token: 's3cret' } });
    const error = await connecting.catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: 'INVALID', outcome: 'none', message: expect.stringContaining('use https://') });
    expect(String(error)).not.toContain('s3cret');
    expect(cluster.connections).toBe(0);
    expect(serverUrls('n1', { ...secret, plaintext: true })).toEqual(['ws://n1:4437/v1/ws']);
  });

  test('is not sent to nodes that a secure connection announces without TLS', async () => {
    const world = new World();
    const cluster = new FakeCluster(world, ['n1', 'n2']);
    cluster.createTopic('orders', 2);
    const opened: string[] = [];
    const { openSocket } = world;
    world.openSocket = (url) => {
      opened.push(url);
      return openSocket(url.replace('wss:', 'ws:'));
    };
    const client = await world.run(connectWith(world.platform, 'https://n1:4437', { auth: { token: 't' } }));
    // The leader is n2, to which n1 forwards.
    await world.run(client.topic('orders', utf8).append({ value: 'a', partition: 1 }));
    expect(opened).toEqual(['wss://n1:4437/v1/ws']);
  });

  test('that is fixed and refused fails immediately, and permanently', async () => {
    const world = new World();
    const check = new TokenCheck(new FakeCluster(world, ['n1']));
    const startMs = world.nowMs;
    const connecting = connectWith(world.platform, 'n1', { plaintext: true, auth: { token: 'wrong' } });
    expect(await world.run(outcomeOf(connecting))).toBe('UNAUTHENTICATED none');
    expect(world.nowMs).toBe(startMs);
    expect(check.seen).toEqual(['wrong']);
  });

  test('that is fixed and expires ends subscriptions with UNAUTHENTICATED', async () => {
    let check!: TokenCheck;
    const opened = await scene({
      plaintext: true,
      auth: { token: 't\r\n' },
      arrange: (cluster) => {
        check = new TokenCheck(cluster);
        check.issue('t', LIFE_MS);
      },
    });
    const { world, client } = opened;
    const records = client.topic('orders', utf8).subscribe()[Symbol.asyncIterator]();
    const next = outcomeOf(records.next());
    await world.advance(LIFE_MS);
    check.enforce();
    expect(await world.run(next)).toBe('UNAUTHENTICATED none');
  });
});

test('ca is refused where the runtime chooses the authorities, as in browsers', async () => {
  const connecting = connectWith(browserPlatform, 'https://127.0.0.1:1', { ca: 'PEM' });
  await expect(connecting).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining('Node.js only') });
});

describe('a function that returns tokens', () => {
  test('is called once for all connections', async () => {
    const { world, client, calls, check } = await renewable(undefined, {});
    for (const partition of [0]) await world.run(client.topic('orders', utf8).append({ value: 'a', partition }));
    await world.run(client.admin.cluster());
    expect(calls()).toBe(1);
    expect(new Set(check.seen)).toEqual(new Set(['t1']));
  });

  test('is called again after four fifths of the time, and nothing is interrupted', async () => {
    const opened = await renewable();
    const { world, cluster, client, partition, check, calls } = opened;
    const reading = take(client.topic('orders', utf8).subscribe(), 6);
    await world.advance(LIFE_MS * 0.79);
    expect(calls()).toBe(1);
    const { connections } = cluster;
    fill(partition, [['v0', 'v1', 'v2']]);
    cluster.pumpAll();
    await world.advance(LIFE_MS * 3);
    check.enforce();
    fill(partition, [['v3', 'v4', 'v5']]);
    cluster.pumpAll();
    expect(await world.run(reading)).toEqual(['v0', 'v1', 'v2', 'v3', 'v4', 'v5']);
    expect(cluster.connections).toBe(connections);
    expect(check.seen.slice(-3)).toEqual(['t3', 't4', 't5'].slice(-3));
  });

  test('may fail for a while: it is called again before the token expires', async () => {
    const { world, cluster, check, calls } = await renewable((check, calls) => {
      if (calls === 2 || calls === 3) throw new Error('502');
      return check.issue(`t${calls}`, LIFE_MS);
    });
    const { connections } = cluster;
    await world.advance(LIFE_MS - 1);
    check.enforce();
    await world.settle();
    expect(calls()).toBe(4);
    expect(cluster.connections).toBe(connections);
  });

  test('brings the client back after its token was revoked, and the subscription misses nothing', async () => {
    const { world, cluster, client, partition, check, calls } = await renewable();
    const reading = take(client.topic('orders', utf8).subscribe(), 4);
    fill(partition, [['v0', 'v1']]);
    cluster.pumpAll();
    await world.settle();
    check.valid.delete('t1');
    check.seen.length = 0;
    check.enforce();
    fill(partition, [['v2', 'v3']]);
    expect(await world.run(reading)).toEqual(['v0', 'v1', 'v2', 'v3']);
    expect(calls()).toBe(2);
    expect(check.seen).not.toContain('t1');
  });

  test('also helps requests that the node refuses just before it closes the connection', async () => {
    const { world, cluster, client, partition, check } = await renewable();
    const topic = client.topic('orders', utf8);
    await world.run(topic.append({ value: 'a' }));
    check.valid.delete('t1');
    const { incoming } = cluster;
    cluster.incoming = (session, frame) => {
      const { message } = frame;
      const isOld = message.kind !== 'hello' && !check.isAllowed(session);
      if (isOld && message.kind === 'append') session.nack(message.requestId, 'UNAUTHENTICATED');
      if (isOld && message.kind === 'request') {
        const failure = failureOf(new LogError('UNAUTHENTICATED'));
        session.send(0, { kind: 'response', requestId: message.requestId, body: { kind: 'failure', failure } });
      }
      if (isOld) world.platform.timers.after(50, () => check.enforce());
      return isOld || incoming!(session, frame);
    };
    await Promise.all([world.run(topic.append({ value: 'b' })), world.run(topic.tail())]);
    expect(partition.values()).toEqual(['a', 'b']);
  });

  test('is called before the next connection if the token expired while the computer slept', async () => {
    const { world, cluster, client, check } = await renewable();
    for (const node of cluster.nodes) node.kill();
    await world.advance(LIFE_MS + 1);
    for (const node of cluster.nodes) node.state = 'up';
    await world.run(client.topic('orders', utf8).append({ value: 'a' }));
    expect(check.seen.filter((token) => token === 't1')).toEqual(['t1']);
  });

  test.each([
    [3_000, 'ok'],
    [105_000, 'ok'],
    [180_000, 'UNAUTHENTICATED none'],
  ])('returns its expired token for %i ms, and a subscription continues with: %s', async (lateMs, outcome) => {
    let isLate = true;
    const { world, cluster, client, partition, check } = await renewable((check, calls) =>
      isLate && calls > 1 ? 't1' : check.issue(`t${calls}`, LIFE_MS),
    );
    const reading = outcomeOf(take(client.topic('orders', utf8).subscribe(), 1));
    await world.advance(LIFE_MS);
    check.enforce();
    const call = outcomeOf(client.admin.cluster());
    await world.advance(lateMs);
    isLate = false;
    fill(partition, [['v0']]);
    cluster.pumpAll();
    expect(await world.run(reading)).toBe(outcome);
    expect(await world.run(call)).toBe(lateMs < 10_000 ? 'ok' : 'UNAUTHENTICATED none');
  });

  test('whose new token is refused fails with UNAUTHENTICATED, without retries', async () => {
    const world = new World();
    const check = new TokenCheck(new FakeCluster(world, ['n1']));
    const token = (): string => 'of-a-stranger';
    const connecting = connectWith(world.platform, 'n1', { plaintext: true, auth: { token } });
    expect(await world.run(outcomeOf(connecting))).toBe('UNAUTHENTICATED none');
    expect(check.seen).toEqual(['of-a-stranger']);
  });

  test.each([
    { name: 'fails', token: () => Promise.reject(new Error('fetch failed')), says: 'auth.token failed: fetch failed' },
    { name: 'returns an error page', token: () => '<h1>Bad gateway</h1>', says: 'returned text that is no token' },
    { name: 'returns nothing', token: () => undefined as never, says: 'returned undefined' },
    {
      name: 'never answers',
      token: () => new Promise<string>(() => {}),
      says: 'has not returned a token yet',
    },
  ])('that $name is named in the error of connect()', async ({ token, says }) => {
    const world = new World();
    const cluster = new FakeCluster(world, ['n1']);
    const options = { plaintext: true, connectTimeoutMs: 1_000, auth: { token } };
    const connecting = connectWith(world.platform, 'n1', options).catch((error: unknown) => error);
    expect(await world.run(connecting)).toMatchObject({
      code: 'CONNECTION',
      outcome: 'none',
      message: expect.stringContaining(says),
    });
    expect(cluster.connections).toBe(0);
    await world.advance(2_000);
    expect(world.timerCount).toBe(0);
  });
});
