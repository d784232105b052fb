/** Links on which a history takes ten seconds, and a minute. */
import { describeSlowPage } from './support/slow-page.ts';

describeSlowPage(150);
describeSlowPage(25);
