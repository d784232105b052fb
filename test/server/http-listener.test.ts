/** The HTTP listener itself: refusals before routing, cross-origin requests, and probes. */
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { LogError } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll } from './support/closing.ts';
import { room } from './support/session-client.ts';
import {
  type Answer,
  append,
  call,
  expectProblem,
  listener,
  openListenerWith,
  openUsual,
} from './support/test-http.ts';
import { until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

/** What Node.js reports from here to the end of the test, such as too many listeners. */
function warningsOf(): readonly string[] {
  const warnings: string[] = [];
  const onWarning = ({ message }: Error): void => void warnings.push(message);
  process.on('warning', onWarning);
  onTestFinished(() => void process.off('warning', onWarning));
  return warnings;
}

describe('unknown routes and methods', () => {
  test.each([
    ['GET', '/v1/nothing', 404, 'NOT_FOUND'],
    ['GET', '/', 404, 'NOT_FOUND'],
    ['PUT', '/v1/topics/orders', 405, 'METHOD_NOT_ALLOWED'],
    ['DELETE', '/v1/topics', 405, 'METHOD_NOT_ALLOWED'],
    ['PATCH', '/v1/topics/orders/records', 405, 'METHOD_NOT_ALLOWED'],
    ['POST', '/metrics', 405, 'METHOD_NOT_ALLOWED'],
    ['GET', '/v1/stream/orders', 404, 'TOPIC_NOT_FOUND'],
    ['PATCH', '/v1/stream/a/b', 405, 'METHOD_NOT_ALLOWED'],
    ['GET', '/v1/topics/%zz', 400, 'INVALID'],
    ['GET', '/v1/topics?x=1', 400, 'INVALID'],
    ['GET', '/v1/cluster?x=1', 400, 'INVALID'],
    ['POST', '/v1/topics/none/records', 404, 'TOPIC_NOT_FOUND'],
    ['GET', `/v1/topics/${'x'.repeat(1_600)}`, 414, 'INVALID'],
  ])('%s %s is %i %s', async (method, path, status, code) => {
    expectProblem(await call(method, path), status, code);
  });

  test('405 lists the allowed methods', async () => {
    const answer = await call('PUT', '/v1/topics/orders/records');
    expect(answer.headers.get('allow')).toBe('POST, GET, HEAD');
  });

  async function raw(bytes: string): Promise<string> {
    const socket: Socket = connect(listener.port, '127.0.0.1');
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    socket.on('error', () => undefined);
    let isClosed = false;
    socket.on('close', () => {
      isClosed = true;
    });
    socket.write(bytes);
    await until('an answer and the end', () => isClosed);
    return text;
  }

  test('clients that keep sending after a malformed request get one response each', async () => {
    const warnings = warningsOf();
    const broken = `no request\r\n\r\n${'x'.repeat(1024 * 1024)}`;
    await Promise.all(Array.from({ length: 100 }, () => raw(broken)));
    expect(warnings).toEqual([]);
  });

  test('accepts headers with twice the longest cursor of an EventSource', async () => {
    const cursor = 'x'.repeat(64 * 400);
    const text = await raw(
      `GET /livez HTTP/1.1\r\nHost: x\r\nReferer: ${cursor}\r\nLast-Event-ID: ${cursor}\r\nConnection: close\r\n\r\n`,
    );
    expect(text).toMatch(/^HTTP\/1.1 200 /);
  });

  test.each([
    ['no HTTP', 'hello\r\n\r\n', 400],
    [
      'both lengths',
      'POST /v1/topics HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
      400,
    ],
    ['two lengths', 'POST /v1/topics HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello', 400],
    ['headers over the limit', `GET / HTTP/1.1\r\nHost: x\r\nX: ${'x'.repeat(66_000)}\r\n\r\n`, 431],
    ['no host', 'GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n', 400],
    [
      'an expectation that nobody knows',
      'POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nExpect: x\r\nContent-Length: 5\r\n\r\n',
      417,
    ],
    ['a bad chunk', 'POST /v1/topics HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n', 400],
  ])('%s is answered with a problem and closed', async (_name, bytes, status) => {
    const text = await raw(bytes);
    expect(text).toMatch(new RegExp(`^HTTP/1.1 ${status} `));
    expect(text).toContain('application/problem+json');
    expect(JSON.parse(text.slice(text.indexOf('\r\n\r\n') + 4))).toMatchObject({ status, outcome: 'none' });
  });

  const post = (headers: string, body: string): string =>
    `POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\n${headers}\r\n\r\n${body}`;

  test.each([
    {
      name: 'lines in front of it',
      begun: post('Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked', ''),
    },
    { name: 'an append in front of it', begun: post('Content-Length: 5', 'hello') },
  ])('garbage after what may have been appended, $name, is answered with outcome unknown', async ({ begun }) => {
    const text = await raw(`${begun}zz\r\n\r\n`);
    expect(text).toContain('application/problem+json');
    expect(text).toContain('"outcome":"unknown"');
  });

  test('reads that arrive in one packet are worked on one after the other, each once the answer before it has left', async () => {
    const socket: Socket = connect(listener.port, '127.0.0.1');
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    const read = 'GET /v1/topics/orders/records?offset=0&waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n';
    socket.write(read.repeat(100));
    await until('the first is worked on', () => listener.broker.calls.length > 0);
    expect((await call('GET', '/livez')).status).toBe(200);
    expect(listener.broker.calls).toEqual(['read 30000 4194304']);
    await append([{ value: 'a' }]);
    await until('all are answered', () => text.split('HTTP/1.1 200 OK').length === 101);
    socket.destroy();
  });

  test('pipelined reads are not started for a client that disconnected', async () => {
    const signals: (AbortSignal | undefined)[] = [];
    listener.broker.read = ({ signal }) => {
      signals.push(signal);
      return new Promise((_, reject) => signal?.addEventListener('abort', () => reject(new LogError('ABORTED'))));
    };
    const socket: Socket = connect(listener.port, '127.0.0.1');
    socket.write('GET /v1/topics/orders/records?waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(100));
    await until('the first is worked on', () => signals.length > 0);
    // An orderly close looks like a half-close until the first response is refused.
    socket.resetAndDestroy();
    await until('the node has seen it', () => signals[0]?.aborted === true);
    expect((await call('GET', '/livez')).status).toBe(200);
    expect(signals).toHaveLength(1);
  });

  test('pipelined reads of a client that has closed in order do not wait, and end with its connection', async () => {
    const signals: AbortSignal[] = [];
    listener.broker.read = async ({ signal }) => {
      signals.push(signal!);
      if (!signal!.aborted) await new Promise((resolve) => signal!.addEventListener('abort', resolve));
      throw new LogError('ABORTED');
    };
    const socket: Socket = connect(listener.port, '127.0.0.1');
    socket.write('GET /v1/topics/orders/records?waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(100));
    await until('the first is worked on', () => signals.length > 0);
    socket.destroy();
    const isGone = async (): Promise<boolean> => /^logdrive_connections.* 0$/m.test(await listener.metrics.scrape());
    await eventually(isGone, { what: 'the end of the connection' });
    expect(signals.length).toBeLessThan(10);
  });

  test('a read pipelined after an append starts after its response, unless the client disconnected', async () => {
    const goOn: (() => void)[] = [];
    listener.broker.beforeAppend = () => new Promise((resolve) => goOn.push(resolve));
    const append = 'POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\na';
    const read = 'GET /v1/topics/orders/records?offset=0&waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n';
    const reads = (): number => listener.broker.calls.filter((made) => made.startsWith('read')).length;
    const [stays, leaves] = [connect(listener.port, '127.0.0.1'), connect(listener.port, '127.0.0.1')];
    for (const socket of [stays, leaves]) socket.write(append + read);
    await until('both append', () => goOn.length === 2);
    leaves.resetAndDestroy();
    expect((await call('GET', '/livez')).status).toBe(200);
    expect(reads()).toBe(0);
    for (const go of goOn) go();
    await until('one reads', () => reads() > 0);
    expect((await call('GET', '/livez')).status).toBe(200);
    expect(reads()).toBe(1);
    stays.destroy();
  });

  test.each([
    { name: 'reads behind one that waits', request: 'GET /livez HTTP/1.1\r\nHost: x\r\n\r\n' },
    {
      name: 'appends',
      request: 'POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\na',
    },
  ])(
    'a client that pipelines thousands of $name before any response is disconnected',
    { tags: 'slow' },
    async ({ request }) => {
      const warnings = warningsOf();
      listener.broker.beforeAppend = () => new Promise(() => undefined);
      const socket: Socket = connect(listener.port, '127.0.0.1');
      let isClosed = false;
      socket.resume();
      socket.on('error', () => undefined);
      socket.on('close', () => {
        isClosed = true;
      });
      const waiting = 'GET /v1/topics/orders/records?waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n';
      socket.write(waiting + request.repeat(1_000));
      await until('it reads', () => listener.broker.calls.length === 1);
      expect((await call('GET', '/livez')).status).toBe(200);
      expect(isClosed).toBe(false);
      socket.write(request.repeat(100));
      await until('it is cut off', () => isClosed);
      expect((await call('GET', '/livez')).status).toBe(200);
      expect(warnings).toEqual([]);
    },
  );

  test('an offer to continue in HTTP/2 is ignored, and the requests answered, as Java clients expect', async () => {
    const socket: Socket = connect(listener.port, '127.0.0.1');
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    const offer = 'Host: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n';
    socket.write(`POST /v1/topics/orders/records HTTP/1.1\r\n${offer}Content-Length: 5\r\n\r\nhel`);
    socket.write('lo');
    await until('it is appended', () => text.includes('"offset":0'));
    for (const answers of [2, 3]) {
      socket.write(`GET /livez HTTP/1.1\r\n${offer}\r\n`);
      await until('it is answered', () => text.split('200 OK').length === answers + 1);
    }
    const read = await call('GET', '/v1/topics/orders/records');
    expect(read.json.records).toMatchObject([{ value: 'hello' }]);
    socket.destroy();
  });

  test('such an offer with each request leaves nothing behind on the connection', async () => {
    const warnings = warningsOf();
    const socket: Socket = connect(listener.port, '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    for (let at = 0; at < 20; at++) {
      socket.write('GET /livez HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n');
      await new Promise((resolve) => socket.once('data', resolve));
    }
    expect(warnings).toEqual([]);
  });

  test('a shutdown waits for a received append, but not for one that never arrives', async () => {
    const { listener, world } = await room();
    let goOn = (): void => undefined;
    listener.broker.beforeAppend = () =>
      new Promise((resolve) => {
        goOn = resolve;
      });
    const head = 'POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n';
    const [whole, half] = [connect(listener.port, '127.0.0.1'), connect(listener.port, '127.0.0.1')];
    let text = '';
    for (const socket of [whole, half]) {
      socket.on('error', () => undefined);
      socket.on('data', (chunk) => {
        text += chunk.toString();
      });
    }
    half.write(`${head}Expect: 100-continue\r\n\r\nhell`);
    whole.write(`${head}\r\nhello`);
    await until('both are here', () => listener.broker.appends.length === 1 && text.includes('100 Continue'));
    let isClosed = false;
    const closed = listener.http.close().then(() => {
      isClosed = true;
    });
    goOn();
    await until('it is answered', () => text.includes('200 OK'));
    expect(isClosed).toBe(false);
    world.time.advance(5_000);
    await closed;
  });

  test('more connections than allowed are dropped, and those within are served', async () => {
    await openListenerWith({ connectionsMax: 2 });
    const sockets = [connect(listener.port, '127.0.0.1'), connect(listener.port, '127.0.0.1')];
    await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.once('connect', resolve))));
    await until('both are counted', () => sockets.every(({ readyState }) => readyState === 'open'));
    const refused = await call('GET', '/v1/cluster');
    expectProblem(refused, 503, 'OVERLOADED');
    expect(refused.headers.get('connection')).toBe('close');
    sockets[0]?.destroy();
    await until('one left', () => sockets[0]?.destroyed === true);
    let status = 0;
    await until('a place is free', () => {
      call('GET', '/v1/cluster').then(
        (answer) => {
          status = answer.status;
        },
        () => undefined,
      );
      return status === 200;
    });
    sockets[1]?.destroy();
  });

  test('an upgrade that is refused frees its place also when its client keeps the connection', async () => {
    await openListenerWith({ connectionsMax: 1 });
    const socket = connect({ port: listener.port, host: '127.0.0.1', allowHalfOpen: true });
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    socket.on('error', () => undefined);
    socket.write('GET /v1/ws HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    await until('it is refused', () => text.includes('UNSUPPORTED'));
    let status = 0;
    await until('the place is free', () => {
      call('GET', '/v1/cluster').then(
        (answer) => {
          status = answer.status;
        },
        () => undefined,
      );
      return status === 200;
    });
    socket.destroy();
  });
});

describe('web pages', () => {
  const from = (origin: string, path = '/v1/cluster', method = 'GET'): Promise<Answer> =>
    call(method, path, { headers: { origin } });

  test('of this host may call', async () => {
    expect((await from(listener.url)).status).toBe(200);
  });

  test.each(['http://evil.example', 'null', 'http://127.0.0.1:1', 'https://127.0.0.1', 'not a url'])(
    'of %s may not',
    async (origin) => {
      expectProblem(await from(origin), 403, 'FORBIDDEN');
    },
  );

  test.each(['that names its origin', 'that reads, of which the browser names none'])(
    'of a name rebound to this machine may not, though the host is the same: a page %s',
    async (what) => {
      await openListenerWith({ isNameChecked: true, origins: ['https://proxied.example'] });
      const socket = connect(listener.port, '127.0.0.1');
      let text = '';
      socket.on('data', (chunk) => {
        text += chunk.toString();
      });
      const ask = async (host: string): Promise<string> => {
        text = '';
        const origin = what.includes('names its') ? `Origin: http://${host}\r\n` : '';
        socket.write(`GET /v1/cluster HTTP/1.1\r\nHost: ${host}\r\n${origin}\r\n`);
        await until('answered', () => text.includes('\r\n\r\n'));
        return text.split(' ')[1] as string;
      };
      expect(await ask('evil.example:4437')).toBe('403');
      expect(await ask('localhost.evil.example')).toBe('403');
      for (const host of ['logs.internal:4437', 'localhost:4437', '127.0.0.1:4437', '[::1]:4437'])
        expect(await ask(host), host).toBe('200');
      if (!what.includes('names its')) expect(await ask('proxied.example')).toBe('200');
      expect(await ask('evil.example:4437')).toBe('403');
      socket.destroy();
    },
  );

  test('that are on the list may, and may read the answer', async () => {
    await openListenerWith({ origins: ['https://app.example'] });
    const answer = await from('https://app.example');
    expect(answer.status).toBe(200);
    expect(answer.headers.get('access-control-allow-origin')).toBe('https://app.example');
    // A browser sends traceparent for the OpenTelemetry of the page.
    const wanted = 'content-type,producer-id,traceparent';
    const headers = { origin: 'https://app.example', 'access-control-request-headers': wanted };
    const preflight = await call('OPTIONS', '/v1/topics/orders/records', { headers });
    expect(preflight.status).toBe(204);
    expect(preflight.headers.get('access-control-allow-headers')).toBe(wanted);
    expectProblem(await from('https://other.example'), 403, 'FORBIDDEN');
  });

  test.each(['/v1/topics', '/livez', '/v1/nothing', '/readyz/nothing'])(
    'of other sites can neither frame nor store %s, nor take it for a script',
    async (path) => {
      const { headers } = await call('GET', path);
      expect(Object.fromEntries(headers)).toMatchObject({
        'cache-control': 'no-store',
        'content-security-policy': "frame-ancestors 'none'",
        'cross-origin-resource-policy': 'same-origin',
        'x-content-type-options': 'nosniff',
      });
    },
  );

  test('of other sites cannot cause a read on a connection that was used before', async () => {
    const headers = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'image' };
    expect((await call('GET', '/v1/topics')).status).toBe(200);
    expectProblem(await call('GET', '/v1/topics', { headers }), 403, 'FORBIDDEN');
  });

  test('a refused page learns no answer through CORS either', async () => {
    const answer = await from('http://evil.example');
    expect(answer.headers.get('access-control-allow-origin')).toBeNull();
  });
});

describe('probes', () => {
  test('a healthy node answers ok, and lists all checks on request', async () => {
    expect((await call('GET', '/readyz')).text).toBe('ok');
    const verbose = await call('GET', '/readyz?verbose');
    expect(verbose.text).toContain('[+] leaders: all have leaders');
    expect((await call('GET', '/readyz/leaders')).text).toBe('ok');
    expectProblem(await call('GET', '/readyz/nothing'), 404, 'NOT_FOUND');
  });

  test('without a majority it is not ready, but alive', async () => {
    listener.broker.checks = [{ name: 'leaders', isOk: false, detail: 'orders/0 has no leader' }];
    const ready = await call('GET', '/readyz');
    expectProblem(ready, 503, 'NO_LEADER');
    expect(ready.json.checks).toContainEqual({ name: 'leaders', ok: false, detail: 'orders/0 has no leader' });
    expect((await call('GET', '/livez')).status).toBe(200);
    expect((await call('GET', '/livez?verbose')).text).toContain('orders/0 has no leader');
    expect((await call('GET', '/startupz')).status).toBe(200);
  });

  test('a partial failure of a serving node is reported, but does not fail the probe', async () => {
    const detail = 'no space for appends; reads continue';
    listener.broker.checks = [{ name: 'disk', isOk: false, isCounted: false, code: 'STORAGE_FULL', detail }];
    expect((await call('GET', '/readyz')).text).toBe('ok');
    expect((await call('GET', '/readyz?verbose')).text).toContain(`[+] disk: not counted: ${detail}`);
    expect(listener.health.isReady()).toBe(true);
    const disk = await call('GET', '/readyz/disk');
    expect(disk.json).toMatchObject({ status: 503, code: 'STORAGE_FULL' });
  });

  test('while it recovers it is alive, not started, and serves nothing', async () => {
    listener.health.broker = undefined;
    expect((await call('GET', '/livez')).status).toBe(200);
    expectProblem(await call('GET', '/startupz'), 503, 'NO_LEADER');
    expectProblem(await call('GET', '/readyz'), 503, 'NO_LEADER');
    expectProblem(await append([{ value: 'a' }]), 503, 'NO_LEADER');
  });

  test('while it drains it is not ready', async () => {
    listener.health.isDraining = true;
    expectProblem(await call('GET', '/readyz'), 503, 'DRAINING');
  });

  test('metrics count requests by route, never by path', async () => {
    await append([{ value: 'a' }]);
    await call('GET', '/v1/topics/secret-name');
    await call('GET', '/v1/topics/secret-name', { headers: { origin: 'https://evil.example' } });
    const { text } = await call('GET', '/metrics');
    expect(text).toContain('logdrive_http_requests_total{route="/v1/topics/:topic",method="GET",status="404"} 1');
    expect(text).toContain('logdrive_http_requests_total{route="/v1/topics/:topic",method="GET",status="403"} 1');
    expect(text).toContain('logdrive_append_records_total{face="http"} 1');
    expect(text).toContain('logdrive_ready 1');
    expect(text).not.toContain('secret-name');
  });

  test('version names the software', async () => {
    expect((await call('GET', '/version')).json).toMatchObject({ name: 'logdrive', node: 'n1', version: '9.9.9' });
  });
});
