// @module-tag slow
import { amount, firstSeed } from '../../support/amount.ts';
import { testRegionSeeds, testUndoSeed } from '../seeds.ts';

const TRIED = 4;
testRegionSeeds(firstSeed(1, TRIED), amount(TRIED, 80));
testUndoSeed(7);
