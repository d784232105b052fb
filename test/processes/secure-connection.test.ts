/** The command line with a node that wants a certificate and a token. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Broker, createBroker } from '../../src/index.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { type Finished, logdrive, logdriveOk } from '../support/command.ts';
import { runProgram } from './support/command-line.ts';

let made: TestCertificates;
let broker: Broker;
let token: string;
let server: string;

const fileOf = (name: string): string => join(made.dirOf('n1'), name);

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1' });
  broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', tls: { dir: made.dirOf('n1') } });
  await broker.ready();
  server = broker.url!.replace('wss:', 'https:').replace('/v1/ws', '');
  const { admin } = broker.client();
  await admin.setUser({ name: 'shop', append: ['*'], read: ['*'], manage: ['*'] });
  ({ token } = await admin.createToken('shop'));
});

afterAll(async () => {
  await broker.stop();
  await made[Symbol.asyncDispose]();
});

test('takes the authority and the token from flags', async () => {
  await writeFile(fileOf('token'), `\ufeff${token}\r\n`);
  const flags = ['-s', server, '--ca', made.caFile, '--token-file', fileOf('token')];
  await logdriveOk(['produce', 'orders', '--create', ...flags], { stdin: 'a\nb\n' });
  const { stdout } = await logdriveOk(['consume', 'orders', '-e', ...flags]);
  expect(stdout.toString()).toBe('a\nb\n');
});

test('takes both from variables, and the flags win', async () => {
  const env = { LOGDRIVE_SERVER: server, LOGDRIVE_CA: made.caFile, LOGDRIVE_TOKEN: token };
  expect((await runProgram(['topic', 'ls'], { env })).code).toBe(0);
  await writeFile(fileOf('wrong'), 'ld_0000000000000000_x');
  const { code, stderr } = await runProgram(['topic', 'ls', '--token-file', fileOf('wrong')], { env });
  expect([code, stderr]).toEqual([9, expect.stringMatching(/\(UNAUTHENTICATED\)\n.*LOGDRIVE_TOKEN, --token-file/)]);
  expect(stderr).not.toContain('ld_0000000000000000_x');
});

test.each([
  { name: 'no authority', flags: () => [], code: 3, says: /does not trust|not from a CA .* LOGDRIVE_CA/ },
  { name: 'no token', flags: () => ['--ca', made.caFile], code: 9, says: /UNAUTHENTICATED/ },
  { name: 'a file that is not there', flags: () => ['--ca', '/none'], code: 2, says: /--ca: ENOENT.*\/none/ },
  {
    name: 'a file with more than a token',
    flags: () => ['--token-file', made.caFile],
    code: 2,
    says: /does not contain a token and nothing else/,
  },
])('with $name it ends at once, and says what to do', async ({ flags, code, says }) => {
  // A command that retried until its timeout would outlast the test.
  const ended: Finished = await logdrive(['topic', 'ls', '-s', server, '--timeout', '10m', ...flags()]);
  expect([ended.code, ended.stderr]).toEqual([code, expect.stringMatching(says)]);
});

test('never sends a token to another machine without TLS', async () => {
  // An address of this node which the client does not take for this machine.
  const elsewhere = server.replace('https://127.0.0.1', 'http://[::ffff:127.0.0.1]');
  const { code, stderr } = await runProgram(['topic', 'ls', '-s', elsewhere], { env: { LOGDRIVE_TOKEN: token } });
  expect([code, stderr]).toEqual([2, expect.stringContaining('use https://')]);
  expect(stderr).not.toContain(token);
});
