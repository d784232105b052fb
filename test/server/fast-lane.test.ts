/** Which connection carries a group's entries. */
import { expect, test } from 'vitest';
import { FastLane } from '../../src/server/peers/fast-lane.ts';

const [LOADED, QUIET] = [1, 2];
const [SMALL, LARGE] = [300, 1024 * 1024];

function besideLoad(): FastLane {
  const lanes = new FastLane();
  expect(lanes.laneFor(LOADED, LARGE, 0)).toBe('bulk');
  return lanes;
}

test('without a bulk load, all entries stay on the bulk connection', () => {
  const lanes = new FastLane();
  expect([lanes.laneFor(LOADED, 100_000, 0), lanes.laneFor(QUIET, SMALL, 0)]).toEqual(['bulk', 'bulk']);
});

test('small messages pass the bulk load of another group, until a whole period has had none', () => {
  const lanes = besideLoad();
  const chosen = [0, 1, 2].map(() => {
    const lane = lanes.laneFor(QUIET, SMALL, 0);
    lanes.nextPeriod();
    return lane;
  });
  expect(chosen).toEqual(['control', 'control', 'bulk']);
});

test('small messages do not overtake the larger ones of their own group', () => {
  const lanes = besideLoad();
  expect(lanes.laneFor(QUIET, 20_000, 0)).toBe('bulk');
  lanes.nextPeriod();
  expect([lanes.laneFor(LOADED, SMALL, 0), lanes.laneFor(QUIET, SMALL, 0)]).toEqual(['bulk', 'bulk']);
  lanes.laneFor(LOADED, LARGE, 0);
  lanes.nextPeriod();
  expect(lanes.laneFor(QUIET, SMALL, 0)).toBe('control');
});

test('a group leaves a control connection that has a backlog, and does not return at once', () => {
  const lanes = besideLoad();
  expect([lanes.laneFor(QUIET, SMALL, 100_000), lanes.laneFor(QUIET, SMALL, 0)]).toEqual(['bulk', 'bulk']);
});
