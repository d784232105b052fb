/**
 * Two nodes never write to the same data directory, also from two containers, and a node ends when its directory is
 * deleted.
 */
import { execFileSync } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { logdrive, logdriveOk } from '../support/command.ts';
import { freePorts } from '../support/free-ports.ts';
import { TestCluster } from './support/test-cluster.ts';
import { TestNode } from './support/test-node.ts';

/** Starts the node as process 1 without other visible processes, as in a container. */
const CONTAINER = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc'];

function whyNoContainers(): string | undefined {
  try {
    execFileSync(CONTAINER[0]!, [...CONTAINER.slice(1), 'true'], { stdio: 'pipe' });
    return undefined;
  } catch (error) {
    return `needs namespaces of its own for a process (root on Linux): ${(error as Error).message.trim()}`;
  }
}

async function inContainer(node: TestNode, env: Record<string, string> = {}): Promise<TestNode> {
  const [clientPort, peerPort] = await freePorts(2);
  const { id, dataDir } = node;
  return new TestNode({
    id,
    dataDir,
    clientPort: clientPort!,
    peerPort: peerPort!,
    peers: '',
    launcher: CONTAINER,
    env,
  });
}

test('a node in another container is refused while the first one runs, and starts after that was killed', async (context) => {
  const reason = whyNoContainers();
  if (reason !== undefined) return context.skip(reason);
  await using cluster = await TestCluster.create({ nodes: 1, start: false });
  const outside = cluster.nodes[0]!;
  const first = await inContainer(outside);
  const second = await inContainer(outside);
  try {
    first.start();
    await first.ready();
    await logdriveOk(['produce', 't', '--create', '-s', first.address], { stdin: 'one\n' });
    second.start();
    expect(await second.exited()).toEqual({ code: 1, signal: null });
    expect(second.log).toMatch(/process 1 .*is alive and holds the lock/);
    const repair = await logdrive(['wal', 'repair', first.dataDir]);
    expect(repair.code).toBe(2);
    expect(repair.stderr).toContain('is running on');
    // An entrypoint script may remove "stale" locks.
    await rm(first.path('lock'));
    expect(await first.exited()).toMatchObject({ signal: null });
    expect(first.log).toContain('the lock of a running process was deleted');
    first.start();
    await first.ready();
    await first.kill();
    second.start();
    await second.ready();
    const read = await logdriveOk(['consume', 't', '-e', '-o', 'earliest', '-s', second.address]);
    expect(read.stdout.toString()).toBe('one\n');
  } finally {
    await Promise.all([first.kill(), second.kill()]);
  }
});

test('without socket locks a second container takes over, and the first node ends before the second writes', async (context) => {
  const reason = whyNoContainers();
  if (reason !== undefined) return context.skip(reason);
  await using cluster = await TestCluster.create({ nodes: 1, start: false });
  const env = { NODE_OPTIONS: `--import ${new URL('./support/no-lock-sockets.mjs', import.meta.url)}` };
  const first = await inContainer(cluster.nodes[0]!, env);
  const second = await inContainer(cluster.nodes[0]!, env);
  try {
    first.start();
    await first.ready();
    expect(first.log).toContain('refusing a socket');
    await logdriveOk(['produce', 't', '--create', '-s', first.address], { stdin: 'one\n' });
    const ended = first.exited();
    second.start();
    // The node writes to the directory only after this log line.
    await Promise.race([ended, second.ready()]);
    expect(first.isRunning).toBe(false);
    expect(first.log).toContain('this node lost its data directory; the process exits');
    // A takeover removes the lock file, creates it and writes the stamp. The first node may look after any step.
    expect(first.log).toMatch(
      /was deleted, .* or by a second node|process (unknown|1 of another container or machine) is alive and holds/,
    );
    await second.ready();
    const read = await logdriveOk(['consume', 't', '-e', '-o', 'earliest', '-s', second.address]);
    expect(read.stdout.toString()).toBe('one\n');
  } finally {
    await Promise.all([first.kill(), second.kill()]);
  }
});

test('a node whose directory was deleted ends within seconds, with the reason', async () => {
  await using cluster = await TestCluster.create({ nodes: 1 });
  const node = cluster.nodes[0]!;
  // The node may create a file meanwhile, such as its witness shortly after the start.
  await rm(node.dataDir, { recursive: true, maxRetries: 5 });
  expect(await node.exited()).toEqual({ code: 1, signal: null });
  expect(node.log).toContain('this node lost its data directory; the process exits');
  expect(node.log).toContain('the lock of a running process was deleted, perhaps with the whole data directory');
});
