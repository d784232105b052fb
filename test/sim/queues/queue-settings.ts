/**
 * Several processes create the same queues and change their settings at the same time. Each setting of a queue is
 * changed by one call, so in the end the queue must have every acknowledged change, and its first values otherwise.
 * They also ask for different retention limits with ensureTopic(), of which the highest must remain.
 */
import { isDeepStrictEqual } from 'node:util';
import type { QueueChanges } from '../../../src/client/admin/admin.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { listOf, none, settle, untilOver } from './settling.ts';

const TOPIC = 'tuned';
const QUEUES_MAX = 4;
const OPERATORS = ['tuner1', 'tuner2', 'tuner3'];
const FIRST = { deadLetters: false } as const;
const CHANGES: readonly QueueChanges[] = [
  { paused: true },
  { ratePerSecond: 20 },
  { ratePerKey: 3 },
  { perKey: 2 },
  { share: 'key' },
  { holdMs: 5_000, maxDeliveries: 3 },
  { backoffMs: [10, 20] },
  { jitterPercent: 50 },
];

export const QUEUE_SETTINGS: Workload = {
  name: 'queue-settings',
  chance: 0.04,
  create: (context) => ({ run: (it) => changeSettings(it, context) }),
};

async function changeSettings(it: SimClient, { newClient }: WorkloadContext): Promise<void> {
  const { random, sdk, world } = it;
  await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC, retention: { maxRecords: 1 } }));
  let maxRecords = 1;
  const operators = OPERATORS.map((name) => newClient(name));
  const expected = new Map<string, object>();
  do {
    const queue = `q${expected.size}`;
    const changes = CHANGES.filter(() => random.chance(0.7)).map((change) => ({ change, by: random.pick(operators) }));
    await Promise.all(
      operators.map((operator) => {
        const own = changes.filter(({ by }) => by === operator).map(({ change }) => change);
        return inProcess(operator, () => deploy(operator, queue, own));
      }),
    );
    expected.set(queue, Object.assign({ ...FIRST }, ...changes.map(({ change }) => change)));
    maxRecords = await raiseRetention(operators, maxRecords);
    await it.sleep(random.below(2_000));
  } while (!world.isHealed && expected.size < QUEUES_MAX);
  await untilOver(it);
  await settle(it, () => problemOf(it, expected, maxRecords));
  await Promise.all(operators.map((operator) => inProcess(operator, () => operator.sdk.close())));
}

function inProcess({ process }: SimClient, work: () => Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => process.in(0, 'client', () => void work().then(resolve, reject)));
}

/** @returns the highest limit that a process has asked for. */
async function raiseRetention(operators: readonly SimClient[], before: number): Promise<number> {
  const highest = before + operators.length;
  await Promise.all(
    operators.map((it, at) =>
      inProcess(it, async () => {
        const spec = { name: TOPIC, retention: { maxRecords: highest - at } };
        await retry(it, [], () => it.sdk.admin.ensureTopic(spec, { update: true }));
      }),
    ),
  );
  return highest;
}

/** A process starts: it ensures the queue, and then applies its changes. */
async function deploy(it: SimClient, queue: string, changes: readonly QueueChanges[]): Promise<void> {
  const { admin } = it.sdk;
  await it.sleep(it.random.below(it.random.pick([2, 100])));
  await retry(it, [], () => admin.ensureQueue({ topic: TOPIC, name: queue, ...FIRST }));
  for (const change of changes) {
    await retry(it, [], () => admin.setQueue(TOPIC, queue, change));
    it.count('queue changed');
  }
}

async function problemOf(
  it: SimClient,
  expected: ReadonlyMap<string, object>,
  maxRecords: number,
): Promise<string | undefined> {
  const kept = (await it.sdk.admin.describeTopic(TOPIC).catch(none))?.retention.maxRecords;
  if (kept !== maxRecords) return `topic ${TOPIC} keeps ${kept} records instead of the acknowledged ${maxRecords}`;
  const queues = await listOf(it.sdk.admin.listQueues(TOPIC)).catch(none);
  for (const [name, settings] of expected) {
    const actual: Record<string, unknown> = { ...queues?.find((queue) => queue.name === name) };
    const lost = Object.entries(settings).filter(([setting, value]) => !isDeepStrictEqual(actual[setting], value));
    if (lost.length > 0) return `queue ${name} has lost the acknowledged settings ${JSON.stringify(lost)}`;
  }
  return undefined;
}
