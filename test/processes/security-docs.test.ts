/**
 * Types what "Turn it on" in docs/security.md says: certificates, three nodes, users, an application. Each machine is a
 * folder with a loopback address of its own.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { LOGDRIVE } from './support/command-line.ts';

const NODES = ['n1', 'n2', 'n3'] as const;
/** 127.0.0.0/8 is this machine. */
const NETWORK = `127.${(process.pid >> 8) & 255}.${process.pid & 255}.`;

const root = mkdtempSync(join(tmpdir(), 'logdrive-security-'));
const nodes: ChildProcess[] = [];

afterAll(async () => {
  for (const node of nodes) {
    if (node.exitCode !== null) continue;
    const ended = once(node, 'exit');
    node.kill('SIGKILL');
    await ended;
  }
  rmSync(root, { recursive: true, force: true });
});

const section = readFileSync('docs/security.md', 'utf8').split('\n## Turn it on\n')[1]!.split('\n## ')[0]!;
const blocks = [...section.matchAll(/```(?:sh|json)\n([\s\S]*?)```/g)].map((match) => match[1]!);
const [create, config, serve, users, application] = blocks as [string, string, string, string, string];

/** The text as typed on the machine of a node, which listens on its own address instead of all. */
const on = (id: string, text: string): string =>
  text
    .replaceAll('0.0.0.0', `${NETWORK}${id.slice(1)}`)
    .replaceAll('10.0.0.', NETWORK)
    .replaceAll(/\/(etc|var\/lib)\/logdrive/g, (path) => join(root, id, path));

const bin = join(root, 'bin');
mkdirSync(bin);
writeFileSync(join(bin, 'logdrive'), `#!/bin/sh\nexec '${process.execPath}' '${LOGDRIVE}' "$@"\n`);
chmodSync(join(bin, 'logdrive'), 0o755);
const env = { ...process.env, PATH: `${bin}:${process.env.PATH}` };

const type = async (command: string): Promise<string> =>
  (await promisify(execFile)('sh', ['-e', '-c', command], { cwd: root, env })).stdout;

test.skipIf(process.platform !== 'linux')(
  'the commands of "Turn it on" start a cluster that serves an application with a token alone (needs Linux)',
  async () => {
    await type(on('n1', create));

    for (const id of NODES) {
      const folder = join(root, id, 'etc/logdrive');
      cpSync(join(root, 'tls', id), join(folder, 'tls'), { recursive: true });
      writeFileSync(join(folder, 'logdrive.json'), on(id, config));
      const command = on(id, serve).trim().replace('--node-id n1', `--node-id ${id}`);
      nodes.push(spawn('sh', ['-c', `exec ${command}`], { cwd: root, env, stdio: 'ignore' }));
    }
    const info = on('n1', 'logdrive cluster info --output json --data-dir /var/lib/logdrive');
    const isFormed = async (): Promise<boolean> => JSON.parse(await type(info)).catalogLeader !== null;
    await eventually(() => isFormed().catch(() => false), { what: 'the cluster' });

    const tokens = (await type(on('n1', users))).match(/^ld_\S+$/gm)!;
    expect(tokens).toHaveLength(2);

    cpSync(join(root, 'tls/ca.crt'), join(root, 'ca.crt'));
    const program = `
      import { connect, utf8 } from '${pathToFileURL(resolve('dist/src/client/index.js'))}';
      const client = await connect('https://${NETWORK}1:4437');
      const orders = client.topic('orders', utf8);
      await orders.producer().send({ value: 'one' });
      for await (const { value } of orders.subscribe({ from: 'earliest', to: 'tail' })) console.log(value);
      await orders.subscribe({ group: 'billing' }).started();
      const refused = await client.topic('prices').tail().catch(({ code }) => code);
      console.log(refused);
      await client.close();`;
    writeFileSync(join(root, 'shop.js'), program);
    writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
    expect(await type(application.replace('ld_...', tokens[1]!))).toBe('one\nTOPIC_NOT_FOUND\n');
    const unknown = `ld_0123456789abcdef_${'A'.repeat(43)}`;
    await expect(type(application.replace('ld_...', unknown))).rejects.toThrow('UNAUTHENTICATED');
    await expect(type(application.replace('LOGDRIVE_CA=ca.crt', ''))).rejects.toThrow('LOGDRIVE_CA');
  },
);
