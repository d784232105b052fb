/** A whole node in memory, and requests to its HTTP interface. */
import { type ConfigInput, configOf } from '../../../src/config/config.ts';
import { type NodeServer, startServer } from '../../../src/server/index.ts';
import { closeLater } from './closing.ts';
import type { Answer } from './test-http.ts';
import { MemoryLogger } from './world.ts';

/** For a test that creates users and goes on without a token. */
export const OPEN: ConfigInput = { auth: { anonymous: 'yes' } };

/** The one that call() speaks to. */
export let node: NodeServer;

export async function startNode(more: ConfigInput = {}): Promise<void> {
  node = await openNode(more);
}

/** Another one. */
export async function openNode(more: ConfigInput = {}): Promise<NodeServer> {
  const input = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true, ...more } as const;
  const opened = await startServer(configOf(input), { logger: new MemoryLogger() });
  closeLater(() => opened.stop());
  await opened.ready();
  return opened;
}

/** Nodes that are linked over TCP. It needs virtual time, where every port is free. */
export function openCluster(count: number): Promise<NodeServer[]> {
  const peers = Object.fromEntries(Array.from({ length: count }, (_, at) => [`n${at + 1}`, `127.0.0.1:${7_001 + at}`]));
  return Promise.all(Object.entries(peers).map(([nodeId, peerListen]) => openNode({ nodeId, peerListen, peers })));
}

/** @param series The name of a metric, with its labels. */
export async function metricOf(of: NodeServer, series: string): Promise<number> {
  const line = (await of.metrics()).split('\n').find((each) => each.startsWith(`${series} `));
  return Number(line?.slice(series.length));
}

/** @param request Such as `GET /v1/topics`. */
export async function call(
  request: string,
  body?: object,
  signal?: AbortSignal,
): Promise<Pick<Answer, 'status' | 'json'>> {
  const [method, path] = request.split(' ') as [string, string];
  const sent = body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
  const response = await fetch(node.httpUrl + path, { method, ...sent, ...(signal && { signal }) });
  const text = await response.text();
  return { status: response.status, json: text === '' ? undefined : JSON.parse(text) };
}
