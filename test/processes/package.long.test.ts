/**
 * Installs the package in a new project from a folder, a packed file and a git URL, and uses each; and checks what
 * would be published. npm uses the registry that this machine is configured for; its cache has what `npm install`
 * fetched for the checkout.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';

const INSTALL_MS_MAX = 15 * 60_000;
const CAPTURED_BYTES_MAX = 16 * 1024 * 1024;

const folder = mkdtempSync(join(tmpdir(), 'logdrive-package-'));
const sources = join(folder, 'logdrive');
const run = (cwd: string, command: string, ...words: string[]): string =>
  execFileSync(command, words, { cwd, encoding: 'utf8', maxBuffer: CAPTURED_BYTES_MAX });

/** A repository with the content of this checkout, including uncommitted changes. */
beforeAll(() => {
  const files = run('.', 'git', 'ls-files', '--cached', '--others', '--exclude-standard', '-z').split('\0');
  const deleted = new Set(run('.', 'git', 'ls-files', '--deleted', '-z').split('\0'));
  for (const file of files) if (file !== '' && !deleted.has(file)) cpSync(file, join(sources, file));
  run(sources, 'git', 'init', '--quiet');
  run(sources, 'git', 'add', '--all');
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.invalid'];
  run(sources, 'git', ...author, 'commit', '--quiet', '--message', 'the checkout');
  // Like `npm install` in a clone, but faster.
  symlinkSync(resolve('node_modules'), join(sources, 'node_modules'));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Creates a project that depends only on `source`. @returns its folder. */
function projectWith(name: string, source: string, overrides: object = {}): string {
  const project = join(folder, name);
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), JSON.stringify({ name, private: true, type: 'module', overrides }));
  // Newer versions of npm install from git only with this option; older ones ignore it.
  run(project, 'npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', '--allow-git=root', source);
  return project;
}

/** Starts a node, produces and consumes, all by `npx logdrive`. */
async function expectFirstSteps(project: string): Promise<void> {
  const [port] = await freePorts(1);
  const server = `127.0.0.1:${port}`;
  const words = ['--no', 'logdrive', 'serve', '--bootstrap', '--data-dir', join(project, 'data'), '--listen', server];
  // In a process group of its own, because npx starts the node as its child.
  const node = spawn('npx', words, { cwd: project, detached: true, stdio: 'ignore' });
  const ended = once(node, 'exit');
  try {
    await eventually(async () => (await fetch(`http://${server}/readyz`)).ok, { what: 'the node', timeoutMs: 60_000 });
    const client = (command: string, input: string): string =>
      execFileSync('sh', ['-c', `npx --no -- logdrive ${command} --server ${server}`], {
        cwd: project,
        encoding: 'utf8',
        input,
      });
    client('produce greetings --create', 'hello\nworld\n');
    expect(client('consume greetings -o earliest -e', '').trim().split('\n')).toEqual(['hello', 'world']);
  } finally {
    process.kill(-(node.pid as number), 'SIGTERM');
    await ended;
  }
}

/** Runs test/processes/main-job.ts with the installed command line, which it finds below its working directory. */
function expectMainJob(project: string): void {
  const program = resolve('test/processes/main-job.ts');
  const output = run(join(project, 'node_modules/logdrive'), process.execPath, program, '300');
  expect(output).toContain('The same bytes came back from every node.');
}

/** What the package consists of. Anything else is published by mistake. */
const PACKED: readonly RegExp[] = [
  /^docs\/deploy\/(\.helmignore|templates\/(_helpers\.tpl|NOTES\.txt))$/,
  /^docs\/examples\/[\w-]+\.ts$/,
  /^(package\.json|README\.md|LICENSE|CHANGELOG\.md)$/,
  /^bin\/launch\.cjs$/,
  /^dist\/bin\/logdrive\.c?js$/,
  /^dist\/browser\/client\.js$/,
  ...['commonjs', 'console', 'lib'].map((at) => new RegExp(`^dist/${at}/THIRD-PARTY-NOTICES\\.txt$`)),
  /^dist\/console\/[\w.-]+$/,
  /^dist\/lib\/(chunks\/)?[\w-]+\.js$/,
  /^dist\/commonjs\/[\w-]+\.cjs$/,
  /^dist\/types\/(src|storage)\/[\w/-]+\.d\.c?ts$/,
  /^docs\/[\w/.@-]+\.(md|mjs|go|java|sh|html|json|yaml|properties|proto|service|png)$/,
  /^docs\/deploy\/Dockerfile$/,
  /^src\/python\/(LICENSE|pyproject\.toml|logdrive\/(py\.typed|[\w/]+\.py))$/,
];

const pack = (cwd: string): string =>
  join(folder, run(cwd, 'npm', 'pack', '--silent', '--pack-destination', folder).trim().split('\n').at(-1)!);

describe('what is published', () => {
  test('are the files of the list, with types that fit the code', { timeout: INSTALL_MS_MAX }, () => {
    const packed = pack(sources);
    const files = run(folder, 'tar', '-tzf', packed).trim().split('\n');
    const paths = files.map((file) => file.replace(/^package\//, ''));
    expect(paths.filter((path) => !PACKED.some((one) => one.test(path)))).toEqual([]);
    expect(PACKED.filter((one) => !paths.some((path) => one.test(path)))).toEqual([]);
    run(sources, 'npm', 'run', 'client-package');
    const client = join(sources, 'dist/client-package');
    for (const [cwd, archive] of [
      [sources, packed],
      [client, pack(client)],
    ] as const) {
      run(cwd, resolve('node_modules/.bin/publint'), 'run', cwd, '--strict');
      run(cwd, resolve('node_modules/.bin/attw'), archive);
    }
  });
});

describe('npm install gives a working package', { timeout: INSTALL_MS_MAX }, () => {
  test('from a folder', async () => {
    await expectFirstSteps(projectWith('from-folder', sources));
  });

  test('from a packed file', async () => {
    const project = projectWith('from-tarball', pack(sources));
    await expectFirstSteps(project);
    const files = readdirSync(join(project, 'node_modules/logdrive'), { recursive: true, encoding: 'utf8' });
    expect(files).toEqual(
      expect.arrayContaining([
        'dist/browser/client.js',
        'dist/console/app.js',
        'docs/openapi.json',
        'docs/limits/jobs.md',
      ]),
    );
    expect(files.filter((file) => file.endsWith('.map'))).toEqual([]);
    expectMainJob(project);
  });

  test('from a git URL', async () => {
    const project = projectWith('from-git', `git+file://${sources}`);
    await expectFirstSteps(project);
    expectMainJob(project);
  });
});

/** A file of each dependency that any use of it loads. */
const PATCHED_FILES: Readonly<Record<string, string>> = {
  jose: 'dist/webapi/index.js',
  pino: 'pino.js',
  protobufjs: 'src/writer.js',
  ws: 'lib/websocket.js',
};

/** Packs a copy of a dependency that prints a line when it is loaded. @returns the value for `overrides`. */
function patchedCopyOf(name: string): string {
  const copy = join(folder, `patched-${name}`);
  cpSync(join('node_modules', name), copy, { recursive: true, filter: (path) => !path.endsWith('/node_modules') });
  appendFileSync(join(copy, PATCHED_FILES[name]!), `\nconsole.log('patched ${name}');\n`);
  run(folder, 'tar', '-czf', `${copy}.tgz`, `patched-${name}`);
  return `file:${copy}.tgz`;
}

/** The body of a program in which a node checks a token of an issuer. */
const USE_OF_LIBRARY = `
  const broker = await logdrive.createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  await broker.ready();
  const { admin } = broker.client();
  await admin.setUser({ name: 'ann', admin: true });
  await admin.setIssuer({ name: 'web', iss: 'web', keys: [{ kty: 'OKP', crv: 'Ed25519', x: 'A'.repeat(43) }], grants: [] });
  await fetch(new URL('/v1/access/me', broker.url.replace('ws', 'http')), { headers: { authorization: 'Bearer a.b.c' } });
  await broker.stop();`;

describe("an application's overrides replace the dependencies", { timeout: INSTALL_MS_MAX }, () => {
  const names = Object.keys(PATCHED_FILES);
  const patchedIn = (output: string): string[] => (output.match(/(?<=^patched ).*/gm) ?? []).sort();
  let project: string;

  beforeAll(() => {
    const overrides = Object.fromEntries(names.map((name) => [name, patchedCopyOf(name)]));
    project = projectWith('with-overrides', pack(sources), overrides);
  });

  test.for([
    ['import', "await import('logdrive')"],
    ['require()', "require('logdrive')"],
    ['the CommonJS bundle', "require('./node_modules/logdrive/dist/commonjs/broker.cjs')"],
  ])('of the library, with %s', ([, load]) => {
    const program = `(async () => { const logdrive = ${load}; ${USE_OF_LIBRARY} })()`;
    expect(patchedIn(run(project, process.execPath, '--input-type=commonjs', '-e', program))).toEqual(names);
  });

  test.for([
    ['topic ls', ['protobufjs', 'ws']],
    ['serve', ['pino', 'protobufjs', 'ws']],
  ] as const)('of the command %s', ([command, expected]) => {
    const output = run(project, 'node_modules/.bin/logdrive', ...command.split(' '), '--help');
    expect(patchedIn(output)).toEqual(expected);
  });
});
