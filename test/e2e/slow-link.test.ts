/** The fastest of the slow links. slow-link.long.test.ts has the others. */
// @module-tag slow
import { describeSlowPage } from './support/slow-page.ts';

describeSlowPage(600);
