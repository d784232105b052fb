/** The client of Node.js with nodes that have certificates and users. */
// @module-tag slow
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { type Client, type ConnectOptions, connect, utf8 } from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { LiveCluster } from '../e2e/support/live-cluster.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';

let made: TestCertificates;
let cluster: LiveCluster;
/** The token of a user with all permissions on the topic "orders". */
let token: string;
/** In the process of a node, so it is an administrator. */
let owner: Client;

const addressOf = (node: string): string => cluster.httpUrl(node);

async function connected(options: ConnectOptions, use: (client: Client) => Promise<void>): Promise<void> {
  const client = await connect(addressOf('n1'), options);
  try {
    await use(client);
  } finally {
    await client.close();
  }
}

async function appendAndRead(client: Client): Promise<void> {
  const topic = client.topic('orders', utf8);
  const value = 'a'.repeat(100_000);
  const { offset, partition } = await topic.append({ value });
  const { records } = await topic.read({ partition, from: { offset: offset! }, level: 'linearizable' });
  expect(records[0]?.value === value).toBe(true);
}

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1' });
  const config = { tls: { dir: made.dirOf('n1') } };
  cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'memory', config });
  owner = cluster.node('n1').client();
  await owner.admin.createTopic({ name: 'orders', partitions: 3 });
  await owner.admin.setUser({ name: 'shop', append: ['orders'], read: ['orders'], monitor: true });
  ({ token } = await owner.admin.createToken('shop'));
});

afterAll(async () => {
  await cluster.stop();
  await made[Symbol.asyncDispose]();
});

afterEach(() => {
  vi.unstubAllEnvs();
});

describe('a client with a token and the authority of the cluster', () => {
  test('appends and reads, and connects to the other nodes in the same way', async () => {
    await connected({ ca: made.ca, auth: { token } }, async (client) => {
      const nodes = new Set<string>();
      void (async () => {
        for await (const event of client.events()) if (event.kind === 'connected') nodes.add(event.url.slice(0, 6));
      })();
      for (let partition = 0; partition < 3; partition++) {
        await client.topic('orders', utf8).append({ value: 'a', partition });
      }
      await appendAndRead(client);
      expect([...nodes]).toEqual(['wss://']);
      expect(client.cluster.nodes.map(({ url }) => url?.slice(0, 16))).toEqual(Array(3).fill('wss://127.0.0.1:'));
    });
  });

  test.each([
    { name: 'CRLF and a byte order mark', encode: (ca: string) => `\ufeff${ca.replaceAll('\n', '\r\n')}` },
    { name: 'UTF-16, as PowerShell writes it', encode: (ca: string) => Buffer.from(`\ufeff${ca}`, 'utf16le') },
    { name: 'remarks around the certificates', encode: (ca: string) => `# our CA\n${ca}\nend\n` },
  ])('takes both from the environment, also from a file with $name', async ({ encode }) => {
    const path = join(made.dirOf('n1'), 'other-ca.crt');
    await writeFile(path, encode(made.ca));
    vi.stubEnv('LOGDRIVE_CA', path);
    vi.stubEnv('LOGDRIVE_TOKEN', `${token}\r\n`);
    await connected({}, appendAndRead);
  });

  test('continues a subscription with a new token when the old one is revoked', async () => {
    const issued: string[] = [];
    const issue = async (): Promise<string> => {
      const { id, token: fresh } = await owner.admin.createToken('shop');
      issued.push(id);
      return fresh;
    };
    await connected({ ca: made.ca, auth: { token: issue } }, async (client) => {
      const seen: string[] = [];
      const subscription = client.topic('orders', utf8).subscribe({ from: 'latest' });
      const reading = (async () => {
        for await (const { value } of subscription) seen.push(value);
      })();
      await subscription.started();
      const append = (value: string): Promise<unknown> => owner.topic('orders', utf8).append({ value });
      await append('before');
      await eventually(() => seen.length === 1, { what: 'the first record' });
      await owner.admin.deleteToken('shop', issued[0]!);
      await append('after');
      await eventually(() => seen.length === 2, { what: 'the second record' });
      expect([seen, issued.length]).toEqual([['before', 'after'], 2]);
      await subscription.close();
      await reading;
    });
  });

  test('fails permanently when its token is fixed and revoked', async () => {
    const { id, token: fixed } = await owner.admin.createToken('shop');
    await connected({ ca: made.ca, auth: { token: fixed } }, async (client) => {
      const next = client.topic('orders').subscribe({ from: 'latest' })[Symbol.asyncIterator]().next();
      const failure = expect(next).rejects.toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'none' });
      await client.topic('orders').tail(0);
      await owner.admin.deleteToken('shop', id);
      await failure;
      await expect(client.topic('orders').tail(0)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    });
  });
});

test('the client of an embedded node works beside nodes that want certificates and tokens', async () => {
  const client = cluster.node('n2').client();
  for (let partition = 0; partition < 3; partition++) {
    await client.topic('orders', utf8).append({ value: 'embedded', partition });
  }
  await appendAndRead(client);
  await client.close();
});

describe('an error of connect() says without delay what to do about', () => {
  const brokers: Broker[] = [];

  afterAll(async () => {
    for (const broker of brokers) await broker.stop();
  });

  const failure = async (address: string, options: object = {}): Promise<unknown> =>
    connect(address, { connectTimeoutMs: 60_000, ca: made.ca, auth: { token }, ...options }).then(
      (client) => client.close(),
      (error: unknown) => error,
    );

  async function nodeWith(dir: string): Promise<string> {
    const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', tls: { dir } });
    brokers.push(broker);
    return broker.url!;
  }

  const saying = (pattern: RegExp): unknown =>
    expect.objectContaining({ code: 'CONNECTION', outcome: 'none', message: expect.stringMatching(pattern) });

  test('a certificate of an unknown authority', async () => {
    const pattern = /not from a CA that this client trusts; .*LOGDRIVE_CA.* option ca/;
    expect(await failure(addressOf('n1'), { ca: undefined })).toEqual(saying(pattern));
    await using other = await testCertificates({});
    expect(await failure(addressOf('n1'), { ca: other.ca })).toEqual(saying(pattern));
  });

  test('a certificate for another host', async () => {
    const dir = await made.addNode('elsewhere', ['log.example', '10.9.9.9']);
    expect(await failure(await nodeWith(dir))).toEqual(saying(/its certificate is for log\.example, 10\.9\.9\.9;/));
  });

  test.each([
    { validity: 'expired', pattern: /has expired, or the clock of this machine is wrong/ },
    { validity: 'not yet valid', pattern: /not valid yet: the clock/ },
  ] as const)('a certificate that is $validity', async ({ validity, pattern }) => {
    // A node does not start with it, but may run for longer than its certificate is valid.
    const dir = await made.addNode(validity.replaceAll(' ', '-'), ['127.0.0.1'], { validity });
    const [cert, key] = await Promise.all(['tls.crt', 'tls.key'].map((name) => readFile(join(dir, name))));
    const server = createServer({ cert, key }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    expect(await failure(`https://127.0.0.1:${(server.address() as AddressInfo).port}`)).toEqual(saying(pattern));
    server.close();
  });

  test('plain HTTP to a port that speaks TLS, and the reverse', async () => {
    expect(await failure(addressOf('n1').replace('https:', 'http:'))).toEqual(
      saying(/the server answered 400: .*https:/),
    );
    const plain = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
    brokers.push(plain);
    expect(await failure(plain.url!.replace('ws:', 'https:'))).toEqual(saying(/use http:\/\//));
  });

  test('a token that is missing or wrong', async () => {
    const unauthenticated = expect.objectContaining({ code: 'UNAUTHENTICATED', outcome: 'none' });
    expect(await failure(addressOf('n1'), { auth: undefined })).toEqual(unauthenticated);
    expect(await failure(addressOf('n1'), { auth: { token: 'wrong' } })).toEqual(unauthenticated);
  });

  test.each([
    { name: 'a path in place of the text', caOf: () => 'ca.crt', says: 'it is the text of a PEM file, not its path' },
    { name: 'a Buffer', caOf: (ca: string) => Buffer.from(ca), says: 'not an object (Buffer)' },
    { name: 'half a file', caOf: (ca: string) => ca.slice(0, 200), says: 'ca does not consist of whole certificates' },
  ])('$name as ca', async ({ caOf, says }) => {
    const error = await failure(addressOf('n1'), { ca: caOf(made.ca) });
    expect(error).toMatchObject({ code: 'INVALID', message: expect.stringContaining(says) });
  });

  test('a file in LOGDRIVE_CA that is not there', async () => {
    vi.stubEnv('LOGDRIVE_CA', join(made.dirOf('n1'), 'none.crt'));
    const error = await failure(addressOf('n1'), { ca: undefined });
    expect(error).toMatchObject({ code: 'INVALID', message: expect.stringMatching(/^LOGDRIVE_CA: ENOENT/) });
  });
});
