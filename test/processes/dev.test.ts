/** `logdrive dev`: a local cluster that restarts killed nodes. */
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, readFile, rm, symlink } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, onTestFinished, test } from 'vitest';
import { connectTo } from '../server/kafka/support/connect.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { LOGDRIVE, Running, runProgram } from './support/command-line.ts';

const running: Running[] = [];
const dirs: string[] = [];

afterEach(async () => {
  for (const dev of running.splice(0)) {
    dev.process.kill('SIGKILL');
    await dev.finished();
  }
  for (const dir of dirs.splice(0)) {
    // The nodes of a killed supervisor end by themselves soon after.
    await eventually(async () => rm(dir, { recursive: true, force: true }).then(() => true), { what: `${dir} to go` });
  }
});

/** A free port whose neighbors are free: the command also uses +1, +10, +11, +20 and +21. */
async function basePort(): Promise<number> {
  return (await freePorts(22))[0]!;
}

async function dataDir(): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-dev-test-'));
  dirs.push(dir);
  return dir;
}

function dev(words: readonly string[], env: Readonly<Record<string, string>> = {}): Running {
  const command = new Running(['dev', ...words], { env });
  running.push(command);
  return command;
}

async function untilReady(command: Running): Promise<string> {
  const isReady = (): string | false => /ready/.test(command.stdout.toString()) && command.stdout.toString();
  return await eventually(isReady, { what: 'the cluster to be ready' }).catch((error: Error) => {
    throw new Error(`${error.message}; it printed ${command.stdout} ${command.stderr}`);
  });
}

const servers = (port: number): string => [port, port + 10, port + 20].map((each) => `127.0.0.1:${each}`).join(',');

/** The process that listens on a port. */
async function pidOf(port: number): Promise<number> {
  for (const name of await readdir('/proc')) {
    if (!/^\d+$/.test(name)) continue;
    const words = await commandOf(name);
    if (words.includes('serve') && words.includes(`127.0.0.1:${port}`)) return Number(name);
  }
  throw new Error(`nobody serves at ${port}`);
}

/** The command line of a process; empty if it does not exist. */
async function commandOf(pid: string): Promise<string[]> {
  return (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).split('\0');
}

async function isListening(port: number): Promise<boolean> {
  return fetch(`http://127.0.0.1:${port}/livez`).then(
    () => true,
    () => false,
  );
}

test('prints working URLs and commands, restarts a killed node, and keeps the data over a restart', async () => {
  const [port, dir] = [await basePort(), await dataDir()];
  const words = ['--nodes', '3', '--data-dir', dir, '--port', String(port)];
  const first = dev(words);
  const banner = await untilReady(first);
  for (const each of [port, port + 10, port + 20]) expect(banner).toContain(`ws://127.0.0.1:${each}/v1/ws`);
  // The printed commands, with the path of the tested program.
  const produce = /(produce .*)\n/.exec(banner)![1]!.split(' ');
  const consume = /(consume .*)\n/.exec(banner)![1]!.split(' ');
  await logdriveOk(produce, { stdin: 'one\ntwo\n' });
  expect((await logdriveOk([...consume, '-e'])).stdout.toString()).toBe('one\ntwo\n');

  const pid = Number(/kill -9 (\d+)\n/.exec(banner)![1]);
  expect(pid).toBe(await pidOf(port + 10));
  expect(banner).toMatch(new RegExp(`n2 .* pid ${pid}\n`));
  process.kill(pid, 'SIGKILL');
  await eventually(() => /n2 .*SIGKILL/.test(first.stderr), { what: 'word of the dead node' });
  await eventually(() => /n2 is running again/.test(first.stderr), { what: 'word of its return' });

  first.process.kill('SIGINT');
  expect(await first.finished()).toMatchObject({ code: 0 });
  expect(await isListening(port)).toBe(false);

  const second = dev(words);
  await untilReady(second);
  const kept = await logdriveOk(['consume', 'hello', '-o', 'earliest', '-e', '-s', servers(port)]);
  expect(kept.stdout.toString()).toBe('one\ntwo\n');
  second.process.kill('SIGTERM');
  expect(await second.finished()).toMatchObject({ code: 0 });
});

test('a second start names the locked directory and its process, exits with 1, and does not disturb the first', async () => {
  const [port, dir] = [await basePort(), await dataDir()];
  const words = ['--nodes', '1', '--data-dir', dir, '--port', String(port)];
  const first = dev(words);
  await untilReady(first);
  const second = await runProgram(['dev', ...words]);
  expect(second.code).toBe(1);
  expect(second.stderr.trim().split('\n')).toEqual([expect.stringContaining(dir)]);
  expect(second.stderr).toContain(String(first.process.pid));
  expect(first.stderr).toBe('');
  expect(await isListening(port)).toBe(true);
});

test('reports why a node with a deleted directory does not join', async () => {
  const [port, dir] = [await basePort(), await dataDir()];
  const words = ['--nodes', '3', '--data-dir', dir, '--port', String(port)];
  const first = dev(words);
  await untilReady(first);
  first.process.kill('SIGTERM');
  await first.finished();
  await rm(join(dir, '3-nodes', 'n2'), { recursive: true });
  const second = dev(words);
  await eventually(() => /n2 is not ready yet: .*new disk.*logdrive cluster replace/.test(second.stderr), {
    what: 'the reason',
  });
});

test('names a port in use, and leaves no process running', async () => {
  const port = await basePort();
  const squatter = createServer().listen(port + 10, '127.0.0.1');
  await once(squatter, 'listening');
  try {
    const finished = await runProgram(['dev', '--nodes', '2', '--port', String(port)]);
    expect(finished.code).toBe(1);
    expect(finished.stderr).toContain(`127.0.0.1:${port + 10}`);
    expect(await isListening(port)).toBe(false);
  } finally {
    squatter.close();
  }
});

test('deletes the data at the end without a data directory', async () => {
  const [port, tmp] = [await basePort(), await dataDir()];
  const command = dev(['--nodes', '1', '--port', String(port)], { TMPDIR: tmp });
  await untilReady(command);
  expect(await readdir(tmp)).toHaveLength(1);
  command.process.kill('SIGINT');
  expect((await command.finished()).code).toBe(0);
  expect(await readdir(tmp)).toEqual([]);
});

test.for(['1-nodes/archive', 'given'])('the nodes archive in the folder %s', async (folder) => {
  const [port, dir] = [await basePort(), await dataDir()];
  const given = folder === 'given' ? ['--archive-url', join(dir, folder)] : [];
  await untilReady(dev(['--nodes', '1', '--port', String(port), '--data-dir', dir, ...given]));
  const create = new Running(['topic', 'create', 'events', '--archive-after', '1d', '-s', `127.0.0.1:${port}`]);
  expect((await create.finished()).code).toBe(0);
  await eventually(async () => (await readdir(join(dir, folder))).length === 1, { what: "the cluster's folder" });
});

test('nodes end by themselves when the command is killed', async () => {
  const [port, dir] = [await basePort(), await dataDir()];
  const command = dev(['--nodes', '1', '--data-dir', dir, '--port', String(port)]);
  await untilReady(command);
  const pid = await pidOf(port);
  command.process.kill('SIGKILL');
  await eventually(async () => (await commandOf(String(pid))).length <= 1, { what: 'the orphan to end' });
});

test('with --secure, clients need the authority and the token that it prints, also after a restart', async () => {
  const [port, dir] = [await basePort(), await dataDir()];
  const words = ['--secure', '--nodes', '2', '--data-dir', dir, '--port', String(port)];
  let token = '';
  for (const round of [1, 2]) {
    const command = dev(words);
    const banner = await untilReady(command);
    const [, ca, tokenFile] = /export LOGDRIVE_CA='?(.+?)'? LOGDRIVE_TOKEN="\$\(cat '?(.+?)'?\)"\n/.exec(banner)!;
    const produce = /(produce .*)\n/.exec(banner)![1]!.split(' ');
    token ||= await readFile(tokenFile!, 'utf8');
    expect(await readFile(tokenFile!, 'utf8')).toBe(token);
    expect(banner).not.toContain(token);
    const env = { LOGDRIVE_CA: ca!, LOGDRIVE_TOKEN: token };
    const withBoth = await runProgram(produce, { stdin: `${round}\n`, env });
    expect(withBoth.code, withBoth.stderr).toBe(0);
    const withoutToken = await runProgram(produce, { stdin: 'x\n', env: { LOGDRIVE_CA: ca! } });
    expect(withoutToken.stderr).toContain('UNAUTHENTICATED');
    const withoutAuthority = await runProgram(produce, { stdin: 'x\n', env: { LOGDRIVE_TOKEN: token } });
    expect(withoutAuthority.stderr).toContain('LOGDRIVE_CA');
    expect(command.stderr).toBe('');
    command.process.kill('SIGINT');
    expect((await command.finished()).code).toBe(0);
  }
});

test('--http-origins admits the listed pages, and the log names a refused one', async () => {
  const port = await basePort();
  const origins = 'http://localhost:3000,http://localhost:5173';
  const command = dev(['--nodes', '1', '--port', String(port), '--http-origins', origins]);
  await untilReady(command);
  const statusFor = async (origin: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${port}/v1/topics`, { headers: { origin } })).status;
  expect([await statusFor('http://localhost:5173'), await statusFor('http://localhost:5174')]).toEqual([200, 403]);
  await eventually(() => command.stderr.includes('http://localhost:5174'), { what: 'the warning' });
});

test('without that flag, dev names a refused origin and the flag', async () => {
  const port = await basePort();
  const command = dev(['--nodes', '1', '--port', String(port)]);
  await untilReady(command);
  await fetch(`http://127.0.0.1:${port}/v1/topics`, { headers: { origin: 'http://localhost:8080' } });
  await eventually(() => command.stderr.endsWith('\n'), { what: 'the warning' });
  expect(command.stderr).toMatch(/from http:\/\/localhost:8080 was refused.* --http-origins '?http:\/\/localhost:8080/);
});

test('--kafka prints a shared port, and takes another one if the usual port is in use', async () => {
  const port = await basePort();
  const usual = port + 2 + 10_000;
  // If another program has the port, it is in use too.
  const occupant = createServer().listen(usual, '127.0.0.1');
  await once(occupant, 'listening').catch((error) => expect(error.code).toBe('EADDRINUSE'));
  onTestFinished(() => void occupant.close());
  const ports = ['--port', String(port), '--kafka-port', String(port + 2)];
  const banner = await untilReady(dev(['--nodes', '1', '--data-dir', await dataDir(), ...ports]));
  expect(banner).toContain(`Kafka clients: 127.0.0.1:${port + 2}\n`);
  const shared = Number(/shared port.*:(\d+)\n/.exec(banner)![1]);
  expect(shared).not.toBe(usual);
  const wire = await connectTo(`127.0.0.1:${shared}`);
  expect((await wire.ask('Metadata')).brokers).toMatchObject([{ nodeId: 0, port: shared }]);
});

test('suggests npx if it was installed in a project', async () => {
  const dir = await dataDir();
  const bin = join(dir, 'node_modules', '.bin');
  await mkdir(bin, { recursive: true });
  const program = join(bin, 'logdrive');
  await symlink(LOGDRIVE, program);
  const command = new Running(['dev', '--nodes=1', `--data-dir=${dir}`, `--port=${await basePort()}`], { program });
  running.push(command);
  expect(await untilReady(command)).toContain('  npx logdrive produce hello');
});
