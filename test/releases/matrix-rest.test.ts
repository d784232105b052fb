/** The data of the releases that matrix.test.ts leaves out. */
import { test } from 'vitest';
import { hasReleased, VERSIONS } from '../support/released.ts';
import { GATE_VERSIONS, runMatrix } from './matrix/run.ts';

const REST = VERSIONS.filter((version) => !GATE_VERSIONS.includes(version));

test.runIf(hasReleased).each(REST)("today's build finishes all that %s has stored", runMatrix);
