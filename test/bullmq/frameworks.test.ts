/** `@nestjs/bullmq` and Bull Board without Redis. They are installed from the registry that npm is configured for. */
// @module-tag slow
import { execFile } from 'node:child_process';
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { writeClientPackage } from '../../bin/build/client-package.ts';
import { findChromium, launchChromium, newPage } from '../e2e/support/chromium.ts';
import type { ExampleProcess } from '../processes/support/example-process.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { startApp } from './apps/start.ts';

const LIBRARIES = {
  '@bull-board/api': '9.10.1',
  '@bull-board/express': '9.10.1',
  '@nestjs/bullmq': '12.0.0',
  '@nestjs/common': '12.6.3',
  '@nestjs/core': '12.6.3',
  express: '5.3.0',
};
const CHROMIUM = findChromium();

let project: string;

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), 'logdrive-frameworks-'));
  await writeClientPackage({ root: resolve('.'), outDir: join(project, 'client') });
  const { version: bullmq } = JSON.parse(await readFile('node_modules/bullmq/package.json', 'utf8'));
  const dependencies = { ...LIBRARIES, bullmq, 'logdrive-client': 'file:client' };
  await writeFile(join(project, 'package.json'), JSON.stringify({ private: true, dependencies }));
  const flags = ['--install-links', '--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
  await promisify(execFile)('npm', ['install', ...flags], { cwd: project });
  await cp('test/bullmq/apps', project, { recursive: true });
});
afterAll(() => rm(project, { recursive: true }));

async function start(name: string): Promise<ExampleProcess> {
  const cluster = await TestCluster.create({ nodes: 1 });
  onTestFinished(() => cluster[Symbol.asyncDispose]());
  const program = join(project, name);
  return await startApp(
    program,
    cluster.servers,
    {},
    createRequire(program).resolve('logdrive-client/bullmq/register'),
  );
}

test('a NestJS application retries, reports and schedules jobs, and finishes its last one before it exits', async () => {
  const app = await start('nest.mjs');
  expect(await app.ended).toEqual([0, null]);
  expect(JSON.parse(app.output)).toEqual({
    failures: ['welcome: busy'],
    progress: [50],
    result: 'sent to ann',
    state: 'completed',
    digests: 2,
    slow: 'finished',
  });
});

test.runIf(CHROMIUM)('Bull Board shows and changes the jobs of every state', async () => {
  const app = await start('board.cjs');
  const url = await eventually(() => /^http:\S+/m.exec(app.output)?.[0], { what: 'the board', timeoutMs: 60_000 });
  // The board links to fonts on another host.
  await using browser = await launchChromium(CHROMIUM!, [
    '--no-proxy-server',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  ]);
  const page = await newPage(browser, { locale: 'en-US' });
  const problems: string[] = [];
  page.on('pageerror', ({ message }) => problems.push(message));
  page.on(
    'response',
    (response) => response.status() >= 400 && problems.push(`${response.status()} ${response.url()}`),
  );
  const link = (name: string | RegExp) => page.getByRole('main').getByRole('link', { name, exact: true });
  const confirm = async (role: 'button' | 'menuitem', name: string): Promise<void> => {
    await page.getByRole(role, { name }).click();
    await page.getByRole('button', { name: 'Confirm' }).click();
  };
  await page.goto(url);
  await link('mails').click();
  await link('LATEST').waitFor();
  const jobs = {
    ACTIVE: 'newsletter',
    WAITING: 'coupon',
    PRIORITIZED: 'survey',
    DELAYED: 'reminder',
    FAILED: 'invoice',
  };
  for (const [state, name] of Object.entries(jobs)) {
    await link(`${state} 1`).click();
    await link(new RegExp(`^#\\d+ ${name}$`)).waitFor();
  }
  await page.getByText('Error: mailbox is full').waitFor();
  await confirm('button', 'Retry all');
  await link('WAITING 2').waitFor();

  await link('DELAYED 1').click();
  await confirm('button', 'Promote all');
  await link('WAITING 3').waitFor();

  await link('COMPLETED 1').click();
  for (const text of ['welcome@example.com', 'receipt 7']) await page.getByText(text).waitFor();
  await page.getByRole('tab', { name: 'Logs' }).click();
  await page.getByText('handed to the relay').waitFor();
  // The board spares the jobs of the last five seconds.
  await page.waitForTimeout(5_000);
  await confirm('button', 'Clean all');
  await link('COMPLETED').waitFor();

  for (const action of ['Pause', 'Resume', 'Empty']) {
    await page.getByRole('main').getByRole('button').first().click();
    await confirm('menuitem', action);
  }
  await link('WAITING').waitFor();
  expect(problems).toEqual([]);
});
