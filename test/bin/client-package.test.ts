/** The package `logdrive-client`: small, with two dependencies, and the same client as that of `logdrive`. */
// @module-tag slow
import { execFile } from 'node:child_process';
import { glob, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { writeClientPackage } from '../../bin/build/client-package.ts';
import * as client from '../../src/client/index.ts';
import * as tokens from '../../src/client/tokens/index.ts';
import * as webhook from '../../src/client/webhook/index.ts';
import { createBroker } from '../../src/index.ts';
import { linkDependencies } from '../support/link-dependencies.ts';

const BYTES_MAX = 2_930_000;

let project: string;
let outDir: string;

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), 'logdrive-client-'));
  outDir = join(project, 'node_modules/logdrive-client');
  await mkdir(join(project, 'node_modules'));
  await writeClientPackage({ root: resolve('.'), outDir });
  linkDependencies(outDir);
});
afterAll(() => rm(project, { recursive: true }));

const node = async (format: 'module' | 'commonjs', program: string): Promise<string> =>
  (await promisify(execFile)(process.execPath, [`--input-type=${format}`, '-e', program], { cwd: project })).stdout;

test.for(['browser.js', 'browser.cjs'])('%s has the license of the library that it bundles', async (file) => {
  const license = await readFile('node_modules/protobufjs/LICENSE', 'utf8');
  expect(await readFile(join(outDir, file), 'utf8')).toContain(license.trim());
});

test('needs only protobufjs and ws, and has less than 2.93 MB', async () => {
  const manifest = JSON.parse(await readFile(join(outDir, 'package.json'), 'utf8'));
  expect(Object.keys(manifest.dependencies)).toEqual(['protobufjs', 'ws']);
  const paths = await Array.fromAsync(glob('**', { cwd: outDir, exclude: ['node_modules'] }));
  const sizes = await Promise.all(paths.map(async (path) => stat(join(outDir, path))));
  const bytes = sizes.reduce((sum, file) => sum + (file.isFile() ? file.size : 0), 0);
  expect(bytes).toBeLessThan(BYTES_MAX);
});

test('exports what logdrive exports for clients', async () => {
  for (const [path, module] of Object.entries({ '': client, '/tokens': tokens, '/webhook': webhook })) {
    const program = `console.log(JSON.stringify(Object.keys(await import('logdrive-client${path}'))))`;
    expect(JSON.parse(await node('module', program)).sort()).toEqual(Object.keys(module).sort());
  }
});

test('connects, also from CommonJS', async () => {
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  try {
    await broker.ready();
    const body = (connect: string): string => `
      const client = await ${connect}.connect('${broker.url}');
      await client.admin.ensureTopic({ name: 'greetings' });
      const topic = client.topic('greetings', ${connect}.utf8);
      console.log((await topic.append({ value: 'hello' })).offset);
      await client.close();`;
    expect(await node('module', `import * as logdrive from 'logdrive-client'; ${body('logdrive')}`)).toBe('0\n');
    // As tools load it that know no ES modules.
    const file = join(outDir, 'all.cjs');
    expect(await node('commonjs', `(async () => { ${body(`require('${file}')`)} })()`)).toBe('1\n');
  } finally {
    await broker.stop();
  }
});

test.each(['nodenext', 'preserve'])('has types for both module formats with module %s', async (module) => {
  const program = `
    import { type Client, connect } from 'logdrive-client';
    import * as tokens from 'logdrive-client/tokens';
    import * as webhook from 'logdrive-client/webhook';
    export const used: [Promise<Client>, object, object] = [connect('localhost'), tokens, webhook];
    export const wrong: number = connect('localhost');`;
  const files = ['typed.cts', 'typed.mts'];
  for (const file of files) await writeFile(join(project, file), program);
  const flags = ['--noEmit', '--strict', '--module', module, '--types', 'node'];
  const typeRoots = ['--typeRoots', resolve('node_modules/@types')];
  const { stdout } = await promisify(execFile)(resolve('node_modules/.bin/tsc'), [...flags, ...typeRoots, ...files], {
    cwd: project,
  }).catch((error) => error);
  expect(stdout.match(/^\S+: error TS\d+/gm)).toEqual(files.map((file) => `${file}(6,18): error TS2322`));
});
