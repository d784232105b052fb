/**
 * Users with different permissions share the names of a schedule and an outbox. Each run appends one record (P24), and
 * only a user who may append the records of a transaction gets its checks or decides it.
 */
import type { Client } from '../../../src/client/index.ts';
import { CHECK_MS_MAX } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { untilOver } from '../queues/settling.ts';
import { followRuns } from '../schedules/scheduled-records.ts';
import { Anomalies } from './anomalies.ts';
import type { Workload } from './workload.ts';

const NAME = 'shared-names';
const RECORD = { topic: NAME, key: 'bills', value: 'write the bills' } as const;

export const SHARED_NAMES: Workload = {
  name: NAME,
  chance: 0.04,
  create({ logged, view }) {
    const anomalies = new Anomalies(NAME);
    const runs = new Set<number>();
    const onRun = (dueMs: number): void => {
      if (runs.has(dueMs)) anomalies.add('duplicate', `the run of ${dueMs} has two records`);
      runs.add(dueMs);
    };
    const run = async (it: SimClient): Promise<void> => {
      const { admin } = it.sdk;
      await retry(it, [], () => admin.ensureTopic({ name: NAME, streams: true }));
      await retry(it, [], () => admin.setUser({ name: 'root', admin: true }));
      const [blue, green] = await Promise.all([login(it, 'blue', 'b*'), login(it, 'green', RECORD.key)]);
      await Promise.all([
        ...[blue, green].map((client) => orUndefined(client.schedule(NAME, { everyMs: 1_000 }, RECORD))),
        decideAsStranger(it, blue, green, anomalies),
      ]);
      await untilOver(it);
      await Promise.all([blue.close(), green.close()]);
    };
    return { invariants: [followRuns({ logged, view }, RECORD.value, onRun)], run, check: () => anomalies.check() };
  },
};

async function login(it: SimClient, name: string, streams: string): Promise<Client> {
  const { admin } = it.sdk;
  let token = '';
  await retry(it, [], async () => {
    await admin.setUser({ name, names: [NAME], append: [`${NAME}/${streams}`] });
    ({ token } = await admin.createToken(name));
  });
  return it.connect(it.world.cluster, undefined, token);
}

/** The stranger may append only one of the two records of each transaction. */
async function decideAsStranger(it: SimClient, owner: Client, stranger: Client, anomalies: Anomalies): Promise<void> {
  const { random, world } = it;
  const records = [RECORD.key, 'books'].map((key) => ({ topic: NAME, key, value: 'prepared' }));
  for (let made = 0; !world.isOver; made += 1) {
    await it.sleep(random.below(500));
    it.countOperation();
    const transaction = { outbox: NAME, id: `t${made}` };
    const checkAfterMs = random.pick([1, 1, 1 + random.below(CHECK_MS_MAX), CHECK_MS_MAX]);
    await orUndefined(owner.admin.run('prepare', { ...transaction, records, checkAfterMs }));
    const checks = await orUndefined(stranger.admin.run('takeChecks', { outbox: NAME }));
    for (const { id } of checks?.prepared ?? []) anomalies.add('foreign-check', `a stranger took the check of ${id}`);
    const decision = { ...transaction, verdict: random.pick(['commit', 'rollback']) };
    if ((await orUndefined(stranger.admin.run('decide', decision))) !== undefined)
      anomalies.add('foreign-verdict', `a stranger decided ${transaction.id}`);
    await orUndefined(owner.admin.run('decide', decision));
  }
}
