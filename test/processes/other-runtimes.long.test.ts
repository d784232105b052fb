/**
 * The packed package with the runtimes, package managers and frameworks that the manual names. The programs come from
 * .ci/tools. Libraries are installed from the registry that npm is configured for.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { build, transformSync } from 'esbuild';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { json } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HAS_POSTGRES, startPostgres, whileLocked } from '../support/postgres.ts';
import { HANG_MS } from '../support/real-time.ts';
import { skipWithout } from '../support/tools.ts';
import { ExampleProcess } from './support/example-process.ts';
import { APP, APP_RESULT, RUNTIMES } from './support/runtimes.ts';

const INSTALLERS = {
  pnpm: ['install', '--no-frozen-lockfile'],
  yarn1: ['install', '--ignore-engines'],
  yarn4: ['install', '--no-immutable'],
  bun: ['install'],
};
/** The client does not recognize this spelling of loopback, so it treats the node as another machine. */
const OTHER_HOST = '[::ffff:127.0.0.1]';

const folder = mkdtempSync(join(tmpdir(), 'logdrive-runtimes-'));
const env: NodeJS.ProcessEnv = {
  ...process.env,
  NODE_ENV: undefined,
  DENO_NO_UPDATE_CHECK: '1',
  DO_NOT_TRACK: '1',
  NEXT_TELEMETRY_DISABLED: '1',
  PIP_DISABLE_PIP_VERSION_CHECK: '1',
  PYTHONPYCACHEPREFIX: join(folder, 'bytecode'),
  YARN_ENABLE_TELEMETRY: '0',
};
let tarball: string;
/** A project without other dependencies. */
let plain: string;

type Texts = Readonly<Record<string, string>>;

async function run(cwd: string, [program, ...words]: readonly string[], more: Texts = {}): Promise<string> {
  const options = { cwd, env: { ...env, ...more }, timeout: HANG_MS / 2 };
  const { stdout } = await promisify(execFile)(program!, words, options).catch((error) => {
    throw new Error(`${error.message}${error.stdout}`);
  });
  return stdout.trim();
}

function projectWith(files: Texts, libraries: Texts = {}): string {
  const project = mkdtempSync(join(folder, 'project-'));
  const manifest = { name: 'shop', private: true, dependencies: { ...libraries, logdrive: `file:${tarball}` } };
  for (const [name, text] of Object.entries({ ...files, 'package.json': JSON.stringify(manifest) })) {
    mkdirSync(dirname(join(project, name)), { recursive: true });
    writeFileSync(join(project, name), text);
  }
  return project;
}

async function installed(files: Texts, libraries?: Texts): Promise<string> {
  const project = projectWith(files, libraries);
  await run(project, ['npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts']);
  return project;
}

/** Runs a server until the test ends, and waits for it to answer at `path`. @returns its URL. */
async function serve(cwd: string, path: string, commandOf: (port: number) => readonly string[]): Promise<string> {
  const [port] = await freePorts(1);
  const [program, ...words] = commandOf(port!);
  const server = spawn(program!, words, { cwd, env, stdio: 'ignore' });
  const ended = once(server, 'exit');
  onTestFinished(async () => {
    server.kill('SIGKILL');
    await ended;
  });
  const url = `http://127.0.0.1:${port}`;
  await eventually(async () => (await fetch(`${url}${path}`)).status < 500, { what: program!, timeoutMs: 120_000 });
  return url;
}

async function startBroker(options: { readonly tls?: { readonly dir: string } } = {}) {
  const log = { level: 'silent' } as const;
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', insecure: true, log, ...options });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const orders = async () => (await client.topic('orders', json()).read()).records.map(({ value }) => value);
  return { client, port: new URL(broker.url!).port, orders };
}

function exampleOf(page: string, heading: string): string {
  return /^```[jt]s\n(.*?)^```/ms.exec(readFileSync(`docs/${page}.md`, 'utf8').split(`# ${heading}\n`)[1]!)![1]!;
}

beforeAll(async () => {
  tarball = join(folder, await run('.', ['npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', folder]));
  plain = await installed(APP);
});
afterAll(() => rm(folder, { recursive: true, force: true }));

test.for(Object.entries(RUNTIMES))(
  'the client works on %s, with and without TLS',
  async ([runtime, flags], context) => {
    skipWithout(context, runtime);
    await using certificates = await testCertificates({ n1: '127.0.0.1' });
    const { port } = await startBroker({ tls: { dir: certificates.dirOf('n1') } });
    for (const [at, origin] of ['http://127.0.0.1', `http://${OTHER_HOST}`, 'https://127.0.0.1'].entries()) {
      const trust = origin.startsWith('https') ? { LOGDRIVE_CA: certificates.caFile } : {};
      const output = await run(plain, [runtime, ...flags, 'app.mjs', `${origin}:${port}`, `topic-${at}`], trust);
      expect(JSON.parse(output), origin).toEqual(APP_RESULT);
    }
  },
);

test.for(Object.entries(RUNTIMES))('all() in race() ends at its deadline on %s', async ([runtime, flags], context) => {
  skipWithout(context, runtime);
  const { port } = await startBroker();
  const source = `import { connect } from 'logdrive/client';
    const client = await connect('127.0.0.1:${port}');
    const queue = await client.queue('refunds');
    const { id } = await queue.enqueue({ value: 7 });
    queue.work(async (job) => {
      await Promise.race([Promise.all([job.waitFor('boss'), job.waitFor('finance')]), job.sleep('deadline', 0)]);
      await job.step('decide', () => true);
      return await job.step('mail', () => 'too late');
    });
    console.log(await queue.result(id));
    await client.drain();`;
  writeFileSync(join(plain, 'race.mjs'), source);
  expect(await run(plain, [runtime, ...flags, 'race.mjs'])).toBe('too late');
});

test('a node runs from the installed package', async () => {
  const command = ['node', 'node_modules/.bin/logdrive', 'serve', '--bootstrap', '--data-dir', 'data'];
  const url = await serve(plain, '/readyz', (port) => [...command, '--listen', `127.0.0.1:${port}`]);
  expect(JSON.parse(await run(plain, ['node', 'app.mjs', url, 'chats']))).toEqual(APP_RESULT);
  expect(await run(plain, ['node', '--print', "typeof require('logdrive').createBroker"])).toBe('function');
  expect(await run('.', ['node', 'test/processes/support/buffer-load.mjs'])).toBe('young');
});

test.for(Object.entries(INSTALLERS))('%s installs the client and the command line', async ([tool, words], context) => {
  skipWithout(context, tool);
  const registry = await run('.', ['npm', 'config', 'get', 'registry']);
  const project = projectWith({
    ...APP,
    '.npmrc': `registry=${registry}`,
    '.yarnrc': `registry "${registry}"\ndisable-self-update-check true\ncache-folder "./cache"`,
    '.yarnrc.yml': `npmRegistryServer: "${registry}"\nenableGlobalCache: false`,
  });
  await run(project, [tool, ...words]);
  const server = `127.0.0.1:${(await startBroker()).port}`;
  // Yarn 4 creates no node_modules.
  const node = tool === 'yarn4' ? [tool, 'node'] : [process.execPath];
  expect(JSON.parse(await run(project, [...node, 'app.mjs', server, 'chats']))).toEqual(APP_RESULT);
  expect(await run(project, [tool, 'logdrive', 'topic', 'list', '--server', server])).toContain('chats');
});

test('both Python clients work from the installed package', async (context) => {
  const python = 'python3';
  skipWithout(context, python);
  const { client, port } = await startBroker();
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', history: true, maxDeliveries: 1 });
  await run(plain, [python, '-m', 'venv', python]);
  await run(plain, [`${python}/bin/pip`, 'install', '--no-compile', './node_modules/logdrive/src/python[aio]']);
  const program = resolve('test/python/programs/smoke.py');
  const output = await run(plain, [`${python}/bin/python`, '-W', 'error', program, `127.0.0.1:${port}`]);
  expect(output.split('\n')).toEqual(['book', 'packed book', 'book', 'pen', 'packed pen']);
});

test('Jest runs the client and the test broker without configuration, also with jsdom', async () => {
  const files = {
    'manual.test.js': transformSync(exampleOf('testing', 'Jest'), { format: 'cjs' }).code,
    'cases.test.js': readFileSync('test/processes/support/jest-cases.cjs', 'utf8'),
  };
  const project = await installed(files, { jest: '30.5.2', 'jest-environment-jsdom': '30.5.2' });
  const jest = ['node_modules/.bin/jest', '--json', '--runInBand', '--testTimeout=120000', '--cacheDirectory=.cache'];
  for (const environment of ['node', 'jsdom']) {
    expect(JSON.parse(await run(project, [...jest, `--env=${environment}`])).numPassedTests).toBe(7);
  }
});

// Version 15 bundles with webpack, and version 16 with Turbopack.
test.each(['15.5.31', '16.5.3'])("the manual's route appends after a production build of Next.js %s", async (next) => {
  const broker = await startBroker();
  const route = exampleOf('frameworks', 'Next.js').replace(
    "'127.0.0.1:4437'",
    `'${OTHER_HOST}:${broker.port}', { discover: false }`,
  );
  const project = await installed({ 'app/orders/route.js': route }, { next, react: '19.3.1', 'react-dom': '19.3.1' });
  const program = 'node_modules/.bin/next';
  await run(project, [program, 'build']);
  const url = await serve(project, '/', (port) => [program, 'start', '--hostname', '127.0.0.1', '--port', `${port}`]);
  const order = { item: 'green tea'.repeat(20) };
  expect((await fetch(`${url}/orders`, { method: 'POST', body: JSON.stringify(order) })).status).toBe(200);
  expect(await broker.orders()).toEqual([order]);
});

test("the manual's NestJS module provides a client, and drains it", async () => {
  const { port, orders } = await startBroker();
  const source = `${exampleOf('frameworks', 'NestJS').replace('4437', port)}
    import { NestFactory } from '@nestjs/core';
    import { json } from 'logdrive/client';
    const app = await NestFactory.createApplicationContext(LogdriveModule);
    app.get('LOGDRIVE').topic('orders', json()).producer().send({ value: 'book' });
    await app.close();
    process.exit();`;
  const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } };
  const files = { 'main.mjs': transformSync(source, { loader: 'ts', tsconfigRaw }).code };
  await run(await installed(files, { '@nestjs/common': '12.6.3', '@nestjs/core': '12.6.3' }), [
    process.execPath,
    'main.mjs',
  ]);
  expect(await orders()).toEqual(['book']);
});

test("the manual's NestJS worker stops before the pool of an imported module closes", async () => {
  const { port } = await startBroker();
  const main = `import { setTimeout as sleep } from 'node:timers/promises';
    import { Module } from '@nestjs/common';
    import { NestFactory } from '@nestjs/core';
    import { LogdriveModule } from './logdrive.mjs';
    import { OrderWorker } from './worker.mjs';
    let onStart;
    const started = new Promise((resolve) => (onStart = resolve));
    const pool = {
      insert: () => (onStart(), sleep(200).then(() => console.log('inserted'))),
      onModuleDestroy: () => console.log('pool closed'),
    };
    @Module({ providers: [{ provide: 'DATABASE', useValue: pool }], exports: ['DATABASE'] })
    class DatabaseModule {}
    @Module({ imports: [LogdriveModule, DatabaseModule], providers: [OrderWorker] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    await (await app.get('LOGDRIVE').queue('invoices')).enqueue({ value: 'book' });
    await started;
    await app.close();`;
  const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } };
  const compiled = (source: string): string => transformSync(source, { loader: 'ts', tsconfigRaw }).code;
  const files = {
    'logdrive.mjs': compiled(exampleOf('frameworks', 'NestJS').replace('4437', port)),
    'worker.mjs': compiled(exampleOf('frameworks', 'A worker in NestJS').replace("'orders'", "'invoices'")),
    'main.mjs': compiled(main),
  };
  const project = await installed(files, { '@nestjs/common': '12.6.3', '@nestjs/core': '12.6.3' });
  expect(await run(project, [process.execPath, 'main.mjs'])).toBe('inserted\npool closed');
});

test.skipIf(!HAS_POSTGRES)('the NestJS example shares its topics, and stops consuming before its pool', async () => {
  const { client, port } = await startBroker();
  const topics = ['orders', 'payments', 'shipments'];
  for (const name of topics) await client.admin.ensureTopic({ name });
  await using postgres = await startPostgres();
  const { pool } = postgres;
  const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } };
  const { code } = transformSync(readFileSync('docs/examples/nestjs.ts', 'utf8'), { loader: 'ts', tsconfigRaw });
  const libraries = { '@nestjs/common': '12.6.3', '@nestjs/core': '12.6.3', pg: '8.23.1' };
  const program = join(await installed({ 'main.mjs': code }, libraries), 'main.mjs');
  const start = () => new ExampleProcess(program, { ...postgres.env, LOGDRIVE_SERVER: `127.0.0.1:${port}` });
  const appendTo = (names: string[]) =>
    Promise.all(names.map((name) => client.topic(name, json()).append({ value: 1 })));
  const stored = async () => (await pool.query('SELECT FROM audit')).rows.length;
  const group = () => client.admin.describeGroup('audit');
  const owners = async () => new Set((await group()).partitions.flatMap(({ owner }) => owner ?? [])).size;

  const [first, ...others] = [start(), start(), start()];
  await appendTo(topics);
  await eventually(async () => (await owners()) === 3 && (await stored()) === 3, { what: 'a topic for each process' });
  for (const other of others) expect(await other.stop('SIGTERM')).toEqual([null, 'SIGTERM']);

  await whileLocked(pool, 'audit', async (blocked) => {
    await eventually(async () => (await group()).partitions.every(({ owner }) => owner), { what: 'the handover' });
    await appendTo(['orders', 'payments']);
    await blocked(2);
    first!.signal('SIGTERM');
    // A pool that closed first would wait for the blocked batches, and the drain would not begin.
    await eventually(() => first!.output.includes('Waiting for the running batches'), { what: 'the drain' });
    await appendTo(topics);
  });
  expect(await first!.ended).toEqual([null, 'SIGTERM']);
  const { consumers, partitions } = await group();
  expect(consumers).toEqual([]);
  expect(partitions.reduce((sum, { next }) => sum + next!, 0)).toBe(5);
  expect(await stored()).toBe(5);
  expect([first!, ...others].map(({ output }) => output).join('')).not.toMatch(/error|warn|failed/i);

  const last = start();
  await eventually(async () => (await stored()) === 8, { what: 'the remaining events' });
  await client.admin.deleteTopic('payments');
  expect(await last.ended).toEqual([null, 'SIGTERM']);
  expect(last.output).toContain('payments');
  expect((await group()).consumers).toEqual([]);
});

test.each(['esm', 'cjs'] as const)('a broker that esbuild has bundled as %s serves /openapi.json', async (format) => {
  const contents = `
    import { createBroker } from 'logdrive';
    createBroker({ storage: 'memory', listen: '127.0.0.1:0' }).then(async (broker) => {
      await broker.ready();
      console.log(await (await fetch('http://' + new URL(broker.url).host + '/openapi.json')).text());
      await broker.stop();
    });`;
  const manual = readFileSync('docs/reference/client/process.md', 'utf8');
  const js = format === 'esm' ? /--banner:js="(.*)"/.exec(manual)![1]! : '';
  // The bundle is outside of the project, so it cannot find the package.
  const outfile = join(folder, format === 'esm' ? 'broker.mjs' : 'broker.cjs');
  await build({
    stdin: { contents, resolveDir: plain },
    outfile,
    bundle: true,
    platform: 'node',
    format,
    banner: { js },
  });
  expect(await run(folder, [process.execPath, outfile])).toBe(readFileSync('docs/openapi.json', 'utf8').trim());
});

test('a bundle for browsers has one client for import and require()', async () => {
  const stdin = { contents: "export * from 'logdrive/client'; require('logdrive/client');", resolveDir: plain };
  const { metafile } = await build({ stdin, absWorkingDir: plain, bundle: true, write: false, metafile: true });
  expect(Object.keys(metafile.inputs)).toEqual(['node_modules/logdrive/dist/browser/client.js', '<stdin>']);
});
