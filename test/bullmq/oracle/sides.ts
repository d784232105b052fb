/** The two back ends under comparison. */
import { type BackendFactory, type ConnectionOptions, createRedisBackend } from 'bullmq';
import { onTestFinished, type TestContext } from 'vitest';
import { createBackendFactory } from '../../../src/bullmq/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { type Redis, startRedis } from '../../processes/migrating/support/redis.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { skipWithout } from '../../support/tools.ts';
import { Application } from '../scenarios/application.ts';

export interface Side {
  readonly connection: Redis['connection'];
  /** The applications of a side share one factory, as the objects of one process do. */
  open(queue: string, connection?: ConnectionOptions): Application;
}

export type Both<T> = Readonly<Record<'redis' | 'logdrive', T>>;

/** Starts Redis, and a test broker unless `servers` names a cluster. Both end with the test. */
export async function startSides(context: TestContext, servers?: string): Promise<Both<Side>> {
  skipWithout(context, 'redis-server');
  const { connection } = untilTestEnds(await startRedis());
  const url = servers ?? untilTestEnds(await testBroker({ listen: true })).url!;
  return {
    redis: sideOf(connection, createRedisBackend),
    logdrive: sideOf(connection, createBackendFactory(url, { requestTimeoutMs: HANG_MS })),
  };
}

function sideOf(connection: Side['connection'], create: BackendFactory): Side {
  const factory: BackendFactory = (...args) => {
    const backend = create(...args);
    // A Worker whose constructor refuses an option leaves its back end open.
    onTestFinished(() => backend.close());
    return backend;
  };
  return { connection, open: (queue, given = connection) => new Application(queue, () => factory, given) };
}

function untilTestEnds<T extends AsyncDisposable>(server: T): T {
  onTestFinished(async () => await server[Symbol.asyncDispose]());
  return server;
}
