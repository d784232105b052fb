/** Links between nodes with TLS: which certificates may speak for a node, and nodes with and without TLS together. */
// @module-tag slow
import { once } from 'node:events';
import { copyFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls, createServer } from 'node:tls';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { closeAll, closeLater } from '../support/closing.ts';
import { type Node, type NodeTls, node, Relay } from '../support/peer-nodes.ts';
import { realWorld, until } from '../support/world.ts';

const HERE = '127.0.0.1';

let made: TestCertificates;

beforeAll(async () => {
  made = await testCertificates({ n1: HERE, n2: HERE });
});
afterAll(() => made[Symbol.asyncDispose]());
afterEach(closeAll);

const strict = (name: string): NodeTls => ({ dir: made.dirOf(name) });
const open = (name: string): NodeTls => ({ dir: made.dirOf(name), acceptsPlain: true });

interface Pair {
  readonly first: Node;
  readonly second: Node;
  readonly relay: Relay;
}

/** n1 dials n2 through a relay; undefined: that node has no TLS. */
async function pair(ofFirst: NodeTls | undefined, ofSecond: NodeTls | undefined): Promise<Pair> {
  const second = await node('n2', { n1: `${HERE}:1` }, 0, realWorld(), ofSecond);
  const relay = new Relay(second.links.port);
  const first = await node('n1', { n2: `${HERE}:${await relay.listen()}` }, 0, realWorld(), ofFirst);
  second.links.attach(second.handler);
  first.links.attach(first.handler);
  return { first, second, relay };
}

const isUp = ({ first, second }: Pair): boolean => first.links.isUp('n2') && second.links.isUp('n1');
/** Of the two connections of a link. */
const plainOnes = ({ world }: Node): number => world.metrics.get('logdrive_plaintext_connections', { port: 'peer' });
/** Why this node refused, or has a link that is not protected. */
const reasons = ({ world }: Node): string[] =>
  world.logger.lines.flatMap(({ level, fields: { reason } }) => (level === 'warn' && reason ? [String(reason)] : []));

describe('two nodes with certificates of one authority', () => {
  test('pass small and large messages both ways', async () => {
    const nodes = await pair(strict('n1'), strict('n2'));
    await until('the link is up', () => isUp(nodes));
    const { first, second } = nodes;
    const large = Buffer.alloc(8 * 1024 * 1024, 7);
    first.links.send('n2', 'bulk', 1, [large.subarray(0, 5), large.subarray(5)]);
    second.links.send('n1', 'control', 2, [Buffer.from('small')]);
    await until('both arrived', () => first.handler.messages.length + second.handler.messages.length === 2);
    expect(large.equals(second.handler.messages[0]!.bytes)).toBe(true);
    expect([plainOnes(second), reasons(first), reasons(second)]).toEqual([0, [], []]);
  });

  test('keep their link while a new authority replaces the old one, and find each other at every step', async () => {
    const next = await testCertificates({ n1: HERE, n2: HERE });
    closeLater(async () => next[Symbol.asyncDispose]());
    const dirs = [await made.addNode('moving-1', [HERE]), await made.addNode('moving-2', [HERE])] as const;
    const nodes = await pair({ dir: dirs[0] }, { dir: dirs[1] });
    await until('the link is up', () => isUp(nodes));
    const { first, second, relay } = nodes;
    const use = async (
      change: (dir: string, id: string) => Promise<void>,
      ...at: readonly (0 | 1)[]
    ): Promise<void> => {
      for (const each of at) {
        await change(dirs[each], `n${each + 1}`);
        await [first, second][each]!.certificates!.reload();
      }
      expect(isUp(nodes)).toBe(true);
      relay.cut();
      await until('the link is down', () => !isUp(nodes));
      await until('there is a new one', () => isUp(nodes));
    };
    const trust =
      (...authorities: string[]) =>
      (dir: string) =>
        writeFile(join(dir, 'ca.crt'), authorities.join(''));
    const renew = async (dir: string, id: string): Promise<void> => {
      for (const file of ['tls.crt', 'tls.key']) await copyFile(join(next.dirOf(id), file), join(dir, file));
    };
    await use(trust(made.ca, next.ca), 0, 1);
    await use(renew, 0);
    await use(renew, 1);
    await use(trust(next.ca), 0, 1);
    expect([plainOnes(second), first.handler.events.length]).toEqual([0, 9]);
  });
});

describe('a node is refused, with what to do in both logs,', () => {
  const DAY_MS = 86_400_000;

  /** @returns the folder, and what the clock of the node is off by: with a right one it would not start. */
  type Make = () => Promise<{ readonly dir: string; readonly clockMs?: number }>;
  const cases: readonly (readonly [what: string, reason: RegExp, make: Make])[] = [
    [
      'with a certificate of another authority',
      /from no CA in the ca.crt of node n\d/,
      async () => {
        const foreign = await testCertificates({ n1: HERE });
        closeLater(async () => foreign[Symbol.asyncDispose]());
        return { dir: foreign.dirOf('n1') };
      },
    ],
    [
      'with an expired certificate',
      /has expired: renew it/,
      async () => ({ dir: await made.addNode('expired', [HERE], { validity: 'expired' }), clockMs: -1.5 * DAY_MS }),
    ],
    [
      'with a certificate for another host',
      /is valid for IP Address:10.0.0.9, and node n\d knows it at 127.0.0.1: make one for that host/,
      async () => ({ dir: await made.addNode('elsewhere', ['10.0.0.9']) }),
    ],
  ];

  test.each(cases)('%s, whichever side dials', async (_what, reason, make) => {
    const { dir, clockMs = 0 } = await make();
    for (const refused of ['n1', 'n2']) {
      const tls = { dir, clockMs };
      const { first, second } = await (refused === 'n1' ? pair(tls, strict('n2')) : pair(strict('n1'), tls));
      const isTold = (one: Node): boolean => reasons(one).some((text) => reason.test(text));
      await until(`both say why ${refused} is refused`, () => isTold(first) && isTold(second));
      expect([first.handler.events, second.handler.events]).toEqual([[], []]);
    }
  });

  test('that shows the certificate of a user, whatever the name of the user is', async () => {
    const { first, second } = await pair({ dir: await made.addUser(HERE) }, strict('n2'));
    await until('both say why', () =>
      [first, second].every((one) =>
        reasons(one).some((text) => text.includes(`is valid for URI:logdrive:user:${HERE}`)),
      ),
    );
    expect([first.handler.events, second.handler.events]).toEqual([[], []]);
  });

  test('that speaks for another node with a certificate of its own', async () => {
    const third = { dir: await made.addNode('n3', ['n3.example']) };
    const { first, second } = await pair(third, strict('n2'));
    await until('both say why', () =>
      [first, second].every((one) => reasons(one).some((text) => /DNS:n3.example/.test(text))),
    );
    expect([first.handler.events, second.handler.events]).toEqual([[], []]);
  });

  test('that uses no TLS, whichever side dials', async () => {
    for (const nodes of [await pair(undefined, strict('n2')), await pair(strict('n1'), undefined)]) {
      const { first, second } = nodes;
      await until('the one that dials says why', () => reasons(first).some((text) => /set (its )?tls.dir/.test(text)));
      await new Promise((resolve) => setTimeout(resolve, 100));
      expect([first.handler.events, second.handler.events]).toEqual([[], []]);
    }
  });
});

test('the peer port accepts no TLS before 1.3', async () => {
  const { second } = await pair(strict('n1'), strict('n2'));
  const { cert, key } = second.certificates!.current;
  const old = { cert, key, ca: made.ca, maxVersion: 'TLSv1.2' } as const;
  const socket = connectTls({ host: HERE, port: second.links.port, ...old });
  await expect(once(socket, 'secureConnect')).rejects.toThrow(/alert protocol version/);
});

describe('while a cluster changes over', () => {
  const NONE = undefined;

  test.each([
    ['both nodes have certificates', () => [open('n1'), open('n2')], 0],
    ['one node accepts TLS alone', () => [open('n1'), strict('n2')], 0],
    ['only the node that dials has a certificate', () => [open('n1'), NONE], 2],
    ['only the node that answers has a certificate', () => [NONE, open('n2')], 2],
  ] as const)('%s: the link uses TLS if it can, and the log says if it does not', async (_what, tls, plain) => {
    const nodes = await pair(...(tls() as [NodeTls | undefined, NodeTls | undefined]));
    await until('the link is up', () => isUp(nodes));
    expect(plainOnes(nodes.second)).toBe(plain);
    const { first, second } = nodes;
    const isTold = [first, second].some((one) => reasons(one).some((text) => /does not use TLS/.test(text)));
    expect(isTold).toBe(plain > 0);
  });

  test('a proxy may end TLS between them', async () => {
    const second = await node('n2', { n1: `${HERE}:1` }, 0, realWorld(), open('n2'));
    const { cert, key } = second.certificates!.current;
    const proxy = createServer({ cert, key }, (client) => {
      const onwards = connect(second.links.port, HERE);
      client.pipe(onwards).pipe(client);
      for (const socket of [client, onwards]) socket.on('error', () => undefined);
    });
    await new Promise<void>((resolve) => proxy.listen(0, HERE, resolve));
    closeLater(() => void proxy.close());
    const { port } = proxy.address() as AddressInfo;
    const first = await node('n1', { n2: `${HERE}:${port}` }, 0, realWorld(), open('n1'));
    for (const { links, handler } of [first, second]) links.attach(handler);
    await until('the link is up', () => first.links.isUp('n2') && second.links.isUp('n1'));
    first.links.send('n2', 'control', 1, [Buffer.from('there')]);
    second.links.send('n1', 'control', 1, [Buffer.from('back')]);
    await until('both arrived', () => first.handler.messages.length + second.handler.messages.length === 2);
  });

  test('a certificate that would be refused later is reported, and the link is there', async () => {
    const nodes = await pair({ dir: await made.addNode('n1 elsewhere', ['10.0.0.9']), acceptsPlain: true }, open('n2'));
    await until('the link is up', () => isUp(nodes));
    expect(reasons(nodes.second)).toEqual([expect.stringContaining('make one for that host')]);
  });
});
