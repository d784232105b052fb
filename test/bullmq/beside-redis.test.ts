/** Runs each scenario with the real BullMQ, on Redis and on logdrive. */
// @module-tag slow
import { createRedisBackend } from 'bullmq';
import { afterAll, describe, test } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { type Redis, startRedis } from '../processes/migrating/support/redis.ts';
import { skipWithout } from '../support/tools.ts';
import { Application } from './scenarios/application.ts';
import { MANAGING } from './scenarios/managing.ts';
import { RESCHEDULING } from './scenarios/rescheduling.ts';
import { RUNNING } from './scenarios/running.ts';

let redis: Promise<Redis> | undefined;
afterAll(async () => (await redis)?.[Symbol.asyncDispose]());

describe.for(Object.entries({ ...RUNNING, ...MANAGING, ...RESCHEDULING }))('%s', ([name, scenario]) => {
  test('on Redis', async (context) => {
    skipWithout(context, 'redis-server');
    redis ??= startRedis();
    await using app = new Application(name, () => createRedisBackend, (await redis).connection);
    await scenario(app);
  });

  test('on logdrive', async () => {
    await using broker = await testBroker({ listen: true });
    await using app = new Application(name, () => createBackendFactory(broker.url!));
    await scenario(app);
  });
});
