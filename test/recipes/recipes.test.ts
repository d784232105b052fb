/**
 * Each recipe of the manual that promises order, or no loss or duplicate, keeps that promise on three nodes: with and
 * without keys, and with partitions that are added. A new recipe is one row in READERS or WRITERS.
 */
// @module-tag slow
import { test } from 'vitest';
import { IS_LONG } from '../support/amount.ts';
import { READERS } from './support/readers.ts';
import type { Variant } from './support/recipe.ts';
import { expectPromiseKept } from './support/scenario.ts';
import { WRITERS } from './support/writers.ts';

/** The gate runs the first two that apply to a recipe, and the long suite runs all. */
const VARIANTS: readonly Variant[] = [
  { keys: 'with keys', growth: 'interrupted' },
  { keys: 'without keys', growth: 'before' },
  { keys: 'with keys', growth: 'before' },
  { keys: 'with keys', growth: 'running' },
  { keys: 'with keys', growth: 'never' },
  { keys: 'without keys', growth: 'interrupted' },
  { keys: 'without keys', growth: 'running' },
  { keys: 'without keys', growth: 'never' },
];

for (const recipe of [...READERS, ...WRITERS]) {
  const variants = VARIANTS.filter((variant) => recipe.appliesTo?.(variant) ?? true);
  for (const variant of IS_LONG ? variants : variants.slice(0, 2)) {
    test(`${recipe.name}, ${variant.keys}, growth: ${variant.growth}`, () => expectPromiseKept(recipe, variant));
  }
}
