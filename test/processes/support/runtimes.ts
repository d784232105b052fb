/** A program that uses the installed client, and the runtimes that run it. */
import { readFileSync } from 'node:fs';

/** The arguments of each runtime before the program's name. */
export const RUNTIMES = {
  node: [],
  bun: ['--no-install'],
  deno: ['run', '--no-lock', '--allow-net', '--allow-env', '--allow-read'],
} as const;

/** The files of the program. Its arguments are a node's address and the name of a new topic. */
export const APP: Readonly<Record<string, string>> = {
  'app.mjs': readFileSync('test/processes/support/other-runtime.mjs', 'utf8'),
};

const SIZES = [1, 2, 300_000];
/** The output of the program, as JSON. */
export const APP_RESULT: object = { group: SIZES, stream: SIZES, jobs: SIZES, error: 'TOPIC_NOT_FOUND' };
