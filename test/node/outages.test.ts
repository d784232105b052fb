import { expect, test } from 'vitest';
import { Outages } from '../../src/node/index.ts';
import { World } from '../client/support/world.ts';
import { MemoryLogger } from '../server/support/world.ts';

function node() {
  const world = new World();
  const outages = new Outages({ ...world.platform, logger: new MemoryLogger() });
  const startMs = world.nowMs;
  const left: number[] = [];
  const connect = (isMovable: boolean) => outages.watch({ isMovable, leave: () => left.push(world.nowMs - startMs) });
  const pass = async (ms: number, canServe: boolean) => {
    for (let passed = 0; passed < ms; passed += 100, await world.advance(100)) outages.tick(canServe);
  };
  return { left, connect, pass };
}

test('elections send no client away', async () => {
  const { left, connect, pass } = node();
  connect(true);
  for (const canServe of [false, true, false]) await pass(1_900, canServe);
  expect([left, connect(true).isUnready()]).toEqual([[], false]);
});

test('the clients from before an outage leave once, one after the other', async () => {
  const { left, connect, pass } = node();
  for (const isMovable of [true, false, false]) connect(isMovable);
  connect(true).stop();
  await pass(60_000, false);
  expect(left).toEqual([2_000, 2_002, 2_004]);
});

test('a client that connects during an outage stays, unless it is movable', async () => {
  const { left, connect, pass } = node();
  await pass(20_000, false);
  expect([connect(false).isUnready(), connect(true).isUnready()]).toEqual([true, true]);
  connect(true).stop();
  await pass(60_000, false);
  expect(left).toEqual([22_000]);
});
