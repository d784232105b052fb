/** The model of aborts with two or three mishaps in each scene. The largest scenes take minutes. */
import { expect, test } from 'vitest';
import { NAMES, records, safeScenesWith, strays } from './scenes.ts';
import { search } from './search.ts';
import { CONTINUE, FAULTS } from './state.ts';

test.each(safeScenesWith(1))('%s', (_title, scene, server) => {
  expect(search(scene, server)).toBeUndefined();
});

test.each(NAMES)('three mishaps tear and lose neither of two transactions of %s', (client) => {
  const ignored = client === '@platformatic/kafka' ? [FAULTS.record, FAULTS.undone] : [];
  expect(search(records(client, 3, { ignored }), CONTINUE)).toBeUndefined();
});

test('a commit to two targets gets no wrong answer if several requests of an aborted transaction are delayed', () => {
  expect(search(strays([0, 1]), CONTINUE)).toBeUndefined();
});
