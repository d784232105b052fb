// @module-tag slow
import { amount, firstSeed } from '../../support/amount.ts';
import { testRegionSeeds } from '../seeds.ts';

const TRIED = 4;
testRegionSeeds(firstSeed(1, TRIED), amount(TRIED, 80));
