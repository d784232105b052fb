/** A subscription and a group of two begin to rebuild the stock during the faults, and new ones after them. */
import { LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members } from '../groups/members.ts';
import { settle } from '../queues/settling.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { STOCK_PARTITIONS_MAX, STOCK_TOPIC, Stock } from './stock.ts';

const COUNTS = [2, 3, 4, 6, STOCK_PARTITIONS_MAX];

export const REBUILDS: Workload = {
  name: 'rebuilds',
  chance: 0.06,
  create: (context) => {
    const anomalies = new Anomalies(REBUILDS.name);
    const stock = new Stock(anomalies);
    return {
      prepare: (it) => retry(it, [], () => it.sdk.admin.ensureTopic({ name: STOCK_TOPIC })),
      run: (it) => run(it, context, stock),
      check: () => anomalies.check(),
      async conclude(it) {
        await stock.rebuildAll(it);
        anomalies.check();
      },
    };
  },
};

async function run(it: SimClient, context: WorkloadContext, stock: Stock): Promise<void> {
  const writer = context.newClient('stocker');
  let isGrown = false;
  const growing = grow(it, context).then(() => (isGrown = true));
  const writing = stock.write(writer, () => isGrown && it.world.isOver);
  await Promise.all([growing, rebuildAlone(it, stock, writing), rebuildInGroup(it, context, stock, writing)]);
  await writer.sdk.close();
}

/** The operator also asks for counts that are no multiples. The rebuilds show whether it was safe to grant one. */
async function grow(it: SimClient, { view }: WorkloadContext): Promise<void> {
  const last = it.random.pick([2, 4, STOCK_PARTITIONS_MAX]);
  for (const partitions of COUNTS.filter((count) => count <= last)) {
    await it.sleep(it.random.below(1_000));
    await retry(it, [], () =>
      it.sdk.admin.setPartitions(STOCK_TOPIC, partitions).catch((error: unknown) => {
        const isMultiple = partitions % view().catalog.topic(STOCK_TOPIC)!.partitions.length === 0;
        if (isMultiple || !LogError.is(error) || error.code !== 'INVALID') throw error;
        it.count('uneven growth refused');
      }),
    );
  }
}

async function rebuildAlone(it: SimClient, stock: Stock, writing: Promise<void>): Promise<void> {
  await it.sleep(it.random.below(4_000));
  const rebuild = stock.newRebuild('subscription');
  const reader = stock.follow(it, rebuild);
  const reading = reader.run();
  await writing;
  await settle(it, () => stock.workLeftFor(it, rebuild));
  reader.drain();
  await reading;
  stock.check(rebuild);
}

async function rebuildInGroup(
  it: SimClient,
  context: WorkloadContext,
  stock: Stock,
  writing: Promise<void>,
): Promise<void> {
  await it.sleep(it.random.below(4_000));
  const rebuild = stock.newRebuild('group');
  const members = new Members({
    it,
    slots: ['counter1', 'counter2'],
    newClient: (name) => context.newClient(name),
    workOf: (client) => stock.follow(client, rebuild),
  });
  members.startAll();
  await members.disturbUntilHealed();
  await writing;
  await settle(it, () => {
    members.startAll();
    return stock.workLeftFor(it, rebuild);
  });
  await members.drain();
  stock.check(rebuild);
}
