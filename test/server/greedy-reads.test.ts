/** A real node whose clients ask for much at once: others are served in between. */
// @module-tag slow

import { connect, type Socket } from 'node:net';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { ReadScheduler } from '../../src/broker/reads/read-scheduler.ts';
import { configOf } from '../../src/config/config.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { block } from '../support/virtual/block.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { MemoryLogger } from './support/world.ts';

const CLIENTS = 120;
afterEach(closeAll);

const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;

async function start(): Promise<{ node: NodeServer; port: number }> {
  const config = configOf({ listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true });
  const node = await startServer(config, { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  return { node, port: Number(new URL(node.httpUrl ?? '').port) };
}

/** The most answers that came in one tick of the event loop: what the node writes in one tick arrives in one. */
async function mostInOneTurn(wanted: number, answers: () => number): Promise<number> {
  let most = 0;
  for (let before = 0; before < wanted;) {
    await new Promise<void>((resolve) => setImmediate(resolve));
    const now = answers();
    most = Math.max(most, now - before);
    before = now;
  }
  return most;
}

/** Computing takes no virtual time, so each step of a read is charged a millisecond. */
function chargeReads(): void {
  const { run } = ReadScheduler.prototype;
  const spy = vi.spyOn(ReadScheduler.prototype, 'run').mockImplementation(function (this: ReadScheduler, client, work) {
    return run.call(this, client, () => {
      block(1);
      return work();
    });
  });
  onTestFinished(() => spy.mockRestore());
}

test.each(['/v1/topics/t/records?limit=1000', '/v1/topics/t/streams/s?limit=1000'])(
  'reads of many connections are spread over ticks of the event loop: %s',
  async (path) => {
    const { node, port } = await start();
    const post = (path: string, type: string, body: string): Promise<Response> =>
      fetch(`${node.httpUrl}/v1/topics${path}`, { method: 'POST', headers: { 'content-type': type }, body });
    expect((await post('', 'application/json', '{"name":"t"}')).status).toBe(201);
    const lines = `${JSON.stringify({ value: 'x'.repeat(100) })}\n`.repeat(1_000);
    expect((await post('/t/records', 'application/x-ndjson', lines)).status).toBe(200);
    const records = Array.from({ length: 1_000 }, () => ({ value: 'x'.repeat(100) }));
    expect((await post('/t/streams/s', 'application/json', JSON.stringify({ records }))).status).toBe(200);

    // Accepted and served once, so that all of them are read from in one tick.
    const clients = await Promise.all(
      Array.from({ length: CLIENTS }, () => {
        const client = connect(port, '127.0.0.1');
        closeLater(() => void client.destroy());
        client.write(get('/livez'));
        return new Promise<Socket>((resolve) => client.once('data', () => resolve(client)));
      }),
    );
    chargeReads();
    let begun = 0;
    for (const client of clients) client.once('data', () => begun++);
    for (const client of clients) client.write(get(path));
    expect(await mostInOneTurn(CLIENTS, () => begun)).toBeLessThan(CLIENTS / 3);
  },
);

test('of the requests that a client sends ahead, each has a tick of its own', async () => {
  const { port } = await start();
  const client = connect(port, '127.0.0.1');
  closeLater(() => void client.destroy());
  let text = '';
  client.on('data', (chunk) => {
    text += chunk.toString('latin1');
  });
  client.write(get('/version').repeat(CLIENTS));
  const answers = (): number => text.split('HTTP/1.1 200').length - 1;
  expect(await mostInOneTurn(CLIENTS, answers)).toBeLessThan(5);
});
