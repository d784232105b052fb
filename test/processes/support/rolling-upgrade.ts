/**
 * A cluster whose nodes are replaced one by one, as docs/upgrading.md describes it, while programs without retries
 * work: SIGTERM, the other version on the same data, and the next node as soon as /readyz answers 200.
 */
import * as today from '../../../src/client/index.ts';
import type { Released } from '../../support/released.ts';
import { type Call, Caller, ClientProgram, HttpProgram, PARTITIONS, type Program, TOPIC } from './programs.ts';
import { TestCluster } from './test-cluster.ts';

export interface RollingUpgradeOptions {
  readonly released: Released;
  /** What the nodes run at the start and in each round. Every node is replaced once per round. */
  readonly versions: readonly Version[];
  /** The total rate of all programs. */
  readonly callsPerSecond: number;
  readonly onLine?: (line: string) => void;
}

export type Version = 'released' | 'today';

/** A node was stopped and started again. Times are those of performance.now(). */
export interface Restart {
  readonly node: string;
  readonly from: Version;
  readonly to: Version;
  readonly beganMs: number;
  readonly stoppedMs: number;
  readonly readyMs: number;
}

export interface Report {
  readonly calls: readonly Call[];
  readonly restarts: readonly Restart[];
  /** Values that were acknowledged and are not where that was said. */
  readonly lost: readonly string[];
  /** Values that are in the log more than once. */
  readonly repeated: readonly string[];
  /** Longest time in which the programs themselves stalled, ms. */
  readonly longestStallMs: number;
}

/** A busy machine may take its time. */
const READY_MS = 60_000;

export async function runRollingUpgrade(options: RollingUpgradeOptions): Promise<Report> {
  const { released, callsPerSecond, onLine = () => undefined } = options;
  const [first, ...rounds] = options.versions;
  const start = { released: { executable: released.executable }, today: {} };
  let version = first!;
  await using cluster = await TestCluster.create({ start: false });
  for (const node of cluster.nodes) node.start(start[version]);
  await cluster.start();
  await createTopic(cluster.servers);

  const programs = await openPrograms(
    await released.client(),
    cluster.nodes.map(({ address }) => address),
  );
  const callers = programs.map(([name, program]) => new Caller(name, program, callsPerSecond / programs.length));
  const stalls = new Stalls();
  const restarts: Restart[] = [];
  for (const [round, to] of rounds.entries()) {
    for (const node of cluster.nodes) {
      const beganMs = performance.now();
      const { code } = await node.drain(READY_MS);
      if (code !== 0) throw new Error(`${node.id} ended with ${code}: ${node.log.slice(-4_000)}`);
      const stoppedMs = performance.now();
      node.start(start[to]);
      await node.ready(READY_MS);
      restarts.push({
        node: node.id,
        from: version,
        to,
        beganMs,
        stoppedMs,
        readyMs: performance.now(),
      });
    }
    const calls = callers.flatMap((caller) => caller.calls);
    const failures = calls.filter(({ failure }) => failure !== undefined).length;
    onLine(`round ${round + 1}, ${version} to ${to}: ${calls.length} calls until now, ${failures} failed`);
    version = to;
  }
  await Promise.all(callers.map((caller) => caller.stop()));
  return {
    calls: callers.flatMap(({ calls }) => calls),
    restarts,
    ...(await compare(cluster.servers, new Map(callers.flatMap(({ acked }) => [...acked])))),
    longestStallMs: stalls.end(),
  };
}

export async function createTopic(servers: string): Promise<void> {
  const client = await today.connect(servers.split(','));
  await client.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS });
  await client.close();
}

/** One of each kind for each node, which is the first that it tries. */
async function openPrograms(
  released: typeof today,
  addresses: readonly string[],
): Promise<(readonly [name: string, program: Program])[]> {
  const opened = addresses.map(async (_, at) => {
    const own = [...addresses.slice(at), ...addresses.slice(0, at)];
    const clientOf = (library: typeof today, reconnect?: false): Promise<Program> =>
      ClientProgram.open(library, own, reconnect === false ? { reconnect } : {});
    return [
      [`released client ${at}`, await clientOf(released)],
      [`client ${at}`, await clientOf(today)],
      [`released client without retries ${at}`, await clientOf(released, false)],
      [`client without retries ${at}`, await clientOf(today, false)],
      [`kept HTTP connections ${at}`, new HttpProgram(own, true)],
      [`HTTP ${at}`, new HttpProgram(own, false)],
    ] as const;
  });
  return (await Promise.all(opened)).flat();
}

/** Reads everything back. */
export async function compare(
  servers: string,
  acked: ReadonlyMap<string, { readonly partition: number; readonly offset?: number | null | undefined }>,
  options: today.ConnectOptions = {},
): Promise<Pick<Report, 'lost' | 'repeated'>> {
  const client = await today.connect(servers.split(','), options);
  const found = new Map<string, string>();
  const repeated: string[] = [];
  const records = client.topic(TOPIC, today.utf8).subscribe({ from: 'earliest', to: 'tail', level: 'linearizable' });
  for await (const { value, partition, offset } of records) {
    if (found.has(value)) repeated.push(value);
    found.set(value, `${partition}/${offset}`);
  }
  await client.close();
  const lost = [...acked].filter(([value, { partition, offset }]) => found.get(value) !== `${partition}/${offset}`);
  return { lost: lost.map(([value]) => value), repeated };
}

const STEP_MS = 10;

/** Notes how late timers of this process fire: calls that were slow at such a time say nothing about the nodes. */
export class Stalls {
  #lastMs = performance.now();
  #longestMs = 0;
  readonly #timer = setInterval(() => this.#look(), STEP_MS);

  end(): number {
    clearInterval(this.#timer);
    return this.#longestMs;
  }

  #look(): void {
    const nowMs = performance.now();
    this.#longestMs = Math.max(this.#longestMs, nowMs - this.#lastMs - STEP_MS);
    this.#lastMs = nowMs;
  }
}

/** Calls that failed, or took longer than `slowMs`. */
export function problemsIn(report: Report, slowMs: number): Call[] {
  return report.calls.filter(({ failure, tookMs }) => failure !== undefined || tookMs > slowMs);
}

/** What the calls of each kind of program came to, and the failures by reason, each with an example. */
export function describeReport(report: Report, slowMs: number): string[] {
  const { calls, restarts, lost, repeated, longestStallMs } = report;
  const lines: string[] = [];
  const kindOf = ({ program }: Call): string => program.replace(/ \d+$/, '');
  for (const kind of new Set(calls.map(kindOf))) {
    const own = calls.filter((call) => kindOf(call) === kind);
    const times = own.map(({ tookMs }) => tookMs).sort((a, b) => a - b);
    const at = (share: number): string => (times[Math.floor(share * (times.length - 1))] ?? 0).toFixed(0);
    const failed = own.filter(({ failure }) => failure !== undefined);
    const slow = own.filter(({ tookMs }) => tookMs > slowMs).length;
    lines.push(
      `${kind}: ${own.length} calls, ${failed.length} failed; ` +
        `${slow} over ${slowMs} ms; p50 ${at(0.5)}, p99 ${at(0.99)}, p99.9 ${at(0.999)}, slowest ${at(1)} ms`,
    );
  }
  const reasons = new Map<string, { count: number; readonly example: string }>();
  for (const call of calls) {
    const { program, kind, startedMs, tookMs, failure } = call;
    if (failure === undefined && tookMs <= slowMs) continue;
    const during = restarts.findLast(({ beganMs }) => beganMs <= startedMs + tookMs);
    const since = (ms: number): string => (startedMs - ms).toFixed(0);
    const when =
      during === undefined
        ? 'before the first restart'
        : `${during.node} (${during.from} to ${during.to}) began to stop ${since(during.beganMs)} ms, ` +
          `had stopped ${since(during.stoppedMs)} ms, was ready ${since(during.readyMs)} ms before`;
    const reason = `${kindOf(call)}, ${kind}: ${(failure ?? `over ${slowMs} ms`).replace(/\d{4,}/g, 'N')}`;
    const known = reasons.get(reason);
    if (known === undefined) reasons.set(reason, { count: 1, example: `${program}, ${tookMs.toFixed(0)} ms; ${when}` });
    else known.count++;
  }
  for (const [reason, { count, example }] of reasons) lines.push(`${count} times ${reason}`, `    ${example}`);
  lines.push(
    `${lost.length} acknowledged values lost, ${repeated.length} repeated; ` +
      `the programs stood still for ${longestStallMs.toFixed(0)} ms at most`,
  );
  return lines;
}
