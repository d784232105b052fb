/** The systems of the scenario `readers`: one server each, and one process with its readers. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster } from '../bench-cluster.ts';
import { repositoryRoot } from '../machine.ts';
import type { PeersDir } from '../peers/peers-dir.ts';
import { versionOf } from '../peers/servers.ts';
import { listens, ProcessGroup, type ProcessGroupOptions } from '../process-group.ts';
import { type ProcessSample, sampleProcess } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';
import { FEED, type FeedSettings } from './feeds.ts';

/** Time limit for connecting all readers, and for one turn. */
const ANSWER_MS_MAX = 180_000;

export interface Server {
  readonly label: string;
  /** The server with its version and durability. */
  readonly peer: string;
  /** The library of the readers. */
  readonly client: string;
  readonly system: FeedSettings['system'];
  readonly url: string;
  sample(): Promise<ProcessSample>;
}

/** A turn ends when it has reached both numbers. */
export interface TurnLength {
  readonly records: number;
  readonly seconds: number;
}

/** Publishes records one at a time. @returns the time to the last reader of each, in ms. */
export type Publish = (length: TurnLength) => Promise<number[]>;

export async function startLogdrive(context: BenchContext, readers: number): Promise<Server> {
  const flags = ['--limits-connections-max', `${readers + 100}`];
  const cluster = await BenchCluster.start(context, { nodes: 1, name: 'logdrive', flags });
  await cluster.createTopic(FEED);
  return {
    label: 'logdrive',
    peer: 'logdrive, one node',
    client: 'its client library',
    system: 'logdrive',
    url: cluster.servers[0]!,
    sample: () => cluster.nodes[0]!.sample(),
  };
}

export async function startBroadcast(context: BenchContext): Promise<Server> {
  const [port] = (await freePorts(1)) as [number];
  const args = [builtFile('broadcast-main.js'), `${port}`];
  const names = { system: 'ws', peer: 'A bare broadcast that stores nothing', client: 'ws' } as const;
  return await startServer(context, names, port, { name: 'ws', program: process.execPath, args, cwd: context.dir });
}

export async function startNats(context: BenchContext, tools: PeersDir, system: 'nats' | 'jetstream'): Promise<Server> {
  const [clientPort, port] = (await freePorts(2)) as [number, number];
  const cwd = join(context.dir, system);
  await mkdir(cwd);
  const settings = [`listen: "127.0.0.1:${clientPort}"`, `websocket { listen: "127.0.0.1:${port}", no_tls: true }`];
  if (system === 'jetstream') settings.push(`jetstream { store_dir: "${cwd}" }`);
  await writeFile(join(cwd, 'nats.conf'), `${settings.join('\n')}\n`);
  const name = system === 'nats' ? 'NATS core' : 'NATS JetStream';
  const program = tools.program('nats-server');
  const peer = `${name} ${await versionOf(context, program)}, one server, ${system === 'nats' ? 'stores nothing' : 'not flushed'}`;
  const client = `nats.js ${tools.packageVersion('@nats-io/jetstream')}`;
  return await startServer(context, { system, peer, client }, port, { name, program, args: ['-c', 'nats.conf'], cwd });
}

async function startServer(
  context: BenchContext,
  names: Pick<Server, 'system' | 'peer' | 'client'>,
  port: number,
  options: ProcessGroupOptions,
): Promise<Server> {
  const server = new ProcessGroup(context.cleanup, options);
  server.start();
  await server.ready(() => listens(port));
  return { label: options.name, ...names, url: `ws://127.0.0.1:${port}`, sample: () => sampleProcess(server.pid!) };
}

/** Resolves when all readers are at the tail. */
export async function startReaders(
  context: BenchContext,
  { label, system, url }: Server,
  load: { readonly peersDir: string; readonly readers: number; readonly size: number },
): Promise<Publish> {
  const child = fork(builtFile('readers-main.js'), [JSON.stringify({ system, url, ...load })], {
    stdio: ['ignore', 2, 2, 'ipc'],
  });
  const exited = once(child, 'exit');
  context.cleanup.defer(`the readers of ${label}`, async () => {
    child.kill('SIGKILL');
    await exited;
  });
  const answer = async (): Promise<number[]> => {
    const timer = setTimeout(() => child.kill('SIGKILL'), ANSWER_MS_MAX);
    const message = await Promise.race([once(child, 'message'), exited.then(() => undefined)]);
    clearTimeout(timer);
    if (message === undefined) throw new Error(`the readers of ${label} failed, or took over ${ANSWER_MS_MAX} ms`);
    return message[0] as number[];
  };
  await answer();
  return (length) => {
    child.send(length);
    return answer();
  };
}

function builtFile(name: string): string {
  return join(repositoryRoot(), 'dist/bench/readers', name);
}
