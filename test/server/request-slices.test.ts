import { setImmediate as nextTick } from 'node:timers/promises';
import { afterEach, expect, test, vi } from 'vitest';
import type { Frame } from '../../src/protocol/index.ts';
import { RequestSlices, SLICE_REQUESTS as SLICE, SLICE_TICKS } from '../../src/server/socket/request-slices.ts';
import { Inbox } from '../../src/server/websocket/inbox.ts';
import { closeAll } from './support/closing.ts';
import { append, call, expectProblem, listener, openUsual } from './support/test-http.ts';
import { handWorld } from './support/world.ts';

afterEach(closeAll);

function withRequests(count: number) {
  const { env, time } = handWorld();
  const atEnd: (() => void)[] = [];
  vi.spyOn(time, 'soon').mockImplementation((fn) => atEnd.push(fn));
  const slices = new RequestSlices(env);
  const begun = { due: [] as number[], overdue: [] as number[] };
  for (let id = 0; id < count; id++) {
    if (slices.enter()?.then((verdict) => begun[verdict].push(id)) === undefined) begun.due.push(id);
  }
  /** Ends a tick, and returns how many requests were served and refused so far. */
  const tick = async (ms: number): Promise<number[]> => {
    time.advance(ms);
    for (const fn of atEnd.splice(0)) fn();
    await nextTick();
    return [begun.due.length, begun.overdue.length];
  };
  return { slices, begun, tick, time };
}

test('requests begin in order, one slice in each tick', async () => {
  const { slices, begun, tick } = withRequests(2 * SLICE + 1);
  expect(begun.due).toHaveLength(SLICE);
  expect(await tick(1)).toEqual([2 * SLICE, 0]);
  await tick(1);
  expect(begun.due).toEqual([...Array(2 * SLICE + 1).keys()]);
  expect(slices.enter()).toBeUndefined();
});

test.each([
  { tickMs: 0.5, ticks: 500 },
  { tickMs: 300, ticks: SLICE_TICKS },
])('new connections extend a slice for $ticks ticks of $tickMs ms', async ({ tickMs, ticks }) => {
  const { slices, tick } = withRequests(3 * SLICE);
  for (let count = 1; count <= ticks + 1; count++) {
    slices.onConnecting();
    expect(await tick(tickMs)).toEqual([count < ticks ? SLICE : 2 * SLICE, 0]);
  }
  expect(await tick(1)).toEqual([3 * SLICE, 0]);
});

test('a connection that arrived before the requests of its tick extends their slice too', async () => {
  const { slices, tick } = withRequests(0);
  for (let ticks = 0; ticks < 2; ticks++) {
    slices.onConnecting();
    for (let count = 0; count < SLICE / 2; count++) expect(slices.enter()).toBeUndefined();
    await tick(1);
  }
  expect(slices.enter()).toBeInstanceOf(Promise);
});

test('only a backlog that is both long and old is shed, and a full slice is still served', async () => {
  expect(await withRequests(3 * SLICE).tick(5_000)).toEqual([2 * SLICE, 0]);
  const { tick } = withRequests(20 * SLICE);
  expect(await tick(1_900)).toEqual([2 * SLICE, 0]);
  expect(await tick(200)).toEqual([3 * SLICE, SLICE]);
});

test('an append over a WebSocket waits for its slice, and later frames except pings stay behind it', async () => {
  const { slices, tick, time } = withRequests(SLICE);
  const handled: string[] = [];
  const inbox = new Inbox({
    timers: time,
    slices,
    handle: ({ message }) => handled.push(message.kind),
    requests: () => 0,
  });
  for (const kind of ['append', 'request', 'ping']) inbox.receive({ message: { kind } } as Frame, 100);
  expect(handled).toEqual(['ping']);
  await tick(1);
  expect(handled).toEqual(['ping', 'append', 'request']);
});

test('over HTTP, an overdue append gets 429 on an open connection, other requests are served, and probes never wait', async () => {
  await openUsual();
  const onConnecting = vi.spyOn(listener.slices, 'onConnecting');
  const enter = vi.spyOn(listener.slices, 'enter').mockResolvedValue('overdue');
  expect((await call('GET', '/livez')).status).toBe(200);
  expect(onConnecting).toHaveBeenCalled();
  expect(enter).not.toHaveBeenCalled();
  const refused = await append([{ value: 'a' }]);
  expectProblem(refused, 429, 'OVERLOADED');
  expect(Object.fromEntries(refused.headers)).toMatchObject({ 'retry-after': '1', connection: 'keep-alive' });
  expect((await call('GET', '/v1/topics/orders/records')).json.records).toEqual([]);
});
