/** What the paths of the scenario `paths` share: their declaration, their clusters, and the timing of one turn. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, utf8 } from '../../src/client/index.ts';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster } from '../bench-cluster.ts';
import { builtEntry } from '../bench-node.ts';
import { startLinks } from '../delays/links.ts';
import { connectTo } from '../load.ts';
import { repositoryRoot } from '../machine.ts';
import { cpuSecondsOfEnded } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';

export interface Path {
  /** The name for `--only`, with which the figures begin. */
  readonly name: string;
  /** What the figures are divided by, such as `record`. */
  readonly item: string;
  /** Stores the data that the path needs. @returns a function that runs one turn, and checks its result. */
  prepare(context: PathContext): Promise<() => Promise<Cost>>;
}

/** The nodes, clients and programs that a path starts end with that path. */
export interface PathContext extends BenchContext {
  /** Events of about 420 bytes. Each has a key, and JSON text as its value. */
  readonly events: readonly { readonly key: string; readonly value: string }[];
  /** The round trip to a distant node. */
  readonly linkMs: number;
  /** Multiplies a default size by `--scale`. The result is at least 1. */
  scaled(count: number): number;
}

/** The cost of one item. */
export interface Cost {
  readonly micros: number;
  /** The CPU time of the nodes, this process and the programs that it has run. */
  readonly cpuMicros: number;
}

export interface Site {
  readonly cluster: BenchCluster;
  readonly client: Client;
  /** The address at which clients reach the first node. */
  readonly address: string;
}

export async function nearSite(context: PathContext, nodes = 1): Promise<Site> {
  const cluster = await BenchCluster.start(context, { nodes });
  return { cluster, client: await connectTo(context, cluster), address: cluster.nodes[0]!.address };
}

/** One node behind a link with a delay, which shows the serial round trips of a path. */
export async function distantSite(context: PathContext, name: string): Promise<Site> {
  const ports = await freePorts(2);
  const relayPorts = await startLinks(context.cleanup, [{ port: ports[0]!, roundTripMs: context.linkMs }]);
  const cluster = await BenchCluster.start(context, { nodes: 1, name, ports, relayPorts });
  const address = `127.0.0.1:${relayPorts[0]}`;
  return { cluster, client: await connectTo(context, { servers: [`ws://${address}`] }), address };
}

export async function timed(site: Site | undefined, items: number, work: () => Promise<unknown>): Promise<Cost> {
  const cpuMicros = async (): Promise<number> => {
    const nodes = await Promise.all(site?.cluster.nodes.map((node) => node.sample()) ?? []);
    const { user, system } = process.cpuUsage();
    return user + system + 1e6 * nodes.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, cpuSecondsOfEnded());
  };
  const before = await cpuMicros();
  const startMs = performance.now();
  await work();
  const micros = 1_000 * (performance.now() - startMs);
  return { micros: micros / items, cpuMicros: ((await cpuMicros()) - before) / items };
}

interface ProgramOptions {
  /** A file descriptor. */
  readonly stdin?: number;
  readonly env?: Readonly<Record<string, string>>;
}

/** Runs a program in the repository. @returns its output. @throws Error if it fails. */
export async function runProgram(
  { cleanup }: PathContext,
  [program, ...words]: readonly string[],
  { stdin, env }: ProgramOptions = {},
): Promise<string> {
  const child = spawn(program!, words, {
    cwd: repositoryRoot(),
    env: { ...process.env, ...env },
    stdio: [stdin ?? 'ignore', 'pipe', 'pipe'],
  });
  cleanup.defer(program!, () => void child.kill('SIGKILL'));
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout!), text(child.stderr!), once(child, 'close')]);
  if (code !== 0) throw new Error(`${program} failed: ${stderr}`);
  return stdout;
}

export function runCommand(
  context: PathContext,
  site: Site,
  words: readonly string[],
  stdin?: number,
): Promise<string> {
  const command = [process.execPath, builtEntry(), ...words, '--server', site.address, '--timeout', '60s'];
  return runProgram(context, command, stdin === undefined ? {} : { stdin });
}

/** Appends records of 100 bytes in large batches. */
export async function appendBacklog(
  { client }: Site,
  topic: string,
  count: number,
  keyOf?: (at: number) => string,
): Promise<void> {
  await using producer = client.topic(topic, utf8).producer();
  const value = 'x'.repeat(100);
  for (let at = 0; at < count; at++) {
    if (!producer.enqueue({ value, ...(keyOf && { key: keyOf(at) }) })) await producer.drained();
  }
}

/** Appends enough other records that the node reads the earlier ones from its files. */
export async function displaceCache({ client }: Site): Promise<void> {
  await client.admin.createTopic({ name: 'filler' });
  for (let count = 0; count < 20; count++) await client.topic('filler').append({ value: new Uint8Array(500_000) });
}

/** The number of records in all partitions of a topic. */
export async function recordCount({ client }: Site, topic: string): Promise<number> {
  const { partitions } = await client.admin.describeTopic(topic);
  return partitions.reduce((sum, { tail }) => sum + (tail ?? 0), 0);
}

/** @throws Error if the condition does not hold within five minutes. */
export async function until(what: string, holds: () => boolean | Promise<boolean>, pollMs = 5): Promise<void> {
  const deadlineMs = performance.now() + 300_000;
  while (!(await holds())) {
    if (performance.now() > deadlineMs) throw new Error(`timeout while waiting for ${what}`);
    await delay(pollMs);
  }
}

export function range(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}

/** Divides items into lists of at most `size`. */
export function listsOf<T>(items: readonly T[], size: number): T[][] {
  return range(Math.ceil(items.length / size)).map((at) => items.slice(at * size, (at + 1) * size));
}
