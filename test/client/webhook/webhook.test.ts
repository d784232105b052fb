/** Webhooks with servers of their own on loopback, and with a network that only records what would be dialled. */
import { createServer, type IncomingMessage, type RequestListener, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Job, nodePlatform } from '../../../src/client/index.ts';
import { Breakers } from '../../../src/client/webhook/breaker.ts';
import { type WebhookWorld, webhookIn } from '../../../src/client/webhook/handler.ts';
import { type Network, systemNetwork, type Target } from '../../../src/client/webhook/network.ts';
import type { WebhookOptions } from '../../../src/client/webhook/options.ts';
import { secretOf, signatureOf } from '../../../src/client/webhook/signature.ts';
import { eventually } from '../../support/eventually.ts';

const SECRETS = [1, 2].map((fill) => `whsec_${Buffer.alloc(32, fill).toString('base64')}`);
const NOW_MS = Date.UTC(2026, 0, 1);

interface Received {
  readonly method: string | undefined;
  readonly url: string | undefined;
  readonly headers: IncomingMessage['headers'];
  readonly body: string;
}

let world: WebhookWorld;
let received: Received[];
const servers: Server[] = [];

beforeEach(() => {
  world = { ...nodePlatform, network: systemNetwork, breakers: new Breakers(nodePlatform) };
  received = [];
});
afterEach(async () => {
  for (const server of servers) server.closeAllConnections();
  await Promise.all(servers.splice(0).map((server) => new Promise((resolve) => server.close(resolve))));
});

async function listen(server: Server): Promise<number> {
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return (server.address() as AddressInfo).port;
}

/** A receiver on this machine that records requests. @returns its port. */
function receiver(answer: RequestListener): Promise<number> {
  const server = createServer(async (request, response) => {
    const { method, url, headers } = request;
    let body = '';
    for await (const chunk of request.setEncoding('utf8')) body += chunk;
    received.push({ method, url, headers, body });
    answer(request, response);
  });
  return listen(server);
}

/** @param settled Gets what is done with it. */
function jobOf(settled: unknown[], given: Partial<Job<unknown, unknown>> = {}): Job<unknown, unknown> {
  const settle =
    (how: string) =>
    async (...values: readonly unknown[]) =>
      void settled.push(how, ...values);
  return {
    topic: 'orders',
    partition: 0,
    offset: 7,
    timestamp: 1,
    key: undefined,
    value: { id: 1 },
    headers: [],
    id: '5-0-7',
    eventId: 'c1-5-0-7',
    grant: 9,
    deliveries: 1,
    signal: new AbortController().signal,
    ack: settle('ack'),
    retry: settle('retry'),
    reject: settle('reject'),
    handBack: settle('handBack'),
    postpone: settle('postpone'),
    ...given,
  } as Job<unknown, unknown>;
}

/** What a handler did with a job. */
async function run(
  options: Partial<WebhookOptions> & { readonly url: string },
  given?: Partial<Job<unknown, unknown>>,
): Promise<readonly unknown[]> {
  const settled: unknown[] = [];
  try {
    await webhookIn(world, { secrets: SECRETS, ...options })(jobOf(settled, given));
    return settled.length === 0 ? ['done'] : settled;
  } catch (error) {
    if (settled.length > 0) return settled;
    return [(error as Error).name, (error as Error).message];
  }
}

const local = (port: number, path = '/') => ({ url: `http://localhost:${port}${path}`, allow: ['localhost'] });

describe('a webhook', () => {
  test('sends the record, signed with every secret', async () => {
    const port = await receiver((_, response) => response.writeHead(204).end());
    const sinceS = Math.floor(Date.now() / 1_000);
    expect(await run(local(port, '/hook?from=orders'))).toEqual(['done']);
    const [{ headers, ...rest }] = received as [Received];
    expect(rest).toEqual({ method: 'POST', url: '/hook?from=orders', body: '{"id":1}' });
    expect(headers).toMatchObject({
      host: `localhost:${port}`,
      'content-type': 'application/json',
      'content-length': '8',
      'webhook-id': 'c1-5-0-7',
      'user-agent': 'logdrive-webhook',
      accept: '*/*',
    });
    const timestamp = Number(headers['webhook-timestamp']);
    expect(timestamp).toBe(sinceS);
    const signed = { id: 'c1-5-0-7', timestamp, body: Buffer.from(rest.body) };
    expect(headers['webhook-signature']).toBe(signatureOf(SECRETS.map(secretOf), signed));
  });

  test('sends text and bytes as they are, with the content type of the record', async () => {
    const port = await receiver((_, response) => response.end());
    const headers = [{ key: 'Content-Type', value: Buffer.from('text/csv') }];
    await run(local(port), { value: 'a;b', headers });
    await run(local(port), { value: Buffer.from('[1, 2]') });
    await run(local(port), { value: undefined });
    expect(received.map(({ headers, body }) => [headers['content-type'], body])).toEqual([
      ['text/csv', 'a;b'],
      ['application/json', '[1, 2]'],
      ['application/json', ''],
    ]);
    const invalid = [{ key: 'content-type', value: Buffer.from('text/csv\r\nx: y') }];
    expect(await run(local(port), { headers: invalid })).toEqual(['Reject', expect.stringContaining('content-type')]);
  });

  test('keeps its connection for the next record', async () => {
    const ports = new Set<number | undefined>();
    const port = await receiver((request, response) => {
      ports.add(request.socket.remotePort);
      response.end('thank you');
    });
    const send = webhookIn(world, { ...local(port), secrets: SECRETS });
    const signal = new AbortController().signal;
    const job = { value: 1, headers: [], id: '5-0-7', signal } as unknown as Job<unknown, unknown>;
    for (let at = 0; at < 3; at += 1) await send(job);
    expect([received.length, ports.size]).toEqual([3, 1]);
  });

  test.each([400, 404, 500, 503])('has the record tried again after status %i', async (status) => {
    const port = await receiver((_, response) => response.writeHead(status).end());
    expect(await run(local(port))).toEqual(['Error', `localhost:${port} answered with status ${status}`]);
  });

  test('does not follow a redirect', async () => {
    const port = await receiver((_, response) => response.writeHead(307, { location: '/other' }).end());
    expect(await run(local(port))).toEqual(['Error', `localhost:${port} answered with status 307`]);
    expect(received).toHaveLength(1);
  });

  test.each([
    ['in seconds', '90', 90_000],
    ['as a date', new Date(NOW_MS + 100_000).toUTCString(), 100_000],
    ['that is short, but not sooner than the record would be', '0', 1_000],
    ['of years, but only a day', '99999999', 86_400_000],
  ])('respects a Retry-After %s', async (_, header, afterMs) => {
    world = { ...world, clock: { ...world.clock, nowMs: () => NOW_MS } };
    const port = await receiver((_, response) => response.writeHead(429, { 'retry-after': header }).end());
    const reason = `localhost:${port} answered with status 429`;
    expect(await run(local(port))).toEqual(['retry', { afterMs, reason }]);
  });

  test('gives up a receiver that does not answer in time, or closes the connection', async () => {
    const silent = await receiver(() => undefined);
    const reason = `no answer from localhost:${silent}: it took longer than 50 ms`;
    expect(await run({ ...local(silent), timeoutMs: 50 })).toEqual(['Error', reason]);
    const closing = await receiver((request) => request.socket.destroy());
    expect(await run(local(closing))).toEqual([
      'Error',
      expect.stringContaining(`localhost:${closing}: socket hang up`),
    ]);
  });

  test('has an answer when the status is there, and gives the rest the same time', { tags: 'slow' }, async () => {
    const ends: string[] = [];
    let last: ServerResponse | undefined;
    const port = await receiver((_, response) => {
      last = response;
      response.writeHead(200).write('accepted');
      response.once('close', () => ends.push(response.writableFinished ? 'whole' : 'cut off'));
    });
    expect(await run(local(port))).toEqual(['done']);
    last?.end();
    await eventually(() => ends.length === 1, { what: 'the end of the answer' });
    expect(await run({ ...local(port), timeoutMs: 1_000 })).toEqual(['done']);
    await eventually(() => ends.length === 2, { what: 'the end of the connection' });
    expect([ends, received.length]).toEqual([['whole', 'cut off'], 2]);
  });

  test('keeps a limited number of answers without an end', { tags: 'slow' }, async () => {
    let open = 0;
    const port = await receiver((_, response) => {
      open += 1;
      response.once('close', () => {
        open -= 1;
      });
      response.writeHead(200).write('accepted');
    });
    const send = webhookIn(world, { ...local(port), secrets: SECRETS });
    for (let at = 0; at < 105; at += 1) await send(jobOf([]));
    await eventually(() => open === 100, { what: 'the oldest answers to be cut off' });
  });

  test('rejects only the job that got 410, and counts that as a failure of the URL', async () => {
    const port = await receiver((_, response) => response.writeHead(received.length === 2 ? 204 : 410).end());
    const rejected = ['Reject', `localhost:${port} answered with status 410`];
    expect([await run(local(port)), await run(local(port))]).toEqual([rejected, ['done']]);
    for (let at = 0; at < 5; at += 1) expect(await run(local(port))).toEqual(rejected);
    expect([(await run(local(port)))[0], received.length]).toEqual(['postpone', 7]);
  });

  test('without stopOnGone still sends to a URL that another webhook has given up', async () => {
    const port = await receiver((_, response) => response.writeHead(received.length === 1 ? 410 : 204).end());
    await run({ ...local(port), stopOnGone: true });
    expect(await run(local(port))).toEqual(['done']);
  });

  test.each([
    ['a large number', '{ "id": 1234567890123456789 }', JSON.parse('{"id":1234567890123456789}'), undefined],
    ['fields that a schema has reordered', '{"b":1.0,"a":2}', { a: 2, b: 1 }, undefined],
    ['a string from json()', '"<a/>"', '<a/>', '<a/>'],
    ['text', '"hi"', '"hi"', undefined],
    ['a field that was removed', '{"id":1,"secret":2}', { id: 1 }, '{"id":1}'],
    [
      'large numbers beside fields that were removed, changed and added',
      '{"secret":"\\"1","ids":[1234567890123456781,1234567890123456782],"n":-1.5e3,"a":{"id":9007199254740993}}',
      { ids: Array(2).fill(Number('1234567890123456781')), n: 2, a: { id: 2 ** 53, more: [null, {}] } },
      '{"ids":[1234567890123456781,1234567890123456782],"n":2,"a":{"id":9007199254740993,"more":[null,{}]}}',
    ],
    ['an array whose items have moved', '[9007199254740993,9007199254740992]', [2 ** 53], '[9007199254740992]'],
    ['no value', '', undefined, ''],
    ['another format', 'id=1', { id: 1 }, '{"id":1}'],
  ])('sends the stored bytes unless the value differs: %s', async (_, stored, value, changed) => {
    const port = await receiver((_, response) => response.writeHead(204).end());
    await run(local(port), { value, storedValue: Buffer.from(stored) } as never);
    expect(received[0]!.body).toBe(changed ?? stored);
  });

  test('with stopOnGone takes 410 for the end of its URL, and of no other one', async () => {
    const port = await receiver((request, response) => response.writeHead(request.url === '/gone' ? 410 : 204).end());
    const reason = `localhost:${port} answered with status 410: this URL gets nothing more`;
    for (let at = 0; at < 8; at += 1)
      expect(await run({ ...local(port, '/gone'), stopOnGone: true })).toEqual(['Reject', reason]);
    expect(await run({ ...local(port, '/present'), stopOnGone: true })).toEqual(['done']);
    expect(received.map(({ url }) => url)).toEqual(['/gone', '/present']);
  });

  test('takes a status for an answer, whatever follows it', async () => {
    const port = await receiver((_, response) => {
      response.writeHead(200);
      const write = (): void => {
        while (!response.destroyed && response.write('x'.repeat(10_000)));
        response.once('drain', write);
      };
      write();
    });
    expect(await run(local(port))).toEqual(['done']);
  });

  test('ends a request when the job is lost', async () => {
    const worker = new AbortController();
    const port = await receiver(() => worker.abort(new Error('the job is lost')));
    expect(await run(local(port), { signal: worker.signal })).toEqual(['Error', expect.stringContaining('is lost')]);
  });

  test('postpones a record while the URL fails, so that its deliveries are not used up', { tags: 'slow' }, async () => {
    const port = await receiver((_, response) => response.writeHead(500).end());
    const options = local(port);
    const postponed = ['postpone', { afterMs: expect.any(Number) }];
    for (let at = 0; at < 5; at += 1) await run(options);
    expect(await run(options)).toEqual(postponed);
    expect(received).toHaveLength(5);
    // Another webhook with the same URL, and one that is only at the same host.
    expect(await run(options)).toEqual(postponed);
    expect(await run(local(port, '/other'))).toEqual(['Error', expect.any(String)]);
  });
});

describe('a webhook with a network that only records', () => {
  let addresses: Record<string, readonly string[]>;
  let resolved: string[];
  let dialled: Target[];

  beforeEach(() => {
    addresses = {};
    resolved = [];
    dialled = [];
    const network: Network = {
      resolve: async (host) => {
        resolved.push(host);
        return addresses[host] ?? [];
      },
      dial: async (target) => {
        dialled.push(target);
        throw new Error('recorded');
      },
    };
    world = { ...world, network };
  });

  test('dials the addresses that it has checked', async () => {
    addresses['hooks.example'] = ['1.1.1.1', '2606:4700::1111'];
    const reason = 'no answer from hooks.example: recorded';
    expect(await run({ url: 'https://hooks.example/hook' })).toEqual(['Error', reason]);
    expect(dialled).toEqual([{ host: 'hooks.example', port: 443, addresses: addresses['hooks.example'] }]);
    expect(resolved).toEqual(['hooks.example']);
  });

  test.each([['127.0.0.1'], ['10.0.0.1'], ['169.254.169.254'], ['::1'], ['fd00::1'], ['::ffff:192.168.0.1']])(
    'does not dial a host with the address %s',
    async (address) => {
      addresses['hooks.example'] = ['1.1.1.1', address];
      const reason = `no answer from hooks.example: hooks.example has the address ${address}, which is not public`;
      expect(await run({ url: 'https://hooks.example/hook' })).toEqual(['Error', reason]);
      expect(dialled).toEqual([]);
    },
  );

  test('does not dial a host without an address', async () => {
    const reason = 'no answer from hooks.example: hooks.example has no address';
    expect(await run({ url: 'https://hooks.example/hook' })).toEqual(['Error', reason]);
    expect(dialled).toEqual([]);
  });

  test('gives up a host that does not accept a connection in time', async () => {
    world = { ...world, network: { resolve: async () => ['1.1.1.1'], dial: () => new Promise(() => undefined) } };
    const reason = 'no answer from hooks.example: it took longer than 50 ms';
    expect(await run({ url: 'https://hooks.example/hook', timeoutMs: 50 })).toEqual(['Error', reason]);
  });

  test('dials what the operator has allowed by name or by address', async () => {
    addresses['crm.internal'] = ['10.0.0.1'];
    await run({ url: 'http://CRM.internal/hook', allow: ['crm.Internal'] });
    await run({ url: 'https://crm.internal/hook', allow: ['10.0.0.1'] });
    await run({ url: 'http://[fd00::1]:8080/hook', allow: ['fd00:0::1'] });
    expect(dialled).toEqual([
      { host: 'crm.internal', port: 80, addresses: ['10.0.0.1'] },
      { host: 'crm.internal', port: 443, addresses: ['10.0.0.1'] },
      { host: 'fd00::1', port: 8080, addresses: ['fd00::1'] },
    ]);
    await run({ url: 'https://crm.internal/hook', allow: ['10.0.0.2', 'internal'] });
    expect(dialled).toHaveLength(3);
  });

  test('checks a name again for each new connection', async () => {
    addresses['hooks.example'] = ['1.1.1.1'];
    const url = 'https://hooks.example/hook';
    await run({ url });
    addresses['hooks.example'] = ['10.0.0.1'];
    expect(await run({ url })).toEqual(['Error', expect.stringContaining('10.0.0.1, which is not public')]);
    expect(dialled.map((target) => target.addresses)).toEqual([['1.1.1.1']]);
  });
});

test.each([
  ['http://hooks.example/', 'begins with https://'],
  ['ftp://hooks.example/', 'begins with https://'],
  ['hooks.example', 'is not a URL'],
  ['https://user:password@hooks.example/', 'no user and password'],
  ['https://127.0.0.1/', '127.0.0.1 is not a public address'],
  ['https://2130706433/', '127.0.0.1 is not a public address'],
  ['https://0x7f.1/', '127.0.0.1 is not a public address'],
  ['https://[::ffff:10.0.0.1]/', '::ffff:a00:1 is not a public address'],
  ['https://169.254.169.254/latest', '169.254.169.254 is not a public address'],
])('the URL %s is refused at once', (url, message) => {
  expect(() => webhookIn(world, { url, secrets: SECRETS })).toThrow(message);
});

test('a webhook without a secret, or with an unknown option, is refused', () => {
  const url = 'https://hooks.example/';
  expect(() => webhookIn(world, { url, secrets: [] })).toThrow('at least one secret');
  expect(() => webhookIn(world, { url, secrets: SECRETS, allow: ['http://crm.internal'] })).toThrow('is not a host');
  expect(() => webhookIn(world, { url, secrets: SECRETS, follow: true } as WebhookOptions)).toThrow(
    'no option "follow"',
  );
});
