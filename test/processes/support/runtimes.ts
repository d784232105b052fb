/** A program that uses the installed client, and the runtimes of .ci/tools that run it. */
import { readFileSync } from 'node:fs';

/** The arguments of each runtime before the program's name. */
export const RUNTIMES = {
  'node20.19': [],
  'node22.12': [],
  node24: [],
  node26: [],
  bun: ['--no-install'],
  deno: ['run', '--no-lock', '--allow-net', '--allow-env', '--allow-read'],
};

/** The files of the program. Its arguments are a node's address and the name of a new topic. */
export const APP = { 'app.mjs': readFileSync('test/processes/support/other-runtime.mjs', 'utf8') };

const SIZES = [1, 2, 300_000];
/** The output of the program, as JSON. */
export const APP_RESULT = { group: SIZES, stream: SIZES, jobs: SIZES, error: 'TOPIC_NOT_FOUND' };
