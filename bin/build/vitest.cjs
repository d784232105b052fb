/**
 * Runs `vitest run` for one suite, because cmd.exe cannot set a variable for a single command.
 * Usage: node vitest.cjs fast|slow|all|long [ARGUMENT...]
 */
const { pathToFileURL } = require('node:url');

const [suite] = process.argv.splice(2, 1, 'run');
process.env.TEST_SUITE = suite === 'long' ? 'slow' : suite;
if (suite === 'long') process.env.TEST_SCALE ||= '1';
import(pathToFileURL('node_modules/vitest/vitest.mjs').href);
