/** docs/examples/mcp-server.mjs with the client of the SDK, over connections that break. */
import { randomUUID } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { freePorts } from '../../support/free-ports.ts';
import { ServerProcesses } from '../support/server-processes.ts';

let broker: TestBroker;
let ports: number[];
let servers: ServerProcesses;

beforeAll(async () => {
  broker = await testBroker({ listen: true });
  ports = await freePorts(2);
  servers = new ServerProcesses('mcp-server.mjs', { LOGDRIVE_SERVER: broker.url, STEP_MS: '60' });
  await Promise.all(ports.map((port) => servers.start(port)));
});
afterAll(async () => {
  await servers[Symbol.asyncDispose]();
  await broker.stop();
});

/** Fails after so many events, as a lost connection does. After a stall, a single chunk may hold all of them. */
function cutAfter(response: Response, events: number): Response {
  let left = events;
  const cut = new TransformStream<Uint8Array, Uint8Array>({
    async transform(chunk, controller) {
      for (const event of `${Buffer.from(chunk)}`.split(/(?<=\n\n)/)) {
        if (left-- === 0) throw new TypeError('the network is gone');
        controller.enqueue(Buffer.from(event));
        // A failure would discard an event that the client has not read yet.
        await setImmediate();
      }
    },
  });
  return new Response(response.body?.pipeThrough(cut), response);
}

test('a client whose connections break gets each message once, from another process', async () => {
  const [one, other] = ports as [number, number];
  const resumed: number[] = [];
  const transport = new StreamableHTTPClientTransport(new URL(`http://localhost:${one}/mcp`), {
    fetch: async (_url, init) => {
      const isResumed = init?.method === 'GET' && new Headers(init.headers).has('last-event-id');
      const response = await fetch(`http://localhost:${isResumed ? other : one}/mcp`, init);
      if (isResumed) resumed.push(response.status);
      return response.headers.get('content-type') === 'text/event-stream' ? cutAfter(response, 15) : response;
    },
  });
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(transport);
  const seen: number[] = [];
  const result = await client.callTool({ name: 'count' }, undefined, {
    onprogress: ({ progress }) => seen.push(progress),
  });
  expect(result.content).toEqual([{ type: 'text', text: 'counted to 50' }]);
  expect(seen).toEqual(Array.from({ length: 50 }, (_, at) => at + 1));
  expect(resumed.length).toBeGreaterThan(1);
  await client.close();
});

test('a page that is known may call, and read the answer', async () => {
  const url = `http://localhost:${ports[0]}/mcp`;
  const origin = 'https://app.example';
  const wanted = 'content-type,mcp-protocol-version';
  const asked = await fetch(url, { method: 'OPTIONS', headers: { origin, 'access-control-request-headers': wanted } });
  expect([asked.status, asked.headers.get('access-control-allow-headers')]).toEqual([204, wanted]);
  const headers = { origin, accept: 'application/json, text/event-stream', 'content-type': 'application/json' };
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' });
  const answer = await fetch(url, { method: 'POST', headers, body });
  expect([answer.status, answer.headers.get('access-control-allow-origin')]).toEqual([200, origin]);
  expect(await answer.text()).toContain('"name":"count"');
});

test('a page that is not known is refused', async () => {
  const url = `http://localhost:${ports[0]}/mcp`;
  for (const method of ['POST', 'GET']) {
    const response = await fetch(url, { method, headers: { origin: 'http://elsewhere.example' } });
    expect([method, response.status]).toEqual([method, 403]);
  }
});

test('an id of no event is refused, and one of an answer has nothing behind it', async () => {
  const url = `http://localhost:${ports[0]}/mcp`;
  const get = (id: string): Promise<Response> => fetch(url, { headers: { 'last-event-id': id } });
  expect((await get('x')).status).toBe(400);
  expect((await get(`${randomUUID()}/1`)).status).toBe(404);
  expect((await fetch(url)).status).toBe(405);
  const response = await fetch(url, {
    method: 'POST',
    headers: {
      accept: 'application/json, text/event-stream',
      'content-type': 'application/json',
      'mcp-protocol-version': '2025-11-25',
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
  });
  const [first, last] = [...(await response.text()).matchAll(/^id: (.*)$/gm)].map(([, id]) => id!);
  expect((await get(last!)).status).toBe(405);
  expect(await (await get(first!)).text()).toContain('"name":"count"');
});
