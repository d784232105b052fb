/** What happens to the topics of transactions while they commit. */
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import type { View } from '../invariants/view.ts';
import { moveLeaders, none } from '../queues/settling.ts';
import { ACCOUNTS, type Bank } from './bank.ts';

const HOMES = '.transactions';

/**
 * A commit takes milliseconds, so few random faults fall into one. This stalls the homes or a target again and again,
 * and meanwhile replaces a pipeline, a leader or the settings of a target.
 */
export async function stallCommits(it: SimClient, view: View, bank: Bank, replacePipeline: () => void): Promise<void> {
  const { random, sdk, world } = it;
  const { stalledGroups } = world.cluster.network;
  const partitionsOf = (topic: string) => view.catalog.topic(topic)?.partitions ?? [];
  const begun: unknown[] = [];
  let auditChange: Promise<void> | undefined;
  const moveHomes = () => partitionsOf(HOMES).length > 0 && moveLeaders(it, view, HOMES);
  const snapshotHomes = () =>
    Promise.all(partitionsOf(HOMES).map(({ partition }) => sdk.admin.snapshot(HOMES, partition).catch(none)));
  for (;;) {
    await it.sleep(500 + random.below(1_000));
    if (bank.isCalm) break;
    const topic = random.pick([HOMES, bank.topicOf('accounts'), bank.topicOf('receipts')]);
    const stalled = partitionsOf(topic);
    for (const { groupId } of stalled) stalledGroups.add(groupId);
    await it.sleep(400);
    if (random.chance(0.8)) replacePipeline();
    if (topic === HOMES) auditChange ??= changeAudit(it, bank);
    else if (random.chance(0.5)) begun.push(random.pick([moveHomes, snapshotHomes])());
    await it.sleep(300 + random.below(700));
    for (const { groupId } of stalled) stalledGroups.delete(groupId);
  }
  await Promise.all([...begun, auditChange]);
}

/** Changes a target in a way that must neither tear nor stall a commit. Pipelines hear of it only afterward. */
async function changeAudit(it: SimClient, bank: Bank): Promise<void> {
  const { random, sdk } = it;
  const topic = bank.topicOf('audit');
  const change = random.pick(['grown', 'deleted', 'switched to streams', 'switched to streams'] as const);
  if (change === 'grown') await retry(it, [], () => sdk.admin.setPartitions(topic, 2));
  else if (change === 'deleted') {
    bank.ledger.mayDropAudit = true;
    await retry(it, ['TOPIC_NOT_FOUND'], () => sdk.admin.deleteTopic(topic));
    bank.isAudited = false;
  } else {
    // The switch can fail while transactions use the topic.
    await sdk.admin.enableStreams(topic).catch(none);
    bank.isAudited = false;
    await Promise.all(ACCOUNTS.map((account) => sdk.topic(topic).stream(account).close().catch(none)));
  }
  it.count(`target of transactions ${change}`);
}

/** Describes a transaction, a commit or a hold that has not ended. A transaction without offsets has no group. */
export async function unfinishedTransaction({ sdk }: SimClient, bank: Bank): Promise<string | undefined> {
  const list = await sdk.admin.run('listTransactions', {}).catch(none);
  if (list === undefined || list.missing !== undefined) return 'the transactions cannot be listed';
  const left = list.transactions.find((each) => each.group === bank.name || each.transactionalId?.startsWith(bank.name));
  return left && `a transaction has not ended: ${JSON.stringify(left)}`;
}
