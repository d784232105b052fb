/** State that is in no backup is lost by a restore, so every feature has to declare its export. */
import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { FEATURES } from '../../../src/tools/state/index.ts';

const folders = readdirSync('src/features');

test.each(folders)('the feature %s has an entry in src/tools/state/index.ts', (name) => {
  expect(Object.keys(FEATURES)).toContain(name);
});

test('a feature with a state machine exports and imports its state', () => {
  const stateful = folders.filter((name) => readdirSync(`src/features/${name}`).includes('machine'));
  expect(stateful).toEqual(expect.arrayContaining(['groups', 'later', 'queues']));
  // test/features/transactions/copies.test.ts shows that a restored consumer repeats an unfinished commit.
  for (const name of stateful.filter((each) => each !== 'transactions')) {
    expect(FEATURES[name], name).toMatchObject({
      exportState: expect.any(Function),
      importState: expect.any(Function),
    });
  }
});
