/**
 * Signals that the environment sends. SIGHUP means "reload" for a service, and for a process on a terminal that the
 * terminal was closed.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { CLOSE_CODES, SUBPROTOCOL } from '../../src/protocol/index.ts';
import { NodeDisk } from '../../storage/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { LOGDRIVE } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

test('a node that runs as a service continues after SIGHUP and the signals of tools that rotate logs', async () => {
  const env = { NODE_OPTIONS: '--inspect-port=127.0.0.1:0' };
  await using cluster = await TestCluster.create({ nodes: 1, env, flags: ['--log-level', 'info'] });
  const [node] = cluster.nodes;
  for (const signal of ['SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGHUP'] as const) node!.signal(signal);
  await eventually(() => node!.log.includes('SIGHUP ignored'), { what: 'the line about the signal' });
  await logdriveOk(['produce', 'still', '--create', '-s', node!.address], { stdin: 'here\n' });
  node!.signal('SIGUSR1');
  node!.signal('SIGQUIT');
  expect(await node!.exited()).toEqual({ code: 0, signal: null });
  expect(node!.log).toContain('node stopped');
  expect(node!.log).not.toContain('Debugger');
});

test('a node with a certificate loads its files again after SIGHUP', async () => {
  await using made = await testCertificates({ n1: '127.0.0.1', next: '127.0.0.1' });
  const flags = ['--tls-dir', made.dirOf('n1'), '--insecure', '--log-level', 'info'];
  await using cluster = await TestCluster.create({ nodes: 1, flags });
  const [node] = cluster.nodes;
  for (const name of ['tls.crt', 'tls.key'])
    await copyFile(join(made.dirOf('next'), name), join(made.dirOf('n1'), name));
  node!.signal('SIGHUP');
  await eventually(() => node!.log.includes('new connections use a new certificate'), { what: 'the certificate' });
  expect(await node!.drain()).toEqual({ code: 0, signal: null });
});

test('a node whose terminal is closed shuts down in order', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, start: false });
  const { address, dataDir } = cluster.nodes[0]!;
  const serve = [process.execPath, LOGDRIVE, 'serve', '--bootstrap', '--data-dir', dataDir, '--listen', address];
  // Opens a terminal, runs the command there, and closes the terminal when it is killed.
  const terminal = spawn('script', ['-q', '-c', `exec ${serve.join(' ')}`, '/dev/null'], { stdio: 'pipe' });
  try {
    await eventually(async () => (await fetch(`http://${address}/readyz`)).status === 200, { what: 'the node' });
    const client = new WebSocket(`ws://${address}/v1/ws`, SUBPROTOCOL);
    await once(client, 'open');
    terminal.kill('SIGKILL');
    // The code would be 1006 if the process just ended.
    expect((await once(client, 'close'))[0]).toBe(CLOSE_CODES.goingAway);
    await eventually(async () => !(await cluster.nodes[0]!.isUsualPortOpen()), { what: 'the end of the node' });
    // It still writes to its directory after it has closed the port.
    const isUnlocked = async (): Promise<boolean> =>
      (await new NodeDisk().lockHolder(join(dataDir, 'lock'))) === undefined;
    await eventually(isUnlocked, { what: 'the release of the data directory' });
  } finally {
    terminal.kill('SIGKILL');
  }
});

test('a command whose terminal is closed ends with its exit code, and does not crash', async () => {
  await using cluster = await TestCluster.create({ nodes: 1 });
  const { address, dataDir } = cluster.nodes[0]!;
  await logdriveOk(['produce', 'lines', '--create', '-s', address], { stdin: 'printed\n' });
  const result = join(dataDir, '..', 'exit-code');
  const consume = `${process.execPath} ${LOGDRIVE} consume lines -o earliest -s ${address}`;
  // As an interactive shell does, this one passes SIGHUP on. That ends its first wait.
  const shell = `ulimit -c 0; trap 'kill -HUP $!' HUP; ${consume} & wait $!; wait $!; echo $? > ${result}`;
  const terminal = spawn('script', ['-q', '-c', shell, '/dev/null'], { env: { ...process.env, SHELL: '/bin/sh' } });
  try {
    let output = '';
    terminal.stdout.on('data', (chunk: Buffer) => (output += chunk));
    await eventually(() => output.includes('printed'), { what: 'the record' });
  } finally {
    terminal.kill('SIGKILL');
  }
  const code = await eventually(() => (existsSync(result) && readFileSync(result, 'utf8')) || undefined, {
    what: 'the exit code',
  });
  expect(code).toBe('129\n');
});

/** Runs a program as the first process of a container. */
const FIRST = ['--user', '--map-root-user', '--pid', '--fork', '--kill-child'];

test('the first process of a container ends by a signal before its command listens to it', async (context) => {
  if (spawnSync('unshare', [...FIRST, 'true']).status !== 0) context.skip('unshare cannot make a container');
  const container = spawn('unshare', [...FIRST, process.execPath, LOGDRIVE, 'doctor', '--duration', '60s']);
  context.onTestFinished(() => void container.kill('SIGKILL'));
  const ended = once(container, 'exit');
  const children = `/proc/${container.pid}/task/${container.pid}/children`;
  const first = await eventually(() => Number(readFileSync(children, 'utf8')) || undefined, { what: 'the process' });
  // The last signal that gets a listener. Node.js itself catches SIGTERM from the beginning.
  const hasListener = (): boolean => /^SigCgt:.*[13579bdf]$/m.test(readFileSync(`/proc/${first}/status`, 'utf8'));
  await eventually(hasListener, { what: 'a listener for SIGHUP' });
  process.kill(first, 'SIGTERM');
  expect(await ended).toEqual([143, null]);
});
