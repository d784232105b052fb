/** Both client listeners on one free port, over a fake broker. */

import { vi } from 'vitest';
import { type BrokerApi, ReadScheduler } from '../../../src/api/index.ts';
import type { Env } from '../../../src/base/env.ts';
import { crc32cPortable } from '../../../src/protocol/index.ts';
import { Health } from '../../../src/server/http/health.ts';
import { HttpListener } from '../../../src/server/http/listener.ts';
import { PrometheusMetrics } from '../../../src/server/prometheus.ts';
import { ConnectionLimit } from '../../../src/server/socket/connection-limit.ts';
import { PartialMessageLimit } from '../../../src/server/socket/partial-message-limit.ts';
import { RequestSlices } from '../../../src/server/socket/request-slices.ts';
import type { UnknownCallers } from '../../../src/server/socket/unknown-callers.ts';
import { Certificates } from '../../../src/server/tls/certificates.ts';
import { WsListener } from '../../../src/server/websocket/listener.ts';
import { FakeBroker } from './fake-broker.ts';
import { realWorld } from './world.ts';

export interface TestListener {
  readonly broker: FakeBroker;
  readonly health: Health;
  readonly metrics: PrometheusMetrics;
  readonly http: HttpListener;
  readonly ws: WsListener;
  readonly certificates: Certificates | undefined;
  readonly port: number;
  readonly url: string;
  readonly slices: RequestSlices;
  close(): Promise<void>;
}

export interface TestListenerOptions {
  readonly origins?: readonly string[];
  readonly isNameChecked?: boolean;
  readonly connectionsMax?: number;
  readonly sendBytesMax?: number;
  readonly recordBytesMax?: number;
  readonly batchBytesMax?: number;
  readonly halfSentBytesMax?: number;
  readonly opened?: Promise<void>;
  /** With TLS, by the certificate in this folder. */
  readonly tlsDir?: string;
  /** Beside TLS. */
  readonly acceptsPlain?: boolean;
  readonly unknownCallers?: UnknownCallers;
}

/** Returns a function that asks the connections opened from now on to leave, as a node does that is cut off. */
export function dismisserOf({ broker }: { readonly broker: BrokerApi }, isUnready = (): boolean => true): () => void {
  const { mock } = vi.spyOn(broker, 'watchOutages').mockReturnValue({ isUnready, stop: () => undefined });
  return () => {
    for (const [client] of mock.calls) client.leave();
  };
}

export async function openListener(env: Env, options: TestListenerOptions = {}): Promise<TestListener> {
  const broker = new FakeBroker();
  const identity = { node: 'n1', version: '9.9.9' };
  const metrics = new PrometheusMetrics(identity);
  const health = new Health();
  health.broker = broker;
  metrics.onScrape(() => health.report(metrics));
  const { origins = [], isNameChecked = false } = options;
  const origin = { origins, ownNames: ['127.0.0.1', 'logs.internal'], isNameChecked, memberOrigins: () => [] };
  const limits = {
    recordBytesMax: options.recordBytesMax ?? 1024 * 1024,
    batchBytesMax: options.batchBytesMax ?? 4 * 1024 * 1024,
    streamsTopic: 'streams',
    hasConsole: false,
  };
  const sendBytesMax = options.sendBytesMax ?? 8 * 1024 * 1024;
  const slices = new RequestSlices(env);
  const session = { face: 'ws' as const, ...limits, sendBytesMax, heartbeatMs: 15_000, origin, slices };
  const halfSent = new PartialMessageLimit(metrics, options.halfSentBytesMax);
  const ws = new WsListener(env, metrics, halfSent, session, () => health.broker);
  const world = {
    env,
    metrics,
    health,
    identity,
    crc32c: crc32cPortable,
    turns: new ReadScheduler(env),
    slices,
    opened: options.opened ?? Promise.resolve(),
    unknownCallers: options.unknownCallers,
  };
  const listen = { host: '127.0.0.1', port: 0 };
  const { connectionsMax = 1_000, tlsDir: dir, acceptsPlain = false } = options;
  const certificates =
    dir === undefined
      ? undefined
      : await Certificates.open(realWorld().env, metrics, { key: 'tls.dir', dir, ports: ['client'] });
  const ports = { listen, certificates, acceptsPlain };
  const connectionLimit = new ConnectionLimit(env.timers, metrics, connectionsMax, { connectionsMax: Infinity });
  const http = new HttpListener(world, halfSent, { ...ports, origin, connectionLimit, ...limits });
  await http.listen((...upgrade) => ws.onUpgrade(...upgrade));
  const close = async (): Promise<void> => {
    ws.close();
    await http.close();
    certificates?.close();
  };
  const url = `${dir === undefined ? 'http' : 'https'}://127.0.0.1:${http.port}`;
  return { broker, health, metrics, http, ws, certificates, port: http.port, url, slices, close };
}
