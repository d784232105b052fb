/** The data of the first release, the last, and one between them. matrix/run.ts describes the test. */
import { test } from 'vitest';
import { hasReleased } from '../support/released.ts';
import { GATE_VERSIONS, runMatrix } from './matrix/run.ts';

test.runIf(hasReleased).each(GATE_VERSIONS)("today's build finishes all that %s has stored", runMatrix);
