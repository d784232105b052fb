/** Links between nodes: messages, questions, and what happens when one ends. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { encodeCall } from '../../src/cluster/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { PING_MS } from '../../src/server/peers/link.ts';
import { FALLBACK_DIAL_MS } from '../../src/server/peers/links.ts';
import { closeAll } from './support/closing.ts';
import { node, pair, Relay } from './support/peer-nodes.ts';
import { handWorld, until } from './support/world.ts';

afterEach(closeAll);

describe('two nodes', () => {
  test('connect, exchange identities, and pass messages both ways in order', async () => {
    const [first, second] = await pair();
    expect([first.handler.events, second.handler.events]).toEqual([['up n2'], ['up n1']]);
    expect(second.links.list).toMatchObject([
      {
        id: 'n1',
        peerAddress: '127.0.0.1:1',
        isUp: true,
        diskUuid: first.handler.disk,
        clusterId: 'c1',
        clientUrl: 'ws://n1/v1/ws',
        version: '1.2.3',
      },
    ]);
    for (let i = 0; i < 100; i++) {
      expect(first.links.send('n2', 'control', i, [Buffer.from(`a${i}`), Buffer.from('!')])).toBe(true);
      expect(second.links.send('n1', 'bulk', i, [Buffer.from(`b${i}`)])).toBe(true);
    }
    await until('all arrived', () => first.handler.messages.length === 100 && second.handler.messages.length === 100);
    const texts = second.handler.messages.map(({ groupId, bytes }) => `${groupId}:${Buffer.from(bytes)}`);
    expect(texts).toEqual(Array.from({ length: 100 }, (_, i) => `${i}:a${i}!`));
  });

  test('count the bytes of each lane on both sides of a link', async () => {
    const [first, second] = await pair();
    const spies = [first, second].map(({ world }) => vi.spyOn(world.metrics, 'add'));
    first.links.send('n2', 'bulk', 1, [Buffer.alloc(100_000)]);
    second.links.send('n1', 'bulk', 1, [Buffer.alloc(100_000)]);
    await until('both arrived', () => [first, second].every(({ handler }) => handler.messages.length === 1));
    for (const name of ['logdrive_peer_bytes_sent_total', 'logdrive_peer_bytes_received_total']) {
      for (const { mock } of spies) {
        const calls = mock.calls.filter(([counted, , labels]) => counted === name && labels?.lane === 'bulk');
        expect(calls.reduce((sum, [, bytes]) => sum + bytes!, 0)).toBeGreaterThan(100_000);
      }
    }
  });

  test('connect even if the dialing node has an outdated address', async () => {
    const first = await node('n1', { n2: '127.0.0.1:1' });
    const second = await node('n2', { n1: `127.0.0.1:${first.links.port}` });
    for (const { links, handler } of [first, second]) links.attach(handler);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'), 3 * FALLBACK_DIAL_MS);
    expect(first.links.send('n2', 'control', 1, [Buffer.from('here')])).toBe(true);
    await until('it arrived', () => second.handler.messages.length === 1);
  });

  test('report where they listen, which the other one may not know', async () => {
    const first = await node('n1', { n2: '127.0.0.1:1' });
    const second = await node('n2', { n1: `127.0.0.1:${first.links.port}` });
    second.handler.peerAddress = `127.0.0.1:${second.links.port}`;
    for (const { links, handler } of [first, second]) links.attach(handler);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'), 3 * FALLBACK_DIAL_MS);
    const addresses = [first, second].map(({ links }) => links.list[0]!.peerAddress);
    expect(addresses).toEqual([second.handler.peerAddress, `127.0.0.1:${first.links.port}`]);
  });

  test('have no metrics of each other once one was removed', async () => {
    const [first] = await pair();
    expect(first.world.metrics.values.get('logdrive_raft_peer_up{"peer":"n2"}')).toBe(1);
    first.links.forget('n2');
    await until('the link is down', () => first.handler.events.includes('down n2'));
    expect([...first.world.metrics.values.keys()].filter((name) => name.includes('n2'))).toEqual([]);
  });

  test('that dial each other at the same moment get one link, and keep it', async () => {
    const world = handWorld();
    const former = await node('n1', {});
    const { port } = former.links;
    await former.links.close();
    const second = await node('n2', { n1: `127.0.0.1:${port}` }, 0, world);
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` }, port);
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    world.time.advance(1.5 * FALLBACK_DIAL_MS);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect([first.handler.events, second.handler.events]).toEqual([['up n2'], ['up n1']]);
  });

  test('a large message arrives whole, and bulk does not delay control', async () => {
    const [first, second] = await pair();
    const large = Buffer.alloc(16 * 1024 * 1024, 7);
    first.links.send('n2', 'bulk', 1, [large.subarray(0, 5), large.subarray(5)]);
    first.links.send('n2', 'control', 2, [Buffer.from('heartbeat')]);
    await until('both arrived', () => second.handler.messages.length === 2);
    expect(second.handler.messages.map(({ groupId }) => groupId)).toEqual([2, 1]);
    expect(large.equals(second.handler.messages[1]?.bytes as Uint8Array)).toBe(true);
  });

  test('small entries pass the bulk load of another group', async () => {
    const [first, second] = await pair();
    first.links.send('n2', 'bulk', 1, [Buffer.alloc(16 * 1024 * 1024)]);
    first.links.send('n2', 'bulk', 1, [Buffer.from('after the large one')]);
    first.links.send('n2', 'bulk', 2, [Buffer.from('of another group')]);
    await until('all arrived', () => second.handler.messages.length === 3);
    const arrived = second.handler.messages.map(({ groupId, bytes }) => `${groupId}: ${bytes.length}`);
    expect(arrived).toEqual(['2: 16', '1: 16777216', '1: 19']);
  });

  test('a group stays behind its large entries until they have arrived, however long that takes', async () => {
    const world = handWorld();
    const second = await node('n2', { n1: '127.0.0.1:1' }, 0, handWorld());
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` }, 0, world);
    for (const { links, handler } of [second, first]) links.attach(handler);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    const large = Buffer.alloc(16 * 1024 * 1024);
    const sendBesideLoad = async (messages: number): Promise<string[]> => {
      first.links.send('n2', 'bulk', 2, [large]);
      first.links.send('n2', 'bulk', 1, [Buffer.from('check')]);
      await until('all arrived', () => second.handler.messages.length === messages);
      return second.handler.messages.splice(0).map(({ groupId, bytes }) => `${groupId}: ${bytes.length}`);
    };
    first.links.send('n2', 'bulk', 1, [large]);
    world.time.advance(2 * PING_MS);
    expect(await sendBesideLoad(3)).toEqual(['1: 16777216', '2: 16777216', '1: 5']);

    // This message follows the pong on the bulk connection.
    second.links.send('n1', 'bulk', 3, [Buffer.from('after the pong')]);
    await until('the pong arrived', () => first.handler.messages.length === 1);
    world.time.advance(PING_MS);
    expect(await sendBesideLoad(2)).toEqual(['1: 5', '2: 16777216']);
  });

  test('a lane takes no more than its cap, and the other lane stays open', async () => {
    const [first] = await pair();
    const chunk = Buffer.alloc(8 * 1024 * 1024);
    let taken = 0;
    while (taken < 64 && first.links.send('n2', 'bulk', 1, [chunk])) taken++;
    // 64 MiB in chunks of 8, each with a head of a few bytes.
    expect(taken).toBe(7);
    expect(first.links.queuedBytes('n2', 'bulk')).toBeGreaterThan(56 * 1024 * 1024);
    expect(first.links.send('n2', 'control', 1, [Buffer.from('x')])).toBe(true);
    expect(first.world.metrics.get('logdrive_peer_sends_refused_total', { lane: 'bulk' })).toBe(1);
  });

  test('messages for a disconnected peer are refused', async () => {
    const lonely = await node('n1', { n2: '127.0.0.1:1' });
    lonely.links.attach(lonely.handler);
    expect(lonely.links.send('n2', 'control', 1, [Buffer.from('x')])).toBe(false);
    expect(lonely.links.send('n9', 'control', 1, [Buffer.from('x')])).toBe(false);
    await expect(lonely.links.call('n2', 'read-index', [], { timeoutMs: 10 })).rejects.toMatchObject({
      code: 'CONNECTION',
      outcome: 'none',
    });
  });
});

describe('questions', () => {
  test('of one group arrive in order whatever their size, and small ones of another group pass them', async () => {
    const [first, second] = await pair();
    const arrived: number[] = [];
    second.handler.answer = async (_, body) => {
      arrived.push(body.length);
      return [];
    };
    const append = (groupId: number, bytes: number): Promise<Uint8Array> =>
      first.links.call('n2', 'append', [Buffer.alloc(bytes)], { timeoutMs: 5_000, groupId });
    await Promise.all([append(1, 1), append(1, 200_000), append(1, 2)]);
    expect(arrived.splice(0)).toEqual([1, 200_000, 2]);
    await Promise.all([append(1, 4_000_000), append(1, 3), append(2, 4)]);
    expect(arrived).toEqual([4, 4_000_000, 3]);
  });

  test('that are ordered stay in order when a bulk load begins between them', async () => {
    const [first, second] = await pair();
    const arrived: number[] = [];
    second.handler.answer = async (_, body) => {
      arrived.push(body.length);
      return [];
    };
    const append = (groupId: number, bytes: number): Promise<Uint8Array> =>
      first.links.call('n2', 'append', [Buffer.alloc(bytes)], { timeoutMs: 5_000, groupId, isOrdered: true });
    const ahead = Array.from({ length: 20 }, () => append(2, 200_000));
    await Promise.all([...ahead, append(1, 1), append(2, 300_000), append(1, 2)]);
    expect(arrived.filter((bytes) => bytes < 200_000)).toEqual([1, 2]);
  });

  test('of any size return their responses to the right callers', async () => {
    const [first, second] = await pair();
    second.handler.answer = async (method, body) => [Buffer.from(method), body];
    const large = Buffer.alloc(3 * 1024 * 1024, 5);
    const [small, big] = await Promise.all([
      first.links.call('n2', 'read-index', [Buffer.from('?'), Buffer.from('!')], { timeoutMs: 5_000 }),
      first.links.call('n2', 'append', [large], { timeoutMs: 5_000 }),
    ]);
    expect(Buffer.from(small).toString()).toBe('read-index?!');
    expect(Buffer.concat([Buffer.from('append'), large]).equals(big)).toBe(true);
  });

  test('an error arrives with its code, outcome and details', async () => {
    const [first, second] = await pair();
    second.handler.answer = () =>
      Promise.reject(new LogError('TRIMMED', 'gone', { outcome: 'unknown', details: { earliest: 5, tail: 9 } }));
    await expect(first.links.call('n2', 'read', [], { timeoutMs: 5_000 })).rejects.toMatchObject({
      code: 'TRIMMED',
      message: 'gone',
      outcome: 'unknown',
      details: { earliest: 5, tail: 9 },
    });
  });

  test('a bug in the handler is reported as INTERNAL, without details', async () => {
    const [first, second] = await pair();
    second.handler.answer = () => Promise.reject(new TypeError('secret'));
    await expect(first.links.call('n2', 'read', [], { timeoutMs: 5_000 })).rejects.toMatchObject({
      code: 'INTERNAL',
      message: 'read failed',
    });
    expect(second.world.logger.lines.filter(({ level }) => level === 'error')).toHaveLength(1);
  });

  test('a timeout has an unknown outcome, and a late response is ignored', async () => {
    const [first, second] = await pair();
    let release: (() => void) | undefined;
    second.handler.answer = () => new Promise((resolve) => (release = () => resolve([Buffer.from('late')])));
    await expect(first.links.call('n2', 'status', [], { timeoutMs: 20 })).rejects.toMatchObject({
      code: 'TIMEOUT',
      outcome: 'unknown',
    });
    release?.();
    second.handler.answer = async () => [Buffer.from('fresh')];
    expect(Buffer.from(await first.links.call('n2', 'status', [], { timeoutMs: 5_000 })).toString()).toBe('fresh');
  });

  test('thousands may wait, as readers at their tails do, and no kind keeps another one out', async () => {
    const [first, second] = await pair();
    const release: (() => void)[] = [];
    second.handler.answer = (method) =>
      method !== 'catalog' ? new Promise((resolve) => release.push(() => resolve([]))) : Promise.resolve([]);
    const ask = (method: 'read' | 'status' | 'catalog'): Promise<unknown> =>
      first.links.call('n2', method, [], { timeoutMs: 5_000 });
    const waiting = Array.from({ length: 1_024 }, () => ask('status'));
    const reads = Array.from({ length: 5_000 }, () => ask('read'));
    await expect(ask('status')).rejects.toMatchObject({ code: 'OVERLOADED', outcome: 'none' });
    expect(await ask('catalog')).toHaveLength(0);
    await until('all wait', () => release.length === reads.length + waiting.length);
    for (const each of release) each();
    await Promise.all([...reads, ...waiting]);
    second.handler.answer = () => Promise.resolve([]);
    expect(await ask('read')).toHaveLength(0);
  });

  test('the answers of long polls that end at once leave room for a renewal and for heartbeats', async () => {
    const [first, second] = await pair();
    const release: (() => void)[] = [];
    const result = new Uint8Array(16_000);
    second.handler.answer = () => new Promise((resolve) => release.push(() => resolve([result])));
    const ask = (head: object): Promise<Uint8Array> =>
      first.links.call('n2', 'take', encodeCall(head), { timeoutMs: 5_000 });
    const waits = Promise.all(Array.from({ length: 1_000 }, () => ask({ awaited: 1, waitMs: 5_000 })));
    const renewal = ask({ take: { held: [{}], settle: [], waitMs: 0 } });
    await until('all wait', () => release.length === 1_001);
    for (const each of release) each();
    await Promise.resolve();
    expect(second.links.send('n1', 'control', 1, [result])).toBe(true);
    expect(await renewal).toHaveLength(result.length);
    expect(await waits).toHaveLength(1_000);
  });

  test('one whose link breaks before the answer is CONNECTION, outcome unknown', async () => {
    const [first, second] = await pair();
    second.handler.answer = () => new Promise(() => undefined);
    const call = first.links.call('n2', 'append', [Buffer.from('x')], { timeoutMs: 60_000 });
    const refused = expect(call).rejects.toMatchObject({ code: 'CONNECTION', outcome: 'unknown' });
    await until('it is sent', () => first.links.queuedBytes('n2', 'control') === 0);
    await second.links.close();
    await refused;
  });
});

describe('a link that ends', () => {
  test('is reported immediately on both sides, and reconnects automatically', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const relay = new Relay(second.links.port);
    const first = await node('n1', { n2: `127.0.0.1:${await relay.listen()}` });
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    const bothUp = (): boolean => first.links.isUp('n2') && second.links.isUp('n1');
    await until('up', bothUp);
    relay.cut();
    await until('down', () => first.handler.events.includes('down n2') && second.handler.events.includes('down n1'));
    await until('up again', bothUp);
    expect(first.handler.events).toEqual(['up n2', 'down n2', 'up n2']);
    expect(second.handler.events).toEqual(['up n1', 'down n1', 'up n1']);
  });

  test('the failure of one lane closes both', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const relay = new Relay(second.links.port);
    const first = await node('n1', { n2: `127.0.0.1:${await relay.listen()}` });
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    await until('up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    relay.pairs[1]?.client.destroy();
    await until('down', () => first.handler.events.includes('down n2') && second.handler.events.includes('down n1'));
  });

  test('is detected by silence, since a paused peer or a cut cable closes no socket', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const relay = new Relay(second.links.port);
    const world = handWorld();
    const first = await node('n1', { n2: `127.0.0.1:${await relay.listen()}` }, 0, world);
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    await until('up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    // While the other side answers, time alone does nothing.
    for (let i = 1; i <= 5; i++) {
      world.time.advance(1_000);
      const rtts = (): number => world.metrics.get('logdrive_raft_peer_rtt_seconds', { peer: 'n2' });
      await until('pong', () => rtts() === i);
    }
    expect(first.handler.events).toEqual(['up n2']);
    for (const { client, server } of relay.pairs) {
      client.pause();
      server.pause();
    }
    world.time.advance(3_000);
    expect(first.handler.events).toEqual(['up n2']);
    world.time.advance(1_000);
    expect(first.handler.events).toEqual(['up n2', 'down n2']);
  });

  test('a stall of this node is not mistaken for silence of the peer', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const world = handWorld();
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` }, 0, world);
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    await until('up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    world.time.stall(60_000);
    expect(first.links.isUp('n2')).toBe(true);
  });

  test('a node that restarts on its port is reconnected', async () => {
    const [first, second] = await pair();
    const { port } = second.links;
    await second.links.close();
    await until('down', () => first.handler.events.includes('down n2'));
    const again = await node('n2', { n1: '127.0.0.1:1' }, port);
    again.links.attach(again.handler);
    await until('up again', () => first.links.isUp('n2') && again.links.isUp('n1'));
  });
});
