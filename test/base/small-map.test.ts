import { expect, test } from 'vitest';
import { SmallMap } from '../../src/base/small-map.ts';
import { seededRandom } from '../broker/support/sim-env.ts';

test('it behaves like a Map', () => {
  const random = seededRandom(1);
  const maps = [new SmallMap<number, number>(), new Map<number, number>()];
  for (let step = 0; step < 2_000; step++) {
    const [key, choice] = [Math.floor(random() * 3), random()];
    const [actual, expected] = maps.map((map) => {
      if (choice < 0.4) map.set(key, step);
      else if (choice < 0.45) map.clear();
      return [choice > 0.5 && map.delete(key), map.size, [0, 1, 2].map((each) => map.get(each)), [...map.values()]];
    });
    expect(actual).toEqual(expected);
  }
});
