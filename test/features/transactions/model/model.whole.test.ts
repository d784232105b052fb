/** The model with one or two faults in each scene. The largest scenes take minutes. */
import { expect, test } from 'vitest';
import { GROUP, members, scenesWith } from './scenes.ts';
import { search } from './search.ts';
import { RULES } from './state.ts';

const SCENES = [...scenesWith(1), ['two members, faults of the group', members('new', 2, GROUP)] as const];

test.each(SCENES)('the rules hold for %s', (_title, scene) => {
  expect(search(scene, RULES)).toBeUndefined();
});
