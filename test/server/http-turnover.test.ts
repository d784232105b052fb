/** Which responses end their connection, so that a TCP load balancer can choose another node. */
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { LogError } from '../../src/protocol/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { append, listener, openUsual } from './support/test-http.ts';
import { dismisserOf } from './support/test-listener.ts';

let agent: Agent;
let dismiss: () => void;
let isUnready: boolean;

beforeEach(async () => {
  await openUsual();
  isUnready = true;
  dismiss = dismisserOf(listener, () => isUnready);
  agent = new Agent({ keepAlive: true, maxSockets: 1 });
  closeLater(() => agent.destroy());
});
afterEach(closeAll);

async function connectionAfter(accept = 'application/json', query = ''): Promise<string | undefined> {
  const request = get(`${listener.url}/v1/topics/orders/records${query}`, { agent, headers: { accept } });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.resume().headers.connection;
}

test('a connection that is asked to leave ends after an empty page, and a new one stays', async () => {
  expect(await connectionAfter()).toBe('keep-alive');
  dismiss();
  expect(await connectionAfter()).toBe('close');
  expect(await connectionAfter()).toBe('keep-alive');
});

test.for(['?offset=0', '?offset=0&waitMs=30000', '?limit=0'])('it stays while it gets answers to %s', async (query) => {
  await append([{ value: 'a' }]);
  await connectionAfter();
  dismiss();
  expect(await connectionAfter('application/json', query)).toBe('keep-alive');
  vi.spyOn(listener.broker, 'read').mockRejectedValue(new LogError('NO_LEADER'));
  expect(await connectionAfter()).toBe('close');
});

test('a connection that has stayed through an outage can wait again', async () => {
  await append([{ value: 'a' }]);
  await connectionAfter();
  dismiss();
  await connectionAfter('application/json', '?offset=0&waitMs=5000');
  isUnready = false;
  const beganMs = performance.now();
  const polling = connectionAfter('application/json', '?offset=1&waitMs=30000');
  const appending = sleep(5_000).then(() => append([{ value: 'b' }]));
  expect(await polling).toBe('keep-alive');
  expect(performance.now() - beganMs).toBeCloseTo(5_000, -2);
  await appending;
});

test('an event stream is the last response on its connection', async () => {
  expect(await connectionAfter('text/event-stream')).toBe('close');
});

test.for([0, 11_000])('a long poll ends at once if its connection is asked to leave after %d ms', async (afterMs) => {
  await connectionAfter();
  const beganMs = performance.now();
  const polling = connectionAfter('application/json', '?waitMs=30000');
  if (afterMs > 0) await sleep(afterMs);
  dismiss();
  expect(await polling).toBe('close');
  expect(performance.now() - beganMs).toBeCloseTo(afterMs, -2);
});
