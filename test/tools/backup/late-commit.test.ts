import { expect, test } from 'vitest';
import { StoreError } from '../../../src/base/store.ts';
import type { Link } from '../../support/memory-store.ts';
import { isManifestWrite, Site } from './support/site.ts';

test('a manifest that appears after its commit has failed still has its data file', async () => {
  await using site = await Site.start();
  await site.save('a');
  let late: (() => unknown) | undefined;
  const link: Link = async (request, effect) => {
    if (!isManifestWrite('commit')(request)) return effect();
    late ??= effect;
    throw new StoreError('unavailable', '503');
  };

  await expect(site.save('b', { link })).rejects.toThrow();
  late!();

  expect(await site.verified()).toHaveLength(2);
  expect(await site.restored()).toEqual(['a', 'b']);
});
