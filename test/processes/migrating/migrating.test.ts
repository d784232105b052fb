/** Runs each row of the BullMQ tables in docs/migrating.md against the real BullMQ on Redis, and against logdrive. */
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, expect, test } from 'vitest';
import { removeOpenTelemetry } from '../../support/open-telemetry.ts';
import { skipWithout } from '../../support/tools.ts';
import { ADDING } from './scenarios/adding.ts';
import { FAILURES } from './scenarios/failures.ts';
import { INSPECTING } from './scenarios/inspecting.ts';
import { MONITORING } from './scenarios/monitoring.ts';
import { RUNNING } from './scenarios/running.ts';
import { WORKERS } from './scenarios/workers.ts';
import { BullmqSide } from './support/bullmq-side.ts';
import { LogdriveSide } from './support/logdrive-side.ts';
import { type Redis, startRedis } from './support/redis.ts';
import { Application } from './support/scenario.ts';

const SCENARIOS = [ADDING, FAILURES, WORKERS, RUNNING, INSPECTING, MONITORING].flatMap((all) => Object.entries(all));
const SECTION = readFileSync('docs/migrating.md', 'utf8')
  .split(/^## /m)
  .find((section) => section.startsWith('BullMQ\n'))!;

let redis: Promise<Redis> | undefined;
afterEach(removeOpenTelemetry);
afterAll(async () => (await redis)?.[Symbol.asyncDispose]());

test('each row has a scenario, and states a difference exactly if its scenario shows one', () => {
  const rows = SECTION.split('\n')
    .filter((line) => line.startsWith('|') && !/^\| (Feature|---) /.test(line))
    .map((line) => line.split('|').map((cell) => cell.trim()))
    .map(([, feature, , , difference]) => ({ feature, differs: difference !== '' }));
  expect(rows).toEqual(SCENARIOS.map(([feature, { differs }]) => ({ feature, differs: differs !== undefined })));
  for (const [feature, { differs = {} }] of SCENARIOS) {
    for (const { bullmq, logdrive } of Object.values(differs)) expect(bullmq, feature).not.toEqual(logdrive);
  }
});

test('the page names the version of BullMQ that CI installs', () => {
  expect(SECTION).toContain(`BullMQ ${/bullmq@(\S+)/.exec(readFileSync('.ci/tools', 'utf8'))![1]}`);
});

test.for(SCENARIOS)('%s', async ([, scenario], context) => {
  skipWithout(context, 'redis-server');
  context.skip(process.env.BULLMQ_PACKAGE === undefined, 'BULLMQ_PACKAGE is not set');
  redis ??= startRedis();
  await using bullmq = new BullmqSide(await redis);
  await using logdrive = await LogdriveSide.start();

  async function observe(half: (app: Application) => Promise<unknown>): Promise<unknown> {
    const app = new Application();
    // An error is compared too, so that the other half ends before its side is closed.
    const observed = await half(app).catch((error: Error) => error.stack);
    app.releaseAll();
    return observed;
  }
  const expected = (side: 'bullmq' | 'logdrive'): object => ({
    ...scenario.same,
    ...Object.fromEntries(Object.entries(scenario.differs ?? {}).map(([what, sides]) => [what, sides[side]])),
  });

  const [theirs, ours] = await Promise.all([
    observe((app) => scenario.bullmq(bullmq, app)),
    observe((app) => scenario.logdrive(logdrive, app)),
  ]);
  expect({ bullmq: theirs, logdrive: ours }).toEqual({ bullmq: expected('bullmq'), logdrive: expected('logdrive') });
});
