/** The recipe "One node behind a TLS proxy" of docs/operations.md, with Caddy as the platform and SeaweedFS. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { blocksOf, wordsOf } from '../deploy/support/manual.ts';
import { testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';
import { startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { Running, runProgram } from './support/command-line.ts';

const HEADING = 'One node behind a TLS proxy';

function variablesOf(block: string): Record<string, string> {
  return Object.fromEntries([...block.matchAll(/^([A-Z_]+)=(\S+)/gm)].map(([, name, value]) => [name, value]));
}

function started(words: readonly string[], env: Record<string, string>): Running {
  const running = new Running(words, { env });
  onTestFinished(async () => {
    running.process.kill('SIGKILL');
    await running.finished();
  });
  return running;
}

test('the node takes its first token from a secret, and is restored from its bucket after losing its volume', async (context) => {
  for (const program of ['caddy', 'weed']) skipWithout(context, program);
  const dir = mkdtempSync(join(tmpdir(), 'logdrive-one-node-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const certificates = await testCertificates({ proxy: 'localhost' });
  onTestFinished(() => certificates[Symbol.asyncDispose]());
  const bucket = await startSeaweed();
  onTestFinished(() => bucket.stop());
  const [proxyPort, nodePort] = await freePorts(2);
  const server = `https://localhost:${proxyPort}`;

  const tls = ['tls.crt', 'tls.key'].map((name) => join(certificates.dirOf('proxy'), name)).join(' ');
  const site = `${server} {\nbind 127.0.0.1\ntls ${tls}\nreverse_proxy 127.0.0.1:${nodePort}\n}\n`;
  writeFileSync(join(dir, 'Caddyfile'), `{\nadmin off\nauto_https off\nocsp_stapling off\n}\n${site}`);
  const proxy = spawn('caddy', ['run'], { cwd: dir, env: { PATH: process.env.PATH, HOME: dir }, stdio: 'ignore' });
  const exited = once(proxy, 'exit');
  onTestFinished(async () => {
    proxy.kill('SIGKILL');
    await exited;
  });

  execFileSync('sh', ['-ec', blocksOf('security', 'The first token from a secret', 'sh')[0]!], { cwd: dir });
  const token = readFileSync(join(dir, 'token'), 'utf8').trim();
  const [ofNode, ofBackup, restore] = blocksOf('operations', HEADING, 'sh').map((block) =>
    block
      .replace('0.0.0.0:4437', `127.0.0.1:${nodePort}`)
      .replace(/log\.example\.com(:443)?/, `localhost:${proxyPort}`)
      .replace('ld_...', token)
      .replace('https://s3.example.com', bucket.endpoint)
      .replace(/^(AWS_\w+)=\.\.\./gm, (_, name: string) => `${name}=${bucket.env[name]}`)
      .replaceAll('s3://backups/', `s3://${bucket.bucket}/`),
  ) as [string, string, string];
  const env = { ...variablesOf(ofBackup), LOGDRIVE_CA: certificates.caFile, LOGDRIVE_TIMEOUT: '2m' };
  const commandsOf = (block: string): string[][] =>
    block.match(/^logdrive .*/gm)!.map((line) => wordsOf(line).slice(1));
  const options = { ca: certificates.ca, requestTimeoutMs: HANG_MS };
  const startNode = async (volume: string): Promise<Running> => {
    const node = started(['serve'], { ...variablesOf(ofNode), LOGDRIVE_DATA_DIR: join(dir, volume) });
    await eventually(() => node.stderr.includes('created the first user'), { what: 'the first user' });
    return node;
  };
  const connectAs = (own: string) =>
    eventually(() => connect(server, { ...options, auth: { token: own } }), { what: 'a connection' });

  const node = await startNode('first');
  const admin = await connectAs(token);
  await expect(connect(server, options)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  // Neither does the node trust a caller on its own machine, which a proxy may seem to be.
  expect((await fetch(`http://127.0.0.1:${nodePort}/v1/topics`)).status).toBe(401);
  const { clusterId } = await admin.admin.cluster();
  await admin.admin.setUser({ name: 'shop', read: ['orders'] });
  const shop = await admin.admin.createToken('shop');
  await admin.admin.createTopic({ name: 'orders' });
  await admin.topic('orders', utf8).append({ value: 'one' });
  await admin.close();

  const [save] = commandsOf(ofBackup) as [string[]];
  const backup = started(save, env);
  const hasPoint = async (): Promise<boolean> => {
    const { code, stdout, stderr } = await runProgram(['snapshot', 'inspect', save[2]!], { env });
    expect([code, `${stdout}`], stderr + backup.stderr).toEqual([0, expect.stringMatching(/\d{4}-\d\d-\d\d/)]);
    return true;
  };
  await eventually(hasPoint, { what: 'a recovery point', pollMs: 500 });
  node.process.kill('SIGKILL');
  await node.finished();
  expect(node.stderr + backup.stderr).not.toContain(token);

  await startNode('second');
  for (const words of commandsOf(restore.replace('OLD_CLUSTER_ID', clusterId!))) {
    const { code, stderr } = await runProgram(words, { env });
    expect(code, `${words.join(' ')}: ${stderr}`).toBe(0);
  }
  await using reader = await connectAs(shop.token);
  const values: unknown[] = [];
  for await (const { value } of reader.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' }))
    values.push(value);
  expect(values).toEqual(['one']);
});
