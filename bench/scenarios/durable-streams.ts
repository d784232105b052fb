/**
 * Appends to Durable Streams over HTTP, and reads them: logdrive on three nodes beside the reference server on one.
 * Both run at the same time, flush each append, and get the same requests in turn.
 */
import { resolve } from 'node:path';
import autocannon from 'autocannon';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { makeValues } from '../payload.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { startServers } from '../peers/servers.ts';
import { ProcessGroup } from '../process-group.ts';
import { figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const REFERENCE = '@durable-streams/server';
const REFERENCE_MAIN = `
const { DurableStreamTestServer } = await import('@durable-streams/server');
await new DurableStreamTestServer({ host: '127.0.0.1', port: Number(process.env.PORT), dataDir: process.env.DATA }).start();
`;

interface Side {
  readonly label: string;
  readonly url: string;
  readonly appends: number[];
  readonly reads: number[];
}

export const durableStreams: Scenario = defineScenario({
  name: 'durable-streams',
  description: 'Durable Streams over HTTP: logdrive beside the reference server, the same requests in turn.',
  options: {
    size: { default: 100, least: 1, description: 'bytes of an append' },
    streams: { default: 100, least: 1, description: 'streams, with one connection each' },
    seconds: { default: 3, least: 1, description: 'seconds of appends, and of reads, in a repeat' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { size, streams, seconds, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = tools.missingPackages([REFERENCE]);
    const cluster = await BenchCluster.start(context, { nodes: 3 });
    const sides = [sideOf('logdrive', `http://${cluster.nodes[0]!.address}`)];
    if (missing.length === 0) sides.push(sideOf('reference server', await startReference(context, tools)));
    const body = Buffer.from(makeValues(1, size)[0]!).toString('hex').slice(0, size);
    for (const { url } of sides) await createStreams(url, streams);
    for (let repeat = 0; repeat <= repeats; repeat++) {
      for (const { label, url, appends, reads } of sides) {
        const appended = await requestsPerSecond(url, { method: 'POST', body }, streams, seconds);
        const read = await requestsPerSecond(url, { method: 'GET' }, streams, seconds);
        context.log(`${nameOfRepeat(repeat)}, ${label}: ${appended.toFixed(0)} appends/s, ${read.toFixed(0)} reads/s`);
        if (repeat === 0) continue;
        appends.push(appended);
        reads.push(read);
      }
    }
    const spec = { unit: 'requests/s', better: 'higher' } as const;
    return {
      durability: `${durabilityOf(3, context.machine.fileSystem)}; the reference server on its only disk`,
      figures: sides.flatMap(({ label, appends, reads }) => [
        figureOf({ name: `${label}: appends`, ...spec }, appends),
        figureOf({ name: `${label}: reads of a short stream`, ...spec }, reads),
      ]),
      notes: missing.map((each) => `The reference server is skipped; missing: ${each}.`),
    };
  },
});

function sideOf(label: string, origin: string): Side {
  return { label, url: `${origin}/v1/stream`, appends: [], reads: [] };
}

async function startReference(context: BenchContext, tools: PeersDir): Promise<string> {
  const [port] = await freePorts(1);
  const url = `http://127.0.0.1:${port}`;
  const server = new ProcessGroup(context.cleanup, {
    name: 'the reference server',
    program: process.execPath,
    args: ['--input-type=module', '--eval', REFERENCE_MAIN],
    cwd: tools.npmDir,
    env: { PORT: String(port), DATA: `${context.dir}/reference` },
  });
  const isReady = () => async (): Promise<boolean> => (await fetch(`${url}/v1/stream/none`)).status === 404;
  await startServers(context, [server], { isReady, timeoutMs: 10_000 });
  return url;
}

async function createStreams(url: string, count: number): Promise<void> {
  const headers = { 'content-type': 'text/plain' };
  for (let at = 0; at < count; at++) {
    for (const name of [`log-${at}`, `new-${at}`]) {
      const created = await fetch(`${url}/${name}`, { method: 'PUT', headers, body: 'first' });
      if (!created.ok) throw new Error(`creating a stream returned ${created.status}: ${await created.text()}`);
    }
  }
}

/** Each connection uses a stream of its own: for appends one that grows, for reads a short one. */
async function requestsPerSecond(
  url: string,
  request: { readonly method: 'GET' | 'POST'; readonly body?: string },
  connections: number,
  seconds: number,
): Promise<number> {
  let next = 0;
  const result = await autocannon({
    url,
    connections,
    duration: seconds,
    setupClient: (client) => {
      const name = `${request.method === 'POST' ? 'log' : 'new'}-${next++ % connections}`;
      client.setRequests([{ ...request, path: `/v1/stream/${name}`, headers: { 'content-type': 'text/plain' } }]);
    },
  });
  if (result.errors > 0 || result.non2xx > 0) {
    throw new Error(`${result.non2xx} responses other than 2xx and ${result.errors} errors`);
  }
  return result['2xx'] / result.duration;
}
