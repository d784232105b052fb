/** Commands with --data-dir, which reach a node on this machine with all rights. */
import { readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { readAdminFile } from '../../bin/cli/admin-file.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { type Finished, logdrive, logdriveOk, type RunOptions } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { runProgram } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';
import type { TestNode } from './support/test-node.ts';

let certificates: TestCertificates;
let cluster: TestCluster;
let node: TestNode;

/** A node that refuses callers without a token, with a certificate for another address. */
beforeAll(async () => {
  certificates = await testCertificates({ n1: '127.0.0.1' });
  await certificates.addNode('other', ['node.example']);
  const flags = ['--tls-dir', certificates.dirOf('n1'), '--tls-client-dir', certificates.dirOf('other')];
  cluster = await TestCluster.create({ isNear: true, nodes: 1, start: false, flags });
  [node] = cluster.nodes as [TestNode];
  node.start();
  await eventually(async () => (await run('check', 'live')).code === 0, { what: 'the node to live' });
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  await certificates[Symbol.asyncDispose]();
});

const run = (...words: string[]): Promise<Finished> => logdrive([...words, '--data-dir', node.dataDir]);
const textOf = ({ code, stdout, stderr }: Finished): string => `${code} ${stdout}${stderr}`;

test('the owner of the data creates the first administrator, who continues with a token', async () => {
  const created = await run('user', 'add', 'alice', '--admin');
  expect(created.code, created.stderr).toBe(0);
  const env = { LOGDRIVE_TOKEN: created.stdout.toString(), LOGDRIVE_CA: certificates.caFile };
  const server = `https://localhost:${node.clientPort}`;
  expect(textOf(await run('user', 'whoami'))).toBe('0 owner: admin\n');
  // Her token is for the cluster; this certificate is for another host.
  expect(textOf(await runProgram(['user', 'whoami', '-s', server], { env }))).toMatch(/^3 .*node\.example/);
});

test('all commands take --data-dir, and the variable of the node where nothing else is named', async () => {
  await logdriveOk(['produce', 'orders', '--create', '--data-dir', node.dataDir], { stdin: 'one\n' });
  expect(textOf(await run('consume', 'orders', '-o', 'earliest', '-e'))).toBe('0 one\n');
  const inContainer = (more: RunOptions['env'] = {}, ...flags: string[]): Promise<Finished> =>
    logdrive(['topic', 'ls', ...flags], { env: { LOGDRIVE_DATA_DIR: node.dataDir, ...more } });
  expect(textOf(await inContainer())).toMatch(/^0 TOPIC.*\norders/);
  expect((await inContainer({ LOGDRIVE_SERVER: '127.0.0.1:1' }, '--timeout', '1s')).code).toBe(3);
  expect(textOf(await run('topic', 'ls', '-s', 'n1'))).toMatch(/^2 .*omit --server/);
});

test('errors say why there is no node, and what to do', async () => {
  const file = join(node.dataDir, 'admin.json');
  expect(textOf(await logdrive(['user', 'ls', '--data-dir', cluster.dir]))).toMatch(
    /is not the data directory of a node/,
  );
  await rename(file, `${file}.away`);
  expect(textOf(await run('user', 'ls'))).toMatch(/^2 .*process \d+ is running on .* has written no admin\.json/);
  await rename(`${file}.away`, file);
  await node.kill();
  for (const words of [
    ['user', 'ls'],
    ['check', 'live'],
  ]) {
    expect(textOf(await run(...words))).toMatch(/^3 .*No node is running on .*: start it/);
  }
  expect(await readFile(file, 'utf8')).toContain('"token"');
});

test.runIf(process.getuid?.() === 0)('another account learns which one may', async () => {
  process.seteuid!(65_534);
  try {
    await expect(readAdminFile(node.dataDir)).rejects.toThrow(
      /belongs to another account: .* "sudo -u root" before it/,
    );
  } finally {
    process.seteuid!(0);
  }
});

test('without a majority the last node still exports users, and says what a change needs', async () => {
  await using three = await TestCluster.create({ isNear: true });
  const [last, ...lost] = three.nodes;
  const onLast = (...words: string[]): Promise<Finished> => logdrive([...words, '--data-dir', last!.dataDir]);
  expect((await onLast('user', 'add', 'alice', '--admin')).code).toBe(0);
  await Promise.all(lost.map((each) => each.kill()));
  const file = join(three.dir, 'access.json');
  expect(textOf(await onLast('access', 'export', file))).toMatch(/^0 .*1 user, 0 issuers\n/);
  // Until then it may accept a change, of which nobody can say whether it will happen.
  await eventually(async () => (await fetch(`http://${last!.address}/readyz`)).status === 503, {
    what: 'the last node to stop leading',
  });
  // The node may say it at once, or the command when its time is over.
  expect(textOf(await onLast('user', 'token', 'alice', '--timeout', '3s'))).toMatch(
    /^(5 .*has no majority|6 .*Fewer than a majority of the nodes run)/,
  );
});
