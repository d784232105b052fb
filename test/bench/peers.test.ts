/** The comparison with other systems. None of them has to be installed. */
// @module-tag slow
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { Cleanup } from '../../bench/cleanup.ts';
import { describeMachine } from '../../bench/machine.ts';
import { chosenPeers, PEERS } from '../../bench/peers/index.ts';
import { install } from '../../bench/peers/install.ts';
import { forEachBelow, inLanes, untilTimeIsUp } from '../../bench/peers/pace.ts';
import type { Peer } from '../../bench/peers/peer.ts';
import { onPath, PeersDir } from '../../bench/peers/peers-dir.ts';
import { ratioOf } from '../../bench/peers/ratios.ts';
import { startServers } from '../../bench/peers/servers.ts';
import { longestGap } from '../../bench/peers/works.ts';
import { recordsSent } from '../../bench/pipelines/kafka.ts';
import { ratioTable, renderResult, table } from '../../bench/print.ts';
import { ProcessGroup } from '../../bench/process-group.ts';
import { sampleProcess } from '../../bench/process-use.ts';
import { type Ratio, RESULT_VERSION } from '../../bench/result.ts';
import type { BenchContext } from '../../bench/scenario.ts';
import { peers } from '../../bench/scenarios/peers.ts';
import { HANG_MS } from '../support/real-time.ts';

let dir = '';
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
});
afterEach(async () => {
  await rm(dir, { recursive: true });
});

async function contextOf(cleanup: Cleanup, lines: string[] = []): Promise<BenchContext> {
  const log = (line: string): void => void lines.push(line);
  return { dir, machine: await describeMachine(dir), cleanup, nodes: [], profileDir: undefined, log };
}

/** Not one that ended and waits for init to take note of it. */
async function isAlive(pid: number): Promise<boolean> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => undefined);
  return stat !== undefined && !/\) Z /.test(stat);
}

describe('a system that is not installed', () => {
  test('is skipped with a message that explains how to install it', async () => {
    const lines: string[] = [];
    const context = await contextOf(new Cleanup(), lines);
    const numbers = { seconds: 1, repeats: 1, connections: 1, kills: 0, partitions: 0, nodes: 3 };
    const measured = await peers.run(context, numbers, {
      'peers-dir': join(dir, 'none'),
      only: 'nats,nats-always',
      loads: 'all',
    });
    expect(lines).toEqual([
      expect.stringMatching(/^nats is skipped.*none\/bin\/nats-server.*@nats-io\/jetstream.*peers-install/),
      expect.stringMatching(/^nats-always is skipped.*none\/bin\/nats-server \(npm run bench -- peers-install\)/),
    ]);
    expect(measured).toMatchObject({ figures: [], ratios: [], durability: expect.stringContaining('fsync') });
    expect(measured.notes).toEqual(expect.arrayContaining(lines.map((line) => `${line}.`)));
    expect(await readdir(dir)).toEqual([]);
  });

  test.each(PEERS.map((peer) => peer.name))('%s lists what is missing in an empty directory', async (name) => {
    const [peer] = chosenPeers(name);
    const missing = await peer!.missing(new PeersDir(dir));
    // System packages may be installed, but every system also needs files in this directory.
    expect(missing.filter((each) => each.includes(dir) && each.includes('peers-install'))).not.toEqual([]);
  });

  test('system packages are searched on PATH', () => {
    expect(onPath('no-such-server', '/usr/bin:/bin')).toBeUndefined();
    expect(onPath('node', `/nowhere:${join(process.execPath, '..')}`)).toBe(process.execPath);
  });
});

describe('a system that fails', () => {
  const numbers = { seconds: 1, repeats: 1, connections: 1, kills: 0, partitions: 0, nodes: 3 };
  /** Installed, as far as one can see; but nothing that is a server. */
  async function brokenTools(): Promise<string> {
    const tools = new PeersDir(join(dir, 'peers'));
    await mkdir(join(tools.path, 'bin'), { recursive: true });
    await writeFile(tools.program('nats-server'), '#!/bin/sh\necho this is no NATS\nexit 7\n', { mode: 0o755 });
    for (const name of ['transport-node', 'jetstream']) {
      const folder = join(tools.npmDir, 'node_modules/@nats-io', name);
      await mkdir(folder, { recursive: true });
      await writeFile(join(folder, 'package.json'), '{ "version": "3.0.0" }');
    }
    return tools.path;
  }

  test('is reported with its output, and leaves no processes or files', async () => {
    const cleanup = new Cleanup();
    const lines: string[] = [];
    const tools = await brokenTools();
    const measured = await peers.run(await contextOf(cleanup, lines), numbers, {
      'peers-dir': tools,
      only: 'nats',
      loads: 'all',
    });
    expect(measured.notes).toContainEqual(expect.stringMatching(/^nats FAILED: .*this is no NATS.*code 7/s));
    const nodes = /nodes run with pids (.*)/.exec(lines.join('\n'))![1]!.split(', ').map(Number);
    expect(await Promise.all(nodes.map(isAlive))).toEqual([false, false, false]);
    expect(await readdir(dir)).toEqual(['peers']);
    await cleanup.run();
  });

  test('after an interruption ends the run without a result', async () => {
    const cleanup = new Cleanup();
    const context = await contextOf(cleanup);
    // The cleanup starts while the first nodes are starting.
    const log = (): void => void cleanup.run();
    const running = peers.run({ ...context, log }, numbers, {
      'peers-dir': await brokenTools(),
      only: 'nats',
      loads: 'all',
    });
    await expect(running).rejects.toThrow(/n\d could not be started|cannot start|ended/);
    expect(await readdir(dir)).toEqual(['peers']);
  });
});

describe('--only', () => {
  test('selects all systems or the given ones, in a fixed order', () => {
    expect(chosenPeers('all')).toEqual(PEERS);
    expect(chosenPeers('redis, nats').map((peer) => peer.name)).toEqual(['nats', 'redis']);
  });

  test('rejects unknown names and lists the known ones', () => {
    expect(() => chosenPeers('nats,zookeeper')).toThrow(/unknown system "zookeeper"; known systems: nats, /);
  });
});

describe('peers-install', () => {
  const peer = (name: string): Peer => ({
    name,
    missing: async (tools) => tools.missingProgram(name),
    start: () => Promise.reject(new Error('not in this test')),
  });

  test('runs the steps of the selected systems, continues after failures, and lists what is missing', async () => {
    const lines: string[] = [];
    const ran: string[] = [];
    const step = (name: string, run: (tools: PeersDir) => Promise<void>, needs = 'node') => ({
      ...{ what: `step ${name}`, needs, peers: [name] },
      run: async (tools: PeersDir) => {
        ran.push(name);
        await run(tools);
      },
    });
    const steps = [
      step('broken', () => Promise.reject(new Error('the registry is away'))),
      step('good', async (tools) => {
        await mkdir(join(tools.path, 'bin'));
        await writeFile(tools.program('good'), '');
      }),
      step('toolless', async () => undefined, 'no-such-compiler'),
      step('unchosen', async () => undefined),
    ];
    const chosen = ['broken', 'good', 'toolless'].map(peer);
    expect(await install(new PeersDir(join(dir, 'peers')), chosen, (line) => void lines.push(line), steps)).toBe(2);
    expect(ran).toEqual(['broken', 'good']);
    const text = lines.join('\n');
    expect(text).toContain('step broken failed: the registry is away');
    expect(text).toContain('step toolless failed: no-such-compiler is not on PATH');
    expect(text).toMatch(/^good: ready$/m);
    expect(text).toMatch(/^broken: missing .*bin\/broken/m);
  });
});

describe('ProcessGroup', () => {
  /** Starts something in turn, as servers that are scripts do, and prints both pids. */
  const NEVER_READY = `
    const child = require('node:child_process').spawn(process.execPath, ['-e', 'setInterval(() => {}, 1e6)']);
    console.log('pids ' + process.pid + ' ' + child.pid);
    setInterval(() => {}, 1e6);
  `;
  const server = (cleanup: Cleanup, program: string): ProcessGroup =>
    new ProcessGroup(cleanup, { name: 'a server', program: process.execPath, args: ['-e', program], cwd: dir });

  test('kills its child processes, and does not start again during the cleanup', async () => {
    const cleanup = new Cleanup();
    const child = server(cleanup, NEVER_READY);
    let pids: number[] = [];
    const isReady = () => async (): Promise<boolean> => {
      const found = /pids (\d+) (\d+)/.exec(child.log);
      if (found !== null && pids.length === 0) {
        pids = found.slice(1).map(Number);
        // As after a signal.
        void cleanup.run();
      }
      return false;
    };
    const starting = startServers(await contextOf(cleanup), [child], { isReady, timeoutMs: HANG_MS });
    await expect(starting).rejects.toThrow(/a server ended before it was ready.*SIGKILL/s);
    await cleanup.run();
    await expect.poll(() => Promise.all(pids.map(isAlive))).toEqual([false, false]);
    expect(() => child.start()).toThrow(/cannot start a server/);
  });

  test('includes child processes in its resources', async () => {
    const cleanup = new Cleanup();
    const child = server(cleanup, NEVER_READY);
    const isReady = () => async (): Promise<boolean> => child.log.includes('pids');
    const { look } = await startServers(await contextOf(cleanup), [child], { isReady, timeoutMs: HANG_MS });
    const alone = await sampleProcess(child.pid!);
    // Two processes of Node: the second takes memory as soon as it runs.
    const rssBytes = async (): Promise<number> => (await look())[0]!.sample.rssBytes;
    await expect.poll(rssBytes).toBeGreaterThan(1.2 * alone.rssBytes);
    expect(await look()).toMatchObject([{ name: 'a server', sample: { cpuSeconds: expect.any(Number) } }]);
    await cleanup.run();
    expect(() => child.sample()).toThrow(/a server is not running/);
  });

  test('reports the output if the program ends', async () => {
    const cleanup = new Cleanup();
    const child = server(cleanup, `console.error('the port is taken'); process.exitCode = 3`);
    const starting = startServers(await contextOf(cleanup), [child], {
      isReady: () => async () => false,
      timeoutMs: HANG_MS,
    });
    await expect(starting).rejects.toThrow(/the port is taken.*code 3/s);
    await cleanup.run();
  });

  test('reports a program that does not exist', async () => {
    const cleanup = new Cleanup();
    const child = new ProcessGroup(cleanup, { name: 'a server', program: join(dir, 'none'), args: [], cwd: dir });
    child.start();
    await expect(child.ready(async () => false)).rejects.toThrow(/a server ended before it was ready.*ENOENT/s);
    await cleanup.run();
  });
});

describe('kinds of work', () => {
  test('count every acknowledged record of parallel loops', async () => {
    let sent = 0;
    const { records, seconds } = await inLanes(7, 0.05, async () => {
      sent++;
      await new Promise((resolve) => setImmediate(resolve));
      return 1;
    });
    expect(records).toBe(sent);
    expect(seconds).toBeGreaterThanOrEqual(0.05);
  });

  test('create each partition once, with a limited number in flight', async () => {
    const created: number[] = [];
    let [inFlight, inFlightMax] = [0, 0];
    await forEachBelow(7, 3, async (n) => {
      inFlightMax = Math.max(inFlightMax, ++inFlight);
      await new Promise(setImmediate);
      inFlight -= 1;
      created.push(n);
    });
    expect([created, inFlightMax]).toEqual([[0, 1, 2, 3, 4, 5, 6], 3]);
  });

  test('read the clock only once for many records', () => {
    const isTimeLeft = untilTimeIsUp(0, 4);
    expect(isTimeLeft()).toBe(false);
    const isMuchLeft = untilTimeIsUp(60, 4);
    expect(Array.from({ length: 9 }, isMuchLeft)).not.toContain(false);
  });

  test('find the longest time between two acknowledgements, including the time before the first', () => {
    expect(longestGap([], 5)).toBe(0);
    expect(longestGap([130, 140, 190], 100)).toBe(50);
    expect(longestGap([180, 190], 100)).toBe(80);
  });
});

describe("what Kafka's own tools print", () => {
  test('reads the summary line, not the intermediate ones', () => {
    const output = [
      '150000 records sent, 29994.0 records/sec (2.86 MB/sec), 812.1 ms avg latency, 1390.0 ms max latency.',
      '400000 records sent, 200000.0 records/sec (19.07 MB/sec), 600.12 ms avg latency, 1400.00 ms max latency, 9 ms 50th.',
    ].join('\n');
    expect(recordsSent(output)).toBe(400_000);
    expect(() => recordsSent('Exception in thread "main"')).toThrow(/no result: Exception in thread/);
  });
});

describe('ratios', () => {
  const spec = { name: 'singles', unit: 'records/s', better: 'higher', target: 1.3 } as const;
  const sides = { peer: 'NATS 2, R3, not flushed', client: 'nats.js 3' };
  const ratio = ratioOf({ spec, ...sides, logdrive: [30, 10, 40], theirs: [10, 10, 20] });

  test('are medians of pairs', () => {
    // The ratio of the medians would be 3.
    expect(ratio).toMatchObject({ ratio: 2, ratios: [3, 1, 2], logdriveMedian: 30, peerMedian: 10, target: 1.3 });
  });

  test('require the same number of samples', () => {
    expect(() => ratioOf({ spec, ...sides, logdrive: [1, 2], theirs: [1] })).toThrow(
      /2 samples of logdrive, 1 of NATS 2/,
    );
  });

  test('are shown in a table with system and targets', () => {
    const slow: Ratio = { ...ratio, work: 'one in flight p50', unit: 'ms', better: 'lower', target: 1 };
    const other: Ratio = { ...ratio, peer: 'Kafka 4, R3, not flushed', client: 'kafkajs' };
    const text = table(ratioTable([ratio, slow, other])).join('\n');
    expect(text).toMatchInlineSnapshot(`
      "  logdrive / peer                     logdrive  peer       unit  ratio  least  most       target
        NATS 2, R3, not flushed; nats.js 3
          singles                               30.0  10.0  records/s   2.00   1.00  3.00   >= 1.3 met
          one in flight p50                     30.0  10.0         ms   2.00   1.00  3.00  <= 1 MISSED
        Kafka 4, R3, not flushed; kafkajs
          singles                               30.0  10.0  records/s   2.00   1.00  3.00   >= 1.3 met"
    `);
    expect(text.match(/NATS 2, R3, not flushed/g)).toHaveLength(1);
  });

  test('replace the figures in the printed result', () => {
    const machine = {
      ...{ cpu: 'c', cores: 2, memoryBytes: 1, kernel: 'k', fileSystem: 'ext4', node: 'v', commit: 'a', loadBefore: 0 },
    };
    const diskLimit = { method: 'm', flush4KiBMsP50: 1, flush4KiBMsP99: 1, bytesPerSecond: 1 };
    const text = renderResult({
      ...{
        version: RESULT_VERSION,
        scenario: 'peers',
        startedAt: '',
        elapsedSeconds: 1,
        machine,
        options: {},
        diskLimit,
      },
      ...{ durability: 'as each says', figures: [], ratios: [ratio], notes: ['redis is skipped'] },
    });
    expect(text).toMatch(/NATS 2, R3, not flushed; nats.js 3\n\s+singles .* 2\.00 .*>= 1\.3 met/);
    expect(text).toContain('note: redis is skipped');
  });
});
