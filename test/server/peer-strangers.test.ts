/** Who is let in at the peer port, and what becomes of those who are not. */
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import { crc32cPortable } from '../../src/protocol/index.ts';
import { encodePeerHead, type PeerFrameKind, PeerFrameReader } from '../../src/server/peers/frame.ts';
import { HANDSHAKE_MS } from '../../src/server/peers/handshake.ts';
import { FALLBACK_DIAL_MS } from '../../src/server/peers/links.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { type Handler, type Node, node, pair } from './support/peer-nodes.ts';
import { handWorld, until } from './support/world.ts';

afterEach(closeAll);

describe('a node that is not in --peers', () => {
  /** n2 knows n1; n1 knows nobody. */
  async function strangers(): Promise<[Node, Node]> {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const first = await node('n1', {});
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    return [first, second];
  }

  test('is linked once it is learnt, and not a second time', async () => {
    const [first, second] = await strangers();
    first.links.learn('n2', `127.0.0.1:${second.links.port}`);
    first.links.learn('n2', '127.0.0.1:1');
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    expect(first.links.list).toMatchObject([{ id: 'n2', isUp: true, peerAddress: `127.0.0.1:${second.links.port}` }]);
  });

  test('is disconnected permanently when it is forgotten', async () => {
    const [first, second] = await strangers();
    first.links.learn('n2', `127.0.0.1:${second.links.port}`);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    first.links.forget('n2');
    await until('both heard it', () => [first, second].every(({ handler }) => handler.events.length === 2));
    expect(first.links.list).toEqual([]);
    expect(first.links.send('n2', 'control', 1, [new Uint8Array(1)])).toBe(false);
  });

  test('that does not answer says why in the list of peers', async () => {
    const [first, second] = await strangers();
    Object.assign(second.handler, { clusterId: 'c2' });
    first.links.learn('n2', `127.0.0.1:${second.links.port}`);
    await until('the reason is known', () => first.links.list.some(({ lastError }) => lastError !== undefined));
    expect(first.links.list[0]!.lastError).toMatch(/belongs to cluster/);
  });
});

describe('peer admission', () => {
  test.each([
    ['another cluster', (_a: Handler, b: Handler) => Object.assign(b, { clusterId: 'c2' }), /belongs to cluster c/],
    [
      'a stranger, by the answerer',
      (_a: Handler, b: Handler) => Object.assign(b, { verdict: () => 'new disk' }),
      /new disk/,
    ],
    ['a stranger, by the dialer', (a: Handler) => Object.assign(a, { verdict: () => 'new disk' }), /new disk/],
  ])('%s is refused, with the reason in both logs and no message passed', async (_name, change, reason) => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` });
    change(first.handler, second.handler);
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    const tells = ({ world }: Node): boolean =>
      world.logger.lines.some(({ level, fields }) => level === 'warn' && reason.test(String(fields.reason)));
    await until('both say why', () => tells(first) && tells(second));
    expect([first.handler.events, second.handler.events]).toEqual([[], []]);
    expect(first.links.isUp('n2') || second.links.isUp('n1')).toBe(false);
  });

  test('a refused peer that keeps dialing is logged only once', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` });
    Object.assign(second.handler, { verdict: () => 'new disk' });
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    const { metrics, logger } = second.world;
    await until('it was refused again', () => metrics.get('logdrive_peer_handshakes_refused_total') >= 4);
    expect(logger.lines.filter(({ level }) => level === 'warn')).toHaveLength(1);
  });

  test('no cluster id is required before the bootstrap', async () => {
    const second = await node('n2', { n1: '127.0.0.1:1' });
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` });
    first.handler.clusterId = undefined;
    second.links.attach(second.handler);
    first.links.attach(first.handler);
    await until('up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    expect(second.links.list[0]?.clusterId).toBeUndefined();
  });

  test('an address that belongs to another node gets a specific error', async () => {
    const third = await node('n3', { n1: '127.0.0.1:1', n2: '127.0.0.1:1' });
    const first = await node('n1', { n2: `127.0.0.1:${third.links.port}` });
    third.links.attach(third.handler);
    first.links.attach(first.handler);
    await until('the reason', () =>
      first.world.logger.lines.some(({ fields }) => String(fields.reason).includes('meant for node n2, this is n3')),
    );
  });
});

/** An unauthenticated peer with its own socket. */
class Stranger {
  readonly frames: { kind: PeerFrameKind; text: string }[] = [];
  isClosed = false;
  readonly #socket: Socket;
  #sequence = 0;

  constructor(port: number) {
    const reader = new PeerFrameReader(crc32cPortable);
    this.#socket = connect(port, '127.0.0.1');
    this.#socket.on('data', (chunk: Buffer) =>
      reader.push(chunk, (kind, body) => this.frames.push({ kind, text: Buffer.from(body).toString() }) > 0),
    );
    this.#socket.on('error', () => undefined);
    this.#socket.on('close', () => {
      this.isClosed = true;
    });
    closeLater(() => void this.#socket.destroy());
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  end(): void {
    this.#socket.end();
  }

  /** As the system does when a socket is closed that has something unread. */
  reset(): void {
    this.#socket.resetAndDestroy();
  }

  frame(kind: PeerFrameKind, body: string | Uint8Array): void {
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    this.write(Buffer.concat([encodePeerHead(kind, this.#sequence++, [bytes], crc32cPortable), bytes]));
  }
}

const hello = (changes: Record<string, unknown> = {}): string =>
  JSON.stringify({
    versionMin: 1,
    versionMax: 1,
    lane: 'control',
    link: 'a'.repeat(32),
    from: 'n1',
    to: 'n2',
    diskUuid: '0'.repeat(32),
    clusterId: 'c1',
    version: '1',
    ...changes,
  });

describe('unauthenticated input on the peer port', () => {
  async function target(): Promise<Node> {
    const second = await node('n2', { n1: '127.0.0.1:1', n3: '127.0.0.1:1' });
    second.links.attach(second.handler);
    return second;
  }

  test.each([
    ['an unknown node', { from: 'n9' }, 'node n9 is not among the peers of n2'],
    ['a hello for another node', { to: 'n7' }, 'meant for node n7'],
    ['another cluster', { clusterId: 'c2' }, 'belongs to cluster c2'],
    ['an old version', { versionMin: 0, versionMax: 0 }, 'speaks peer protocol 0 to 0'],
    ['a lane that does not exist', { lane: 'side' }, 'hello names no lane'],
    ['a disk that is no id', { diskUuid: '../..' }, 'hello names no disk'],
  ])('%s is rejected with the reason, then closed', async (_name, changes, reason) => {
    const second = await target();
    const stranger = new Stranger(second.links.port);
    stranger.frame('hello', hello(changes));
    await until('closed', () => stranger.isClosed);
    expect(stranger.frames).toHaveLength(1);
    expect(stranger.frames[0]).toMatchObject({ kind: 'reject', text: expect.stringContaining(reason) });
    expect(second.handler.events).toEqual([]);
  });

  test('a node that is to be dialed is rejected while there is a link to it, and taken when there is none', async () => {
    const [first] = await pair();
    const second = new Stranger(first.links.port);
    second.frame('hello', hello({ from: 'n2', to: 'n1' }));
    await until('closed', () => second.isClosed);
    expect(second.frames).toMatchObject([{ kind: 'reject', text: 'node n1 has a link to n2' }]);
    const third = new Stranger((await target()).links.port);
    third.frame('hello', hello({ from: 'n3' }));
    await until('answered', () => third.frames.length > 0);
    expect(third.frames).toMatchObject([{ kind: 'accept' }]);
  });

  test('a peer that knocks and lets go again and again is not dialed more often for it', { tags: 'slow' }, async () => {
    let dialed = 0;
    const busy = createServer((socket) => {
      dialed += 1;
      socket.on('error', () => undefined);
    });
    await new Promise<void>((resolve) => busy.listen(0, '127.0.0.1', resolve));
    closeLater(() => void busy.close());
    const world = handWorld();
    const first = await node('n1', { n2: `127.0.0.1:${(busy.address() as AddressInfo).port}` }, 0, world);
    first.links.attach(first.handler);
    await until('dialed', () => dialed === 2);
    for (let times = 0; times < 10; times += 1) {
      const knocking = new Stranger(first.links.port);
      knocking.frame('hello', hello({ from: 'n2', to: 'n1', link: `${times}`.repeat(32) }));
      await until('answered', () => knocking.frames.length > 0);
      knocking.frame('reject', 'new disk');
      await until('closed', () => knocking.isClosed);
    }
    world.time.advance(1_000);
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(dialed).toBe(2);
    // That attempt is given up, and one other begun.
    world.time.advance(HANDSHAKE_MS);
    await until('dialed again', () => dialed >= 4);
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(dialed).toBe(4);
  });

  test('a node that waited to be dialed lets go of its own attempt when it is', async () => {
    const knocks: Socket[] = [];
    const silent = createServer((socket) => void knocks.push(socket.on('error', () => undefined).resume()));
    await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
    closeLater(() => void silent.close());
    const world = handWorld();
    const second = await node('n2', { n1: `127.0.0.1:${(silent.address() as AddressInfo).port}` }, 0, world);
    second.links.attach(second.handler);
    world.time.advance(1.5 * FALLBACK_DIAL_MS);
    await until('it knocked', () => knocks.length === 2);
    const dialer = new Stranger(second.links.port);
    dialer.frame('hello', hello());
    await until('it let go', () => knocks.every(({ closed }) => closed));
    expect(dialer.frames).toMatchObject([{ kind: 'accept' }]);
  });

  test("a peer's refusal reason is kept if it merely disconnects the next time", async () => {
    const second = await target();
    const attempt = async (link: string, hangUp: 'end' | 'reset', ...rejection: string[]): Promise<void> => {
      const dialer = new Stranger(second.links.port);
      dialer.frame('hello', hello({ link: link.repeat(32) }));
      await until('answered', () => dialer.frames.length > 0);
      for (const reason of rejection) dialer.frame('reject', reason);
      dialer[hangUp]();
      await until('closed', () => dialer.isClosed);
    };
    await attempt('a', 'end');
    expect(second.links.list[0]).toMatchObject({ id: 'n1', lastError: 'closed by the other side' });
    await attempt('b', 'end', 'new disk');
    expect(second.links.list[0]!.lastError).toBe('refused: new disk');
    for (const [link, hangUp] of [
      ['c', 'end'],
      ['d', 'reset'],
    ] as const) {
      await attempt(link, hangUp);
      expect(second.links.list[0]!.lastError, hangUp).toBe('refused: new disk');
    }
  });

  const head = (changes: { magic?: number; length?: number }): Buffer => {
    const bytes = Buffer.alloc(16);
    bytes.writeUInt32BE(changes.magic ?? 0x4c445031, 0);
    bytes.writeUInt32BE(changes.length ?? 10, 4);
    return bytes;
  };

  test.each([
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n')],
    ['wrong magic', head({ magic: 1 })],
    ['length 0', head({ length: 0 })],
    ['a length over the cap of the handshake', head({ length: 4_097 })],
    ['length 2^32-1', head({ length: 0xffff_ffff })],
    ['a wrong checksum', Buffer.concat([head({ length: 2 }), Buffer.from([1, 1])])],
  ])('%s ends the connection, with nothing delivered', async (_name, bytes) => {
    const second = await target();
    const stranger = new Stranger(second.links.port);
    stranger.write(bytes);
    await until('closed', () => stranger.isClosed);
    expect(second.handler.messages).toEqual([]);
    expect(second.links.isUp('n1')).toBe(false);
  });

  test.each(['batch', 'call', 'accept', 'ready', 'ping'] as const)(
    '%s before hello ends the connection',
    async (kind) => {
      const second = await target();
      const stranger = new Stranger(second.links.port);
      stranger.frame(kind, Buffer.alloc(16));
      await until('closed', () => stranger.isClosed);
      expect(second.handler.messages).toEqual([]);
    },
  );

  test('messages before both lanes are agreed on end the connection', async () => {
    const second = await target();
    const stranger = new Stranger(second.links.port);
    stranger.frame('hello', hello());
    await until('accepted', () => stranger.frames.length === 1);
    expect(stranger.frames[0]?.kind).toBe('accept');
    stranger.frame('accept', '');
    stranger.frame('batch', Buffer.alloc(16));
    await until('closed', () => stranger.isClosed);
    expect([second.handler.messages, second.handler.events]).toEqual([[], []]);
  });

  test('a frame that was sent before, byte for byte, breaks the link', async () => {
    const second = await target();
    const [control, bulk] = [new Stranger(second.links.port), new Stranger(second.links.port)];
    control.frame('hello', hello());
    bulk.frame('hello', hello({ lane: 'bulk' }));
    await until('accepted', () => control.frames.length === 1 && bulk.frames.length === 1);
    control.frame('accept', '');
    bulk.frame('accept', '');
    await until('up', () => second.links.isUp('n1'));
    const body = Buffer.from([0, 0, 0, 7, 0, 0, 0, 1, 0x61]);
    const frame = Buffer.concat([encodePeerHead('batch', 2, [body], crc32cPortable), body]);
    bulk.write(frame);
    bulk.write(frame);
    await until('closed', () => bulk.isClosed && control.isClosed);
    expect(second.handler.messages.map(({ groupId, bytes }) => [groupId, Buffer.from(bytes).toString()])).toEqual([
      [7, 'a'],
    ]);
    expect(second.handler.events).toEqual(['up n1', 'down n1']);
  });

  test('a newer link of a node replaces the older one', async () => {
    const second = await target();
    const open = async (link: string): Promise<Stranger> => {
      const [control, bulk] = [new Stranger(second.links.port), new Stranger(second.links.port)];
      control.frame('hello', hello({ link }));
      bulk.frame('hello', hello({ link, lane: 'bulk' }));
      await until('accepted', () => control.frames.length === 1 && bulk.frames.length === 1);
      control.frame('accept', '');
      bulk.frame('accept', '');
      await until('ready', () => control.frames.some(({ kind }) => kind === 'ready'));
      return control;
    };
    const older = await open('1'.repeat(32));
    await open('2'.repeat(32));
    await until('the older one is closed', () => older.isClosed);
    expect(second.handler.events).toEqual(['up n1', 'down n1', 'up n1']);
    expect(second.links.isUp('n1')).toBe(true);
  });

  test('unauthenticated connections are limited to 64, and do not lock out a peer', async () => {
    const second = await target();
    const strangers = Array.from({ length: 80 }, () => new Stranger(second.links.port));
    await until('some are turned away', () => strangers.filter(({ isClosed }) => isClosed).length >= 16);
    expect(strangers.filter(({ isClosed }) => !isClosed)).toHaveLength(64);
    const first = await node('n1', { n2: `127.0.0.1:${second.links.port}` });
    first.links.attach(first.handler);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    expect(strangers.filter(({ isClosed }) => !isClosed)).toHaveLength(62);
  });
});
