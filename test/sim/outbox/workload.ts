/** Transactions of an outbox (P23), while their topics change and time is skipped. In the end each has a verdict. */
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { Arrivals } from '../delayed/arrivals.ts';
import { Targets } from '../delayed/targets.ts';
import { DELIVERY_MS } from '../delayed/workload.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import type { Workload } from '../workloads/workload.ts';
import { Checkout, OUTBOX } from './checkout.ts';
import { OutboxOracle } from './outbox-oracle.ts';

const NAME = 'outbox';
/** After the faults, checks have this long before an operator decides. Failed checks are repeated only much later. */
const CHECKS_MS = 1_000;
/** Nodes forget deleted streams within a run, which must not make them forget verdicts. */
const ERASING = { eraseMs: 400, compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 } };

export const OUTBOX_WORKLOAD: Workload = {
  name: NAME,
  chance: 0.1,
  // The checks of compaction assume that a run is shorter than a day.
  excludes: ['compaction'],
  options: (random) => (random.chance(0.4) ? ERASING : {}),
  create(context) {
    const anomalies = new Anomalies(NAME);
    const arrivals = new Arrivals(context, `${NAME}-`, anomalies);
    const targets = new Targets(`${NAME}-`, arrivals, context.random);
    const run = async (it: SimClient): Promise<void> => {
      const oracle = new OutboxOracle(arrivals, targets, anomalies, it.process.scheduler);
      await targets.create(it);
      const clients = ['checkout-1', 'checkout-2'].map((name) => context.newClient(name));
      const refs: string[] = [];
      await Promise.all([
        targets.change(it),
        ...clients.map((client) => new Checkout(client, oracle, targets, refs).run()),
      ]);
      await decideTheRest(it, oracle);
      await Promise.all(clients.map(({ sdk }) => sdk.close()));
      await it.waitFor(() => oracle.missing().length === 0, DELIVERY_MS);
      oracle.checkAtEnd();
    };
    return { invariants: [arrivals.invariant], run, check: () => anomalies.check() };
  },
};

/** Resolves when no transaction waits for a verdict. */
async function decideTheRest(it: SimClient, oracle: OutboxOracle): Promise<void> {
  const { admin } = it.sdk;
  for (let waitedMs = 0; ; waitedMs += 200) {
    const open = await orUndefined(admin.listPrepared({ outbox: OUTBOX }));
    if (open?.length === 0) return;
    if (open !== undefined && waitedMs >= CHECKS_MS)
      for (const { id, ref } of open) await orUndefined(admin.decidePrepared(OUTBOX, id, oracle.answer(ref)));
    await it.sleep(200);
  }
}
