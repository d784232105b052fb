/** Runs the programs of README.md and docs/tutorial.md in an empty folder, with the built package. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { json } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

interface Program {
  readonly child: ChildProcessWithoutNullStreams;
  readonly ended: Promise<unknown[]>;
  lines(): string[];
  /** Waits for a line of stdout that starts with the text. */
  prints(text: string): Promise<unknown>;
}

let broker: TestBroker;
let project: string;
let programs: Program[];

/** Saves the first JavaScript example after `marker`, with the address of the test's cluster. */
function save(file: string, marker: string, document = 'docs/tutorial.md'): void {
  const text = readFileSync(document, 'utf8');
  expect(text).toContain(marker);
  const [, code] = /^```js\n(.*?)^```/ms.exec(text.slice(text.indexOf(marker)))!;
  writeFileSync(join(project, file), code!.replaceAll('127.0.0.1:4437', broker.url!));
}

function node(...args: string[]): Program {
  const child = spawn(process.execPath, args, { cwd: project });
  let [stdout, stderr] = ['', ''];
  child.stdout.on('data', (chunk: Buffer) => (stdout += chunk));
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk));
  const lines = (): string[] => stdout.split('\n').slice(0, -1);
  const prints = (text: string): Promise<unknown> => {
    const check = (): boolean => {
      expect(`\n${stdout}`, stderr).toContain(`\n${text}`);
      return true;
    };
    return eventually(check, { what: text });
  };
  const program = { child, ended: once(child, 'close'), lines, prints };
  programs.push(program);
  return program;
}

async function outputOf(...args: string[]): Promise<string[]> {
  const program = node(...args);
  expect(await program.ended).toEqual([0, null]);
  return program.lines();
}

beforeEach(async () => {
  broker = await testBroker({ nodes: 3, listen: true });
  programs = [];
  project = mkdtempSync(join(tmpdir(), 'logdrive-tutorial-'));
  mkdirSync(join(project, 'node_modules'));
  symlinkSync(resolve('.'), join(project, 'node_modules/logdrive'));
  symlinkSync(resolve('node_modules/fastify'), join(project, 'node_modules/fastify'));
  for (const file of ['shop.mjs', 'order.mjs', 'worker.mjs']) save(file, `\`${file}\``);
});

afterEach(async () => {
  for (const { child } of programs) child.kill('SIGKILL');
  await Promise.all(programs.map(({ ended }) => ended));
  await broker.stop();
  rmSync(project, { recursive: true, force: true });
});

test("the README's consumer resumes at its saved position after a kill", async () => {
  save('log.mjs', '`log.mjs`', 'README.md');
  const first = node('log.mjs');
  await first.prints('0 book');
  const { admin } = broker.client();
  const position = async () => (await admin.describeGroup('billing')).partitions[0]?.next;
  await expect.poll(position).toBe(1);
  first.child.kill('SIGKILL');

  const second = node('log.mjs');
  await second.prints('1 book');
  expect(second.lines()).toEqual(['1 book']);
});

test("the README's delayed, named job returns its result after a retry", async () => {
  save('queue.mjs', '`queue.mjs`', 'README.md');
  expect(await outputOf('queue.mjs')).toEqual(['mailed ann']);
});

test('the worker resumes after a kill without charging again, and survives the loss of a node', async () => {
  expect(await outputOf('order.mjs', 'book')).toEqual([expect.stringMatching(/^stored job \d+-0-0$/)]);
  const first = node('worker.mjs');
  await first.prints('delivery 1');
  expect(first.lines()[0]).toBe('charged for book');
  first.child.kill('SIGKILL');

  const second = node('worker.mjs');
  await second.prints('delivery 2');
  second.child.stdin.write('\n');
  await second.prints('shipped book');
  expect(second.lines()).not.toContain('charged for book');

  await broker.kill('leader', 'orders');
  expect(await outputOf('order.mjs', 'pen')).toEqual([expect.stringMatching(/^stored job \d+-0-1$/)]);
  await second.prints('charged for pen');
});

test('the Fastify route and the Next.js route handler append the body of a request', async () => {
  save('app.mjs', '### Fastify');
  save('route.mjs', '### Next.js');
  const requests = `
    import { app } from './app.mjs';
    import { POST } from './route.mjs';
    console.log((await app.inject({ method: 'POST', url: '/orders', payload: { item: 'book' } })).json().id.split('-')[2]);
    process.kill(process.pid, 'SIGTERM');
    const response = await POST(new Request('http://localhost/orders', { method: 'POST', body: '{"item":"pen"}' }));
    console.log((await response.json()).id.split('-')[2]);
    await (await globalThis.logdrive).close();`;
  expect(await outputOf('--input-type=module', '-e', requests)).toEqual(['0', '1']);
  const { records } = await broker.client().topic('orders', json()).read({ level: 'linearizable' });
  expect(records.map(({ value }) => value)).toEqual([{ item: 'book' }, { item: 'pen' }]);
});

test('the Fastify worker stops before a plugin closes its pool', async () => {
  save('app.mjs', '### Fastify');
  save('jobs.mjs', 'Stop a worker in `preClose`');
  const main = `
    import { setTimeout as sleep } from 'node:timers/promises';
    import { app } from './app.mjs';
    import './jobs.mjs';
    import { orders } from './shop.mjs';
    app.decorate('db', {
      async insert() {
        process.kill(process.pid, 'SIGTERM');
        await sleep(200);
        console.log('inserted');
      },
    });
    app.register(async (plugin) => plugin.addHook('onClose', async () => console.log('pool closed')));
    await app.ready();
    await orders.enqueue({ value: { item: 'book' } });`;
  expect(await outputOf('--input-type=module', '-e', main)).toEqual(['inserted', 'pool closed']);
});
