/** Measures single records over HTTP, as many small clients without a client library send or read them. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type autocannon from 'autocannon';
import { BenchCluster, cpuPerOperation, durabilityOf } from '../bench-cluster.ts';
import { Cannon, type CannonWindow } from '../cannon.ts';
import { connectTo } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { WARM_UP_OPERATIONS } from '../warm-up.ts';

const TARGET_REQUESTS_PER_SECOND = 4_000;
const TARGET_CONNECTIONS = 100;
const TOPIC = 'http';

export const http: Scenario = defineScenario({
  name: 'http',
  description: 'POST or GET of one record with autocannon: requests per second.',
  options: {
    size: { default: 100, least: 1, description: 'bytes of a record' },
    connections: { default: 100, least: 1, description: 'connections, each with one request in flight' },
    seconds: { default: 5, least: 1, description: 'seconds of a repeat' },
    get: { default: 0, least: 0, description: '1: GET of the first record instead of POST' },
    follower: { default: 0, least: 0, description: '1: requests to a follower, which forwards them; 0: to the leader' },
    real: { default: 0, least: 0, description: '1: POST with TLS, a token, JSON, and a new key and trace each time' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { size, connections, seconds, get, follower, real, nodes, repeats }) {
    if (get > 0 && real > 0) throw new RangeError('--real applies only to POST');
    const cluster = await BenchCluster.start(context, { nodes, isSecure: real > 0 });
    await cluster.createTopic(TOPIC);
    const leader = await cluster.leaderOf(TOPIC);
    const node = follower > 0 ? cluster.nodes.find((each) => each !== leader) : leader;
    if (node === undefined) throw new Error('a cluster of one node has no follower');
    const body = Buffer.from(makeValues(1, size)[0]!);
    const url = `http://${node.address}/v1/topics/${TOPIC}/records`;
    const headers = { 'content-type': 'application/octet-stream' };
    // GET requests need a record to read.
    const first = await fetch(url, { method: 'POST', headers, body });
    if (!first.ok) throw new Error(`appending the first record returned ${first.status}: ${await first.text()}`);
    const post =
      real > 0 ? await realPost(context, cluster, url, size) : ({ url, method: 'POST', body, headers } as const);
    const request = get > 0 ? ({ url: `${url}?offset=0&limit=1`, method: 'GET' } as const) : post;
    const endProbes = await probeLiveness(context, node.address);
    const cannon = new Cannon({ ...request, connections });
    context.cleanup.defer('autocannon', async () => cannon.stop());
    await cannon.window(0, WARM_UP_OPERATIONS);
    const before = await cluster.look();
    const windows: CannonWindow[] = [];
    for (let repeat = 1; repeat <= repeats; repeat++) {
      windows.push(await cannon.window(seconds));
      context.log(`${nameOfRepeat(repeat)}: ${Math.round(rateOf(windows.at(-1)!))} requests/s`);
    }
    const processes = cluster.useBetween(before, await cluster.look());
    const slowestProbeMs = await endProbes();
    const latencies = windows.map(({ tookMs }) => distributionOf(tookMs));
    const count = windows.reduce((sum, { tookMs }) => sum + tookMs.length, 0);
    const ofNodes = processes.filter(({ name }) => name !== 'client');
    const isTarget = connections === TARGET_CONNECTIONS && nodes === 3 && follower + get + real === 0;
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf(
          {
            name: `${request.method} of one record, ${connections} connections`,
            unit: 'requests/s',
            better: 'higher',
            ...(isTarget && { target: TARGET_REQUESTS_PER_SECOND }),
          },
          windows.map(rateOf),
        ),
        figureOf(
          { name: 'answer p50', unit: 'ms', better: 'lower' },
          latencies.map(({ p50 }) => p50),
        ),
        figureOf(
          { name: 'answer p99', unit: 'ms', better: 'lower' },
          latencies.map(({ p99 }) => p99),
        ),
        figureOf({ name: 'CPU time of the nodes per request', unit: 'µs', better: 'lower' }, [
          cpuPerOperation(ofNodes, count),
        ]),
        figureOf({ name: 'the same with autocannon', unit: 'µs', better: 'lower' }, [
          cpuPerOperation(processes, count),
        ]),
        figureOf({ name: 'slowest /livez on a new connection', unit: 'ms', better: 'lower' }, [slowestProbeMs]),
      ],
      processes,
      notes: [
        'autocannon runs in the client process and shares the processors with the nodes.',
        `${windows.reduce((sum, { shedCount }) => sum + shedCount, 0)} requests were refused with 429, and none timed out.`,
      ],
    };
  },
});

function rateOf({ tookMs, seconds }: CannonWindow): number {
  return tookMs.length / seconds;
}

/** The POST of a web application, by a user that may only append. */
async function realPost(
  context: BenchContext,
  cluster: BenchCluster,
  url: string,
  size: number,
): Promise<autocannon.Options> {
  const { admin } = await connectTo(context, cluster);
  await admin.setUser({ name: 'web', append: [TOPIC] });
  const { token } = await admin.createToken('web');
  const value = 'v'.repeat(size);
  let count = 0;
  const setupRequest = (request: autocannon.Request): autocannon.Request => {
    const id = (++count).toString(16).padStart(16, '0');
    const traceparent = `00-${id}${id}-${id}-01`;
    request.headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json', traceparent };
    request.body = `{"records":[{"key":"${id}","value":"${value}"}]}`;
    return request;
  };
  return { url: url.replace('http:', 'https:'), method: 'POST', requests: [{ setupRequest }] };
}

/** @returns a function that awaits the last probe, and returns the duration of the slowest. */
async function probeLiveness(context: BenchContext, address: string): Promise<() => Promise<number>> {
  const thread = new Worker(new URL('../liveness-thread.js', import.meta.url), {
    workerData: `http://${address}/livez`,
  });
  context.cleanup.defer('the probes', async () => void (await thread.terminate()));
  const ended = once(thread, 'exit');
  await Promise.race([once(thread, 'message'), ended]);
  const tookMs: number[] = [];
  thread.on('message', (ms: number) => tookMs.push(ms));
  return async () => {
    thread.postMessage('end');
    await ended;
    return Math.max(...tookMs);
  };
}
