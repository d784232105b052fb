/**
 * A smoke test of the packed package: its node, and its client on Node.js, Bun and Deno. It links the declared
 * dependencies from the checkout, so no registry affects the result. package.long.test.ts really installs it.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { skipWithout } from '../support/tools.ts';
import { APP, APP_RESULT, RUNTIMES } from './support/runtimes.ts';
import { TestCluster } from './support/test-cluster.ts';

const project = mkdtempSync(join(tmpdir(), 'logdrive-tarball-'));
const installed = join(project, 'node_modules/logdrive');
let cluster: TestCluster;

async function run(cwd: string, program: string, ...words: string[]): Promise<string> {
  return (await promisify(execFile)(program, words, { cwd })).stdout.trim();
}

beforeAll(async () => {
  const tarball = await run('.', 'npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', project);
  mkdirSync(installed, { recursive: true });
  await run(project, 'tar', '-xzf', tarball, '--strip-components=1', '-C', installed);
  const { bin, dependencies, version } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8'));
  for (const name of Object.keys(dependencies)) {
    const link = join(project, 'node_modules', name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(resolve('node_modules', name), link);
  }
  const files = { ...APP, 'package.json': JSON.stringify({ private: true, dependencies: { logdrive: version } }) };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  cluster = await TestCluster.create({ nodes: 1, start: false });
  cluster.node('n1').start({ executable: join(installed, bin.logdrive) });
  await cluster.node('n1').ready();
});

afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]();
  rmSync(project, { recursive: true });
});

test.for([
  ['node', []],
  ['bun', RUNTIMES.bun],
  ['deno', RUNTIMES.deno],
] as const)('the client appends, subscribes and works on %s', async ([runtime, flags], context) => {
  skipWithout(context, runtime);
  const output = await run(project, runtime, ...flags, 'app.mjs', cluster.node('n1').address, runtime);
  expect(JSON.parse(output)).toEqual(APP_RESULT);
});

test('the node serves the console and its OpenAPI document', async () => {
  for (const path of ['console/', 'console/app.js', 'openapi.json']) {
    expect((await fetch(`http://${cluster.node('n1').address}/${path}`)).status, path).toBe(200);
  }
});
