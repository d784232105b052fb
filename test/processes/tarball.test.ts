/**
 * A smoke test of the packed package: its node, and its client on Node.js, Bun and Deno. It only unpacks the
 * package and links its dependencies, so no registry affects the result.
 * package.long.test.ts really installs it.
 */
import { execFile } from 'node:child_process';
import {
  copyFileSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import kafkajs from 'kafkajs';
import snappy from 'snappyjs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { linkDependencies } from '../support/link-dependencies.ts';
import { skipWithout } from '../support/tools.ts';
import { packagesImportedBy, reachableDeclarations } from './support/package-imports.ts';
import { APP, APP_RESULT, RUNTIMES } from './support/runtimes.ts';
import { TestCluster } from './support/test-cluster.ts';

const project = mkdtempSync(join(tmpdir(), 'logdrive-tarball-'));
const installed = join(project, 'node_modules/logdrive');
let cluster: TestCluster;
let kafkaAddress: string;

async function run(cwd: string, program: string, ...words: string[]): Promise<string> {
  return (await promisify(execFile)(program, words, { cwd })).stdout.trim();
}

beforeAll(async () => {
  const tarball = await run('.', 'npm', 'pack', '--silent', '--ignore-scripts', '--pack-destination', project);
  mkdirSync(installed, { recursive: true });
  await run(project, 'tar', '-xzf', tarball, '--strip-components=1', '-C', installed);
  linkDependencies(installed);
  const { bin, version } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8'));
  symlinkSync(resolve('node_modules/kafkajs'), join(project, 'node_modules/kafkajs'));
  const files = { ...APP, 'package.json': JSON.stringify({ private: true, dependencies: { logdrive: version } }) };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  kafkaAddress = `127.0.0.1:${(await freePorts(1))[0]}`;
  cluster = await TestCluster.create({ nodes: 1, start: false, flags: ['--kafka-listen', kafkaAddress] });
  cluster.node('n1').start({ executable: join(installed, bin.logdrive) });
  await cluster.node('n1').ready();
});

afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]();
  rmSync(project, { recursive: true });
});

const shipped = (path: string): string => readFileSync(join(installed, path), 'utf8');
const noticesOf = (folder: string): string => shipped(`dist/${folder}/THIRD-PARTY-NOTICES.txt`);

test('a package is a dependency exactly if the shipped code or declarations import it', async () => {
  const { dependencies, peerDependencies } = JSON.parse(shipped('package.json'));
  // The package imports itself under jsdom.
  const exempt = ['logdrive', ...Object.keys(peerDependencies)];
  const packages = await packagesImportedBy(installed);
  expect(packages.filter((name) => !exempt.includes(name))).toEqual(Object.keys(dependencies));
});

test.for(['lib', 'commonjs'])('dist/%s has no copy of a dependency', (folder) => {
  const names = Object.keys(JSON.parse(shipped('package.json')).dependencies);
  expect(names).toEqual(expect.arrayContaining(['jose', 'pino', 'protobufjs', 'ws']));
  expect(names.filter((name) => noticesOf(folder).includes(`===== ${name} `))).toEqual([]);
});

test('the package has the declarations that its entry points reach, and no others', () => {
  const files = globSync('dist/**/*.d.{ts,cts}', { cwd: installed });
  expect(reachableDeclarations(installed)).toEqual(files.sort());
  // An ES module's declaration only exports those of CommonJS.
  for (const file of files.filter((path) => path.endsWith('.d.ts'))) {
    expect(shipped(file)).toMatch(/^export \* from '[^']+\.cjs';\n$/);
  }
});

test.for([
  ['lib', ['prom-client', 'yargs']],
  ['commonjs', ['prom-client']],
  ['console', ['preact', 'protobufjs']],
] as const)('dist/%s has the licenses of its bundled packages', ([folder, names]) => {
  for (const name of names) expect(noticesOf(folder)).toContain(`===== ${name} `);
});

test("the browser's file begins with its licenses, because it is copied alone", () => {
  const [banner] = /^\/\*!.*?\*\//s.exec(shipped('dist/browser/client.js'))!;
  for (const path of ['LICENSE', 'node_modules/protobufjs/LICENSE']) expect(banner).toContain(shipped(path).trim());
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

test('KafkaJS creates a topic, produces a snappy batch and reads it in a group', async () => {
  const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = kafkajs;
  CompressionCodecs[CompressionTypes.Snappy] = () => ({
    compress: ({ buffer }: { buffer: Buffer }) => snappy.compress(buffer),
  });
  const kafka = new Kafka({ brokers: [kafkaAddress], logLevel: logLevel.ERROR });
  const admin = kafka.admin();
  const producer = kafka.producer({ idempotent: true });
  const consumer = kafka.consumer({ groupId: 'smoke', maxWaitTimeInMs: 100 });
  for (const client of [admin, producer, consumer]) {
    onTestFinished(() => client.disconnect());
    await client.connect();
  }
  await admin.createTopics({ topics: [{ topic: 'smoke' }] });
  const value = 'snappy'.repeat(100);
  await producer.send({ topic: 'smoke', compression: CompressionTypes.Snappy, messages: [{ value }] });
  const values: string[] = [];
  await consumer.subscribe({ topic: 'smoke', fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void values.push(String(message.value)) });
  expect(await eventually(() => values[0], { what: 'the record' })).toBe(value);
});

test('the example of a KafkaJS test passes', async () => {
  copyFileSync('docs/examples/kafkajs.test.mjs', join(project, 'kafkajs.test.mjs'));
  expect(await run(project, 'node', '--test', 'kafkajs.test.mjs')).toMatch(/^(#|ℹ) pass 1$/m);
});
