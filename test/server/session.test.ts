/** One connection: hello, appends, requests, heartbeats, and its end. */
import { afterEach, describe, expect, test } from 'vitest';
import {
  CLOSE_CODES,
  decodeRecords,
  encodeFrame,
  FRAME_BYTES_MAX,
  LogError,
  type Message,
} from '../../src/protocol/index.ts';
import { closeAll } from './support/closing.ts';
import { append, batchOf, Client, HELLO, room, subscribe, welcomed } from './support/session-client.ts';
import { until } from './support/world.ts';

afterEach(closeAll);

describe('hello', () => {
  test("is answered with the node's identity, the limits and the node list", async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    expect(client.of('welcome')[0]).toMatchObject({
      version: 1,
      nodeId: 'n1',
      clusterId: 'c1',
      serverVersion: '9.9.9',
      frameBytesMax: FRAME_BYTES_MAX,
      heartbeatMs: 15_000,
      nodes: [{ id: 'n1', isUp: true }],
    });
  });

  test('of another version is UNSUPPORTED', async () => {
    const { listener } = await room();
    const client = await new Client(listener).opened();
    client.send({ ...HELLO, versionMin: 2, versionMax: 9 } as Message);
    expect(await client.closed()).toBe(CLOSE_CODES.protocolError);
    expect(client.of('error')[0]?.failure).toMatchObject({ code: 'UNSUPPORTED' });
  });

  test('must be sent first, only once, and before its deadline', async () => {
    const { listener, world } = await room();
    const early = await new Client(listener).opened();
    early.send({ kind: 'ping', nonce: 1 });
    expect(await early.closed()).toBe(CLOSE_CODES.protocolError);

    const twice = await welcomed(listener);
    twice.send(HELLO);
    expect(await twice.closed()).toBe(CLOSE_CODES.protocolError);

    const silent = await new Client(listener).opened();
    const greeted = await welcomed(listener);
    world.time.advance(5_000);
    await silent.closed();
    expect(silent.of('error')[0]?.failure).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    expect(greeted.closeCode).toBeUndefined();
  });
});

describe('appends', () => {
  test('reach the broker as they are, and are answered by their request id in any order', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    const releases: (() => void)[] = [];
    listener.broker.beforeAppend = () => new Promise((resolve) => releases.push(resolve));
    const producer = { id: 'ab'.repeat(16), epoch: 1, sequence: 7 };
    client.send(append(1, { producer, redirect: true, timeoutMs: 500 }), 0, [batchOf('a', 'b')]);
    client.send(append(2), 0, [batchOf('c')]);
    await until('both wait', () => releases.length === 2);
    expect(listener.broker.appends[0]).toMatchObject({
      producer,
      redirect: true,
      timeoutMs: 500,
      topic: { name: 'orders' },
    });
    expect(listener.broker.appends[0]?.batch).toEqual(batchOf('a', 'b'));
    releases[1]?.();
    await client.got('ack');
    releases[0]?.();
    await client.got('ack', 2);
    expect(client.of('ack')).toMatchObject([
      { requestId: 2, baseOffset: 0, recordCount: 1 },
      { requestId: 1, baseOffset: 1, recordCount: 2, term: 3, appendTimeMs: 1_000, duplicate: false },
    ]);
  });

  test('that fail are answered with code, outcome and facts', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    client.send(append(1, { topic: { name: 'none' } }), 0, [batchOf('a')]);
    expect((await client.got('nack')).failure).toMatchObject({ code: 'TOPIC_NOT_FOUND', outcome: 'none' });
    listener.broker.beforeAppend = () => {
      throw new LogError('SEQUENCE_GAP', 'gap', { details: { expected: 3, received: 9 } });
    };
    client.send(append(2), 0, [batchOf('a')]);
    expect((await client.got('nack', 2)).failure).toMatchObject({ details: { expected: 3, received: 9 } });
    expect(client.closeCode).toBeUndefined();
  });

  test('a small batch does not keep the buffer it arrived in', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    listener.broker.beforeAppend = () => new Promise(() => undefined);
    for (let i = 0; i < 50; i++) client.send(append(i + 1), 0, [batchOf('a')]);
    await until('all came', () => listener.broker.appends.length === 50);
    for (const { batch } of listener.broker.appends)
      expect(batch.buffer.byteLength).toBeLessThan(2 * batch.byteLength + 200);
  });

  test('answers of one tick leave together, and all of a connection count as one client', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    for (let i = 0; i < 200; i++) client.send(append(i + 1), 0, [batchOf(String(i))]);
    await client.got('ack', 200);
    expect(client.of('ack').map(({ baseOffset }) => baseOffset)).toEqual(Array.from({ length: 200 }, (_, i) => i));
    expect(listener.broker.callers).toMatchObject([{ protocol: 'websocket' }]);
  });
});

describe('requests', () => {
  test('run the operations of the broker', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    client.send(append(1), 0, [batchOf('a', 'b')]);
    await client.got('ack');
    const at = { topic: { name: 'orders' }, partition: 0 };
    const run = (name: string, fields: Readonly<Record<string, unknown>>) =>
      ({ kind: 'operation', name, fields }) as const;
    const topic = { name: 'new', partitions: 2, retention: { maxBytes: 5 } };
    const bodies: Extract<Message, { kind: 'request' }>['body'][] = [
      run('describeTopic', { topic: 'orders' }),
      run('listTopics', {}),
      run('cluster', {}),
      { kind: 'tail', ...at, level: 'linearizable' },
      { kind: 'read', ...at, start: { kind: 'earliest' }, bytesMax: 1_000, waitMs: 0, level: 'any' },
      run('takeSnapshot', { topic: 'orders', partition: 0 }),
      run('transferLeader', { topic: 'orders', partition: 0, to: 'n2' }),
      run('trim', { topic: 'orders', partition: 0, before: 1 }),
      run('createTopic', topic),
      run('createTopic', topic),
      run('deleteTopic', { topic: 'new' }),
      run('addNode', { id: 'n4', peerAddress: '127.0.0.1:4468' }),
      run('removeNode', { node: 'n4' }),
      run('replaceNode', { node: 'n3', by: 'n4' }),
      run('drainNode', { node: 'n3', drained: true }),
      run('setReplicas', { topic: 'orders', replicas: 3 }),
      run('setRetention', { topic: 'orders', maxAgeMs: 5 }),
    ];
    for (const [i, body] of bodies.entries()) {
      client.send({ kind: 'request', requestId: i, body });
      await client.got('response', i + 1);
    }
    const results = (count: number): string[] => Array.from({ length: count }, () => 'result');
    const kinds = client.of('response').map(({ body }) => body.kind);
    expect(kinds).toEqual([...results(3), 'tail', 'read', ...results(4), 'failure', ...results(7)]);
    expect(listener.broker.calls.slice(-6)).toEqual([
      'add n4 127.0.0.1:4468',
      'remove n4',
      'replace n3 n4 -',
      'drain n3 true',
      'replicas orders 3',
      'retention orders {"maxAgeMs":5}',
    ]);
    const read = client.of('response')[4];
    expect(read?.body).toMatchObject({ fromOffset: 0, nextOffset: 2, tail: 2, level: 'any', node: 'n1' });
    expect(decodeRecords(read?.payload as Uint8Array)).toHaveLength(2);
  });

  test.each([
    { name: 'of 4 MiB', bytesMax: 4 << 20 },
    { name: 'of a byte, which may each come back with a largest batch', bytesMax: 1 },
  ])('too many reads $name at once are OVERLOADED', async ({ bytesMax }) => {
    const { listener } = await room();
    const client = await welcomed(listener);
    const at = { topic: { name: 'orders' }, partition: 0 };
    const body = {
      kind: 'read' as const,
      ...at,
      start: { kind: 'latest' as const },
      bytesMax,
      waitMs: 30_000,
    };
    for (let i = 0; i < 17; i++) client.send({ kind: 'request', requestId: i, body: { ...body, level: 'any' } });
    const refused = await client.got('response');
    expect(refused).toMatchObject({ requestId: 16, body: { kind: 'failure', failure: { code: 'OVERLOADED' } } });
    expect(listener.broker.calls).toHaveLength(16);
  });

  test('that wait for locks keep no other request out, and have a limit of their own', { tags: 'slow' }, async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    Object.assign(listener.broker, { acquireLock: () => new Promise(() => undefined) });
    const fields = { lock: 'device', owner: 'me', waitMs: 1_000 };
    const lock = { kind: 'operation', name: 'acquireLock', fields } as const;
    for (let i = 0; i < 16_384; i++) client.send({ kind: 'request', requestId: i, body: lock });
    const cluster = { kind: 'operation', name: 'cluster', fields: {} } as const;
    client.send({ kind: 'request', requestId: 20_000, body: cluster });
    expect(await client.got('response')).toMatchObject({ requestId: 20_000, body: { kind: 'result' } });
    client.send({ kind: 'request', requestId: 20_001, body: lock });
    const refused = await client.got('response', 2);
    expect(refused).toMatchObject({ requestId: 20_001, body: { kind: 'failure', failure: { code: 'OVERLOADED' } } });
  });

  test('that list all topics count as the largest answer there may be, since a packet holds hundreds of them', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    let listed = 0;
    listener.broker.listTopics = () => {
      listed++;
      return new Promise(() => undefined);
    };
    const body = { kind: 'operation', name: 'listTopics', fields: {} } as const;
    for (let i = 0; i < 17; i++) client.send({ kind: 'request', requestId: i, body });
    const refused = await client.got('response');
    expect(refused).toMatchObject({ requestId: 16, body: { kind: 'failure', failure: { code: 'OVERLOADED' } } });
    expect(listed).toBe(16);
  });
});

describe('the life of a connection', () => {
  test('silence triggers a ping, and closes the connection unless it is answered', async () => {
    const { listener, world } = await room();
    const [alive, dead] = [await welcomed(listener), await welcomed(listener)];
    for (let beat = 0; beat < 6; beat++) {
      alive.send({ kind: 'ping', nonce: beat });
      await alive.got('pong', beat + 1);
      world.time.advance(15_000);
    }
    await dead.closed();
    expect(dead.of('ping').length).toBeGreaterThan(0);
    expect(alive.closeCode).toBeUndefined();
  });

  test('the node sends a keepalive every 500 ms while a message arrives in parts', async () => {
    const { listener, world } = await room();
    const client = await welcomed(listener);
    const bytes = Buffer.concat(encodeFrame(0, append(1), [batchOf('a', 'b', 'c')]));
    for (let part = 0; part < 4; part++) {
      client.socket.send(bytes.subarray(part, part + 1), { binary: true, fin: false });
      await client.got('ping', part + 1);
      world.time.advance(500);
    }
    client.socket.send(bytes.subarray(4), { binary: true, fin: true });
    await client.got('ack');
    expect(client.of('ping')).toHaveLength(4);
  });

  test('a drain sends clients away one after the other, and closing ends all', async () => {
    const { listener, world } = await room();
    const clients = [await welcomed(listener), await welcomed(listener), await welcomed(listener)];
    const away = (): number => clients.filter((client) => client.of('goaway').length > 0).length;
    const areSent = listener.ws.goAway('the node is shutting down', 3_000);
    for (let sent = 1; sent <= clients.length; sent++) {
      await until(`client ${sent} is sent away`, () => away() >= sent);
      expect(away()).toBe(sent);
      world.time.advance(2);
    }
    await areSent;
    listener.ws.close();
    expect(await Promise.all(clients.map((client) => client.closed()))).toEqual([1001, 1001, 1001]);
  });

  test('a graceful shutdown answers pending requests for a limited time', async () => {
    const { listener, world } = await room();
    const releases: (() => void)[] = [];
    listener.broker.beforeAppend = () => new Promise((resolve) => releases.push(resolve));
    const [idle, answered, stuck] = [await welcomed(listener), await welcomed(listener), await welcomed(listener)];
    answered.send(append(1), 0, [batchOf('a')]);
    await until('it waits', () => releases.length === 1);
    stuck.send(append(1), 0, [batchOf('b')]);
    await until('both wait', () => releases.length === 2);
    listener.ws.close();
    expect(await idle.closed()).toBe(1001);
    expect(answered.closeCode).toBeUndefined();
    releases[0]?.();
    expect(await answered.closed()).toBe(1001);
    expect(answered.of('ack')).toHaveLength(1);
    expect(stuck.closeCode).toBeUndefined();
    world.time.advance(5_000);
    expect(await stuck.closed()).toBe(1001);
  });

  test('a node that stops answers what was sent before the client received GOAWAY', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    listener.ws.close();
    client.send(append(1), 0, [batchOf('a')]);
    expect(await client.closed()).toBe(1001);
    expect(client.of('ack')).toHaveLength(1);
  });

  test('a connection that is gone leaves no reader', async () => {
    const { listener } = await room();
    const client = await welcomed(listener);
    client.send(subscribe(), 1);
    await client.got('position');
    client.socket.terminate();
    await until('the reader is closed', () => listener.broker.openReaders === 0);
    const { text } = { text: await listener.metrics.scrape() };
    expect(text).toContain('logdrive_connections{face="ws"} 0');
  });
});
