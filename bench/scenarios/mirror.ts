/**
 * A mirror between two clusters of one node: its processor time for a bulk copy, its lag at a fixed rate, and the
 * duration of a round of state over a slow link.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, nodePlatform } from '../../src/client/index.ts';
import { concurrently } from '../../src/tools/copy/concurrently.ts';
import { eventually } from '../../src/tools/crash-lab/eventually.ts';
import { runMirror } from '../../src/tools/mirror/mirror.ts';
import { MirrorState, stateRows } from '../../src/tools/mirror/state.ts';
import { INTERVALS } from '../../src/tools/mirror/timing.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { builtEntry } from '../bench-node.ts';
import { connectTo, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { sampleProcess } from '../process-use.ts';
import { figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';

const TARGETS = { cpuSeconds: 0.5, lagMs: 500, roundSeconds: 10 };
const BULK_RECORD_BYTES = 1_000;
const LAG_RECORD_BYTES = 100;
const WAIT = { timeoutMs: 300_000, pollMs: 50 };

interface Sides {
  readonly source: Client;
  readonly target: Client;
}

export const mirror: Scenario = defineScenario({
  name: 'mirror',
  description: 'A mirror between two clusters: processor time, lag, and the duration of a round of state.',
  options: {
    megabytes: { default: 200, least: 1, description: 'megabytes that are copied in a repeat' },
    rate: { default: 10_000, least: 1, description: 'records per second while the lag is measured' },
    seconds: { default: 5, least: 1, description: 'seconds of a repeat at that rate' },
    topics: {
      default: 500,
      least: 1,
      description: 'topics in a round, each with a queue, a group and a delayed record',
    },
    delay: { default: 50, least: 0, description: 'round-trip time to the source during the rounds, in ms' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { megabytes, rate, seconds, topics, delay: delayMs, repeats }) {
    const from = await BenchCluster.start(context, { nodes: 1, name: 'source' });
    const to = await BenchCluster.start(context, { nodes: 1, name: 'target' });
    const sides = { source: await connectTo(context, from), target: await connectTo(context, to) };
    const repeated = async (what: string, measure: () => Promise<number>): Promise<readonly number[]> => {
      const samples: number[] = [];
      for (let repeat = 0; repeat <= repeats; repeat++) {
        samples.push(await measure());
        context.log(`${what}, ${nameOfRepeat(repeat)}: ${samples.at(-1)!.toFixed(2)}`);
      }
      return samples.slice(1);
    };

    await from.createTopic('records');
    const { pid, stop } = startProcess(context, from, to);
    const cpu = await repeated('processor seconds per 100 MB', () => cpuPer100Megabytes(sides, pid, megabytes));
    const lag = await repeated('lag in ms, p99', () => lagAtRate(sides, rate, seconds));
    await stop();

    const names = await createTopics(sides.source, topics);
    const state = await startOverSlowLink(context, from, sides.target, delayMs);
    const rounds = await repeated('seconds of a round', () => roundSeconds(state, names));
    const better = 'lower';
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'processor time per 100 MB', unit: 's', better, target: TARGETS.cpuSeconds }, cpu),
        figureOf({ name: 'lag, p99', unit: 'ms', better, target: TARGETS.lagMs }, lag),
        figureOf({ name: 'round of state', unit: 's', better, target: TARGETS.roundSeconds }, rounds),
      ],
      notes: [
        'The lag is the time from the planned append in the source until a consumer of the copy has the record.',
        'A round is measured from its request until its report, which includes the rest of a round that is running.',
      ],
    };
  },
});

function startProcess(context: BenchContext, from: BenchCluster, to: BenchCluster) {
  const words = ['mirror', '--from', from.servers.join(), '--to', to.servers.join(), '-t', 'records'];
  const child = spawn(process.execPath, [builtEntry(), ...words], { stdio: 'ignore' });
  const ended = once(child, 'close');
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM');
    await ended;
  };
  context.cleanup.defer('the mirror', stop);
  return { pid: child.pid!, stop };
}

async function copied({ source, target }: Sides): Promise<number> {
  const { offset } = await source.topic('records').tail();
  await eventually(async () => (await target.topic('records').tail()).offset === offset, { what: 'the copy', ...WAIT });
  return offset;
}

async function cpuPer100Megabytes(sides: Sides, pid: number, megabytes: number): Promise<number> {
  await copied(sides);
  const before = await sampleProcess(pid);
  const producer = sides.source.topic('records').producer();
  await produceAll(producer, makeValues(VALUES, BULK_RECORD_BYTES), (megabytes * 1e6) / BULK_RECORD_BYTES);
  await producer.close();
  await copied(sides);
  return (((await sampleProcess(pid)).cpuSeconds - before.cpuSeconds) * 100) / megabytes;
}

async function lagAtRate(sides: Sides, perSecond: number, seconds: number): Promise<number> {
  const first = await copied(sides);
  const count = perSecond * seconds;
  const schedule = new Schedule(perSecond);
  const lagMs = new Float64Array(count);
  const records = sides.target.topic('records').subscribe({ from: { offset: first }, to: { offset: first + count } });
  const consuming = (async () => {
    for await (const { offset } of records) lagMs[offset - first] = performance.now() - schedule.dueMs(offset - first);
  })();
  const producer = sides.source.topic('records').producer();
  const value = new Uint8Array(LAG_RECORD_BYTES);
  await Promise.all([schedule.run(count, () => producer.send({ value })), consuming]);
  await producer.close();
  return distributionOf(lagMs).p99;
}

async function createTopics(client: Client, count: number): Promise<readonly string[]> {
  const names = Array.from({ length: count }, (_, at) => `state-${at}`);
  const value = new Uint8Array(LAG_RECORD_BYTES);
  await concurrently(names, async (topic) => {
    await client.admin.createTopic({ name: topic });
    await client.admin.ensureQueue({ topic, name: 'work', deadLetters: false });
    await client.topic(topic).append({ value });
    await client.topic(topic).appendLater({ value }, { afterMs: 86_400_000 });
    await client.admin.savePositions(topic, [{ topic, partition: 0, next: 1 }]);
  });
  return names;
}

/** Runs a mirror in this process, because only a client that discovers no nodes stays on the slow link. */
async function startOverSlowLink(
  context: BenchContext,
  from: BenchCluster,
  target: Client,
  roundTripMs: number,
): Promise<MirrorState> {
  const port = await startSlowLink(context, Number(new URL(from.servers[0]!).port), roundTripMs / 2);
  const source = await connectTo(context, { servers: [`ws://127.0.0.1:${port}`] }, { discover: false });
  const stop = new AbortController();
  const sides = { source, target, sourceName: 'source', topics: ['state-*'], discarded: new Set<string>() };
  const parts = { env: nodePlatform, intervals: INTERVALS, ...sides, log: context.log };
  const running = runMirror(parts, stop.signal);
  context.cleanup.defer('the second mirror', () => {
    stop.abort();
    return running;
  });
  return new MirrorState(stateRows(target), source.cluster.id!);
}

/** A proxy on loopback that delays every chunk in both directions. @returns its port. */
async function startSlowLink(context: BenchContext, port: number, delayMs: number): Promise<number> {
  const forward = (from: Socket, to: Socket): void => {
    from.setNoDelay(true);
    from.on('data', (chunk: Buffer) => void delay(delayMs).then(() => to.destroyed || to.write(chunk)));
    for (const event of ['close', 'error']) from.on(event, () => void delay(delayMs).then(() => to.destroy()));
  };
  const server = createServer((near) => {
    const far = connect(port, '127.0.0.1');
    forward(near, far);
    forward(far, near);
  }).listen(0, '127.0.0.1');
  context.cleanup.defer('the slow link', async () => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

async function roundSeconds(state: MirrorState, names: readonly string[]): Promise<number> {
  const startMs = performance.now();
  const request = await state.requestRound();
  const isAnswered = async (): Promise<boolean> => {
    await state.rows.refresh();
    return names.every((name) => (state.reportOf(name)?.answered ?? -1) >= request);
  };
  await eventually(isAnswered, { what: 'a complete round', ...WAIT });
  return (performance.now() - startMs) / 1_000;
}
