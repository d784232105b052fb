/** The README's commands under Wine, in a clone as Git for Windows makes it. The tests build on each other. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HAS_TOOLS } from './support/targets.ts';

const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
const SLOW_ELECTIONS = { LOGDRIVE_RAFT__ELECTION_MS_MIN: '2000', LOGDRIVE_RAFT__ELECTION_MS_MAX: '4000' };

describe.skipIf(!HAS_TOOLS)('in a checkout on Windows', () => {
  let folder: string;
  const inCheckout = (path: string): string => join(folder, 'prefix/drive_c/my projects/logdrive', path);

  function start(line: string) {
    const inherited = Object.entries(process.env).filter(
      ([name]) => !/^(VITEST|TEST_(?!TOOLS)|NODE_(?!EXTRA_CA_CERTS)|npm_)/.test(name),
    );
    const child = spawn('.ci/wine', line.split(' '), {
      env: { ...Object.fromEntries(inherited), ...SLOW_ELECTIONS, WINE_FOLDER: folder },
    });
    const run = { child, text: '', closed: once(child, 'close') };
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (run.text += text));
    return run;
  }

  async function outputOf(line: string): Promise<string> {
    const run = start(line);
    expect((await run.closed)[0], run.text).toBe(0);
    return run.text;
  }

  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), 'logdrive-wine-'));
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  test('npm install builds the command', async () => {
    expect(await outputOf('node dist/bin/logdrive.cjs --version')).toContain('logdrive: building');
  });

  test('npm start starts three nodes', async () => {
    const run = start(`npm start -- --port ${(await freePorts(22))[0]}`);
    const isOver = (): boolean => run.text.includes('nodes are ready') || run.child.exitCode !== null;
    await eventually(isOver, { what: 'the cluster', timeoutMs: 300_000 }).finally(() => run.child.kill());
    await run.closed;
    expect(run.text).toContain('3 nodes are ready, data in C:\\my projects\\logdrive\\data');
  });

  test('npm test runs a file', async () => {
    expect(await outputOf('npm test -- test/storage/node-disk.test.ts')).toMatch(/^[1-9]\d* passed, 0 failed/m);
  });

  test('npm run client-package builds the client', async () => {
    await outputOf('npm run client-package');
    expect(existsSync(inCheckout('dist/client-package/types/client/index.d.ts'))).toBe(true);
  });

  test('another project installs the file of npm pack', async () => {
    await outputOf('npm pack --silent');
    mkdirSync(inCheckout('../shop'));
    writeFileSync(inCheckout('../shop/package.json'), '{}');
    await outputOf(`cd ..\\shop && npm install --no-audit --prefer-offline ..\\logdrive\\logdrive-${version}.tgz`);
    expect(await outputOf('cd ..\\shop && npx --no -- logdrive --version')).toContain(version);
  });
});
