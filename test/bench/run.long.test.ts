/** Runs the benches in real processes, so it needs the build of `npm test`. */
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { BenchCluster } from '../../bench/bench-cluster.ts';
import { BenchNode } from '../../bench/bench-node.ts';
import { Cleanup } from '../../bench/cleanup.ts';
import { describeMachine } from '../../bench/machine.ts';
import { missingFigures } from '../../bench/manual/page.ts';
import { PLAN } from '../../bench/manual/plan.ts';
import { PEERS } from '../../bench/peers/index.ts';
import { checkResult } from '../../bench/result.ts';
import { freePorts } from '../support/free-ports.ts';
import { bench, inDir } from './runner.ts';

let dir = '';
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
});
afterEach(async () => {
  await rm(dir, { recursive: true });
});

describe('the runner', () => {
  test('prints and stores a result with machine, disk, options and durability', async () => {
    const args = ['job-result', '--json', '--jobs', '2', '--repeats', '1', ...inDir(dir)];
    const { code, stdout, stderr } = await bench(args);
    expect({ code, stderr }).toMatchObject({ code: 0 });
    const result = checkResult(JSON.parse(stdout), 'stdout');
    expect(result).toMatchObject({ scenario: 'job-result', options: { jobs: 2, repeats: 1 } });
    expect(result.diskLimit.bytesPerSecond).toBeGreaterThan(0);
    expect(result.machine.node).toBe(process.version);
    expect(JSON.parse(await readFile(join(dir, 'results/job-result.json'), 'utf8'))).toEqual(result);
    expect(await readdir(dir)).toEqual(['results']);
  });

  test.each([
    [['nothing'], /unknown bench nothing/],
    [['job-result', '--jobs', 'many'], /--jobs must be a number of at least 1, not many/],
    [['job-result', '--speed', '9'], /--speed/],
    [['compare', 'one'], /compare requires two paths/],
    [['peers', '--only', 'nats,zookeeper'], /--only: unknown system "zookeeper"; known systems: nats, /],
    [['peers', '--loads', 'append,nothing'], /--loads: unknown load "nothing"; known loads: append, /],
    [['peers-install', '--only', 'zookeeper'], /--only: unknown system "zookeeper"/],
  ])('rejects %j and prints the usage', async (args, reason) => {
    const { code, stderr } = await bench(args);
    expect(code).toBe(2);
    expect(stderr).toMatch(reason);
    expect(stderr).toContain('npm run bench -- NAME');
  });

  test('skips systems that are not installed, and lists what is missing', async () => {
    const none = join(dir, 'no-peers');
    const { code, stdout, stderr } = await bench(['peers', '--json', '--peers-dir', none, ...inDir(dir)]);
    expect({ code, stderr }).toMatchObject({ code: 0 });
    const { figures, ratios, notes } = checkResult(JSON.parse(stdout), 'stdout');
    expect({ figures, ratios }).toEqual({ figures: [], ratios: [] });
    for (const { name } of PEERS) {
      const notice = new RegExp(`^${name} is skipped; missing: .*${none}.*npm run bench -- peers-install`);
      expect(notes).toContainEqual(expect.stringMatching(notice));
      expect(stderr).toContain(`peers: ${name} is skipped`);
    }
    expect(await readdir(dir)).toEqual(['results']);
  });
});

describe('a cluster for benches', () => {
  test('has TLS on both ports if it is secure, and clients that speak it', async () => {
    const args = ['tls', '--json', '--records', '1000', '--repeats', '1', '--nodes', '1', ...inDir(dir)];
    const { code, stdout, stderr } = await bench(args);
    expect({ code, stderr }).toMatchObject({ code: 0 });
    const { figures } = checkResult(JSON.parse(stdout), 'stdout');
    expect(figures.map(({ name }) => name)).toEqual(['without TLS', 'with TLS', 'share']);
  });

  test('states the memory of its nodes, and what idle partitions occupy', async () => {
    const sizes = ['--partitions', '20', '--records', '1', '--seconds', '1', '--nodes', '1'];
    const { code, stdout, stderr } = await bench(['idle', ...sizes, ...inDir(dir)]);
    expect({ code, stderr }).toMatchObject({ code: 0 });
    expect(stdout).toMatch(/peak memory of the nodes: [\d.]+ MiB/);
    const { figures, nodePeakBytes } = checkResult(
      JSON.parse(await readFile(join(dir, 'results/idle.json'), 'utf8')),
      'idle',
    );
    const medianOf = (name: string): number => figures.find((figure) => figure.name === `${name}, a node`)!.median;
    expect(nodePeakBytes![0]! / 1e6).toBeGreaterThan(medianOf('memory without partitions'));
    expect(medianOf('disk space per partition')).toBeGreaterThan(0);
    expect(medianOf('open files')).toBeGreaterThan(20);
  });

  test('reports node, address and output if a port is in use, and cleans up', async () => {
    const taken = createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    const port = (taken.address() as AddressInfo).port;
    const free = await freePorts(5);
    const cleanup = new Cleanup();
    const machine = await describeMachine(dir);
    const context = { dir, machine, cleanup, nodes: [], profileDir: undefined, log: () => undefined };
    try {
      const starting = BenchCluster.start(context, { nodes: 3, ports: [free[0]!, port, ...free.slice(1)] });
      const reason = `n2 could not be started on 127.0.0.1:${port}: it ended.*another process listens there`;
      await expect(starting).rejects.toThrow(new RegExp(reason, 's'));
    } finally {
      await cleanup.run();
      taken.close();
    }
  });

  test('does not restart a killed node during the cleanup', async () => {
    const node = new BenchNode({ id: 'n1', dataDir: join(dir, 'n1'), clientPort: 1, peerPort: 2, peers: '' });
    await node.end();
    expect(() => node.start()).toThrow('cannot start n1: the bench is cleaning up');
  });
});

test('`peers --compare 0` measures logdrive without any other system', { timeout: 120_000 }, async () => {
  const sizes = ['--loads', 'batches,bulk', '--seconds', '0.1', '--repeats', '1', '--warm', '500', '--nodes', '1'];
  const { code, stdout, stderr } = await bench(['peers', '--json', '--compare', '0', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const { figures } = checkResult(JSON.parse(stdout), 'stdout');
  expect(figures.map(({ name }) => name.split(': logdrive')[0])).toEqual([
    'produce 100 B',
    'bulk: lists of 500, 500 handlers',
  ]);
  expect(await readdir(dir)).toEqual(['results']);
});

test('a small run of `readers` skips NATS if it is missing, and leaves no files', { timeout: 120_000 }, async () => {
  const sizes = ['--readers', '20', '--records', '2', '--repeats', '1', '--peers-dir', join(dir, 'no-peers')];
  const { code, stdout, stderr } = await bench(['readers', '--json', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const result = checkResult(JSON.parse(stdout), 'stdout');
  const missing = missingFigures({ step: PLAN.find(({ section }) => section === 'readers')!, result });
  expect(missing.filter((name) => /^(logdrive|ws):/.test(name))).toEqual([]);
  expect(result.notes).toContainEqual(expect.stringMatching(/^NATS is skipped/));
  expect(await readdir(dir)).toEqual(['results']);
});

test('a small run of `pipelines` skips Kafka if it is missing, and leaves no files', { timeout: 120_000 }, async () => {
  const sizes = ['--records', '20', '--seconds', '0.3', '--repeats', '1', '--peers-dir', join(dir, 'no-peers')];
  const { code, stdout, stderr } = await bench(['pipelines', '--json', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const result = checkResult(JSON.parse(stdout), 'stdout');
  expect(missingFigures({ step: PLAN.find(({ section }) => section === 'pipelines')!, result })).toEqual([]);
  expect(result.notes).toContainEqual(expect.stringMatching(/^Kafka is skipped/));
  expect(await readdir(dir)).toEqual(['results']);
});

test('a small run of `backup` finds an increment small and leaves no files', { timeout: 120_000 }, async () => {
  const { code, stdout, stderr } = await bench([
    'backup',
    '--json',
    '--repeats',
    '1',
    '--gigabytes',
    '0.02',
    ...inDir(dir),
  ]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const { figures } = checkResult(JSON.parse(stdout), 'stdout');
  expect(figures.find(({ name }) => name === '0.02 GB, bytes of the increment')!.median).toBeLessThan(2);
  expect(await readdir(dir)).toEqual(['results']);
});

test('a small run of `paths` times every path and leaves no files', { timeout: 300_000 }, async () => {
  const sizes = ['--repeats', '1', '--scale', '0.01', '--link', '2'];
  const { code, stdout, stderr } = await bench(['paths', '--json', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const { figures } = checkResult(JSON.parse(stdout), 'stdout');
  expect(figures.filter(({ name, median }) => name.includes(', time per') && median > 0)).toHaveLength(37);
  expect(await readdir(dir)).toEqual(['results']);
});

test('a small run of `mirror` measures every part and leaves no files', { timeout: 120_000 }, async () => {
  const sizes = ['--megabytes', '2', '--rate', '100', '--seconds', '1', '--topics', '3'];
  const { code, stdout, stderr } = await bench(['mirror', '--json', '--repeats', '1', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const { figures } = checkResult(JSON.parse(stdout), 'stdout');
  expect(figures.map(({ name }) => name)).toEqual(['processor time per 100 MB', 'lag, p99', 'round of state']);
  expect(await readdir(dir)).toEqual(['results']);
});
