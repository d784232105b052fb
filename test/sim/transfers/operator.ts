/** What happens to the topics of transactions while they commit. */
import type { SimClient } from '../clients/client-world.ts';
import { inProcessOf, type LocalReplica } from '../clients/in-process-client.ts';
import { retry } from '../clients/operators.ts';
import type { View } from '../invariants/view.ts';
import { none } from '../queues/settling.ts';
import { ACCOUNTS, type Bank } from './bank.ts';

const HOMES = '.transactions';

/**
 * A commit takes milliseconds, so few random faults fall into one. This stalls the homes or a target again and again,
 * and meanwhile replaces a pipeline, a leader or the settings of a target.
 */
export async function stallCommits(it: SimClient, view: View, bank: Bank, replacePipeline: () => void): Promise<void> {
  const { random, world } = it;
  const { stalledGroups } = world.cluster.network;
  const partitionsOf = (topic: string) => view.catalog.topic(topic)?.partitions ?? [];
  let auditChange: Promise<void> | undefined;
  for (;;) {
    await it.sleep(500 + random.below(1_000));
    if (bank.isCalm) break;
    const topic = random.pick([HOMES, bank.topicOf('accounts'), bank.topicOf('receipts')]);
    const stalled = partitionsOf(topic);
    for (const { groupId } of stalled) stalledGroups.add(groupId);
    await it.sleep(400);
    if (random.chance(0.8)) replacePipeline();
    if (topic === HOMES) auditChange ??= changeAudit(it, bank);
    else if (random.chance(0.4)) inEachReplica(it, partitionsOf(HOMES), moveHome);
    if (random.chance(0.5)) inEachReplica(it, partitionsOf(HOMES), snapshotHome);
    await it.sleep(300 + random.below(700));
    for (const { groupId } of stalled) stalledGroups.delete(groupId);
  }
  await auditChange;
}

/** Acts inside the nodes, because the API neither moves the leaders of an internal topic nor takes its snapshots. */
function inEachReplica(
  it: SimClient,
  homes: readonly { readonly groupId: number }[],
  act: (it: SimClient, replica: LocalReplica) => unknown,
): void {
  for (const node of it.world.cluster.running()) {
    for (const { groupId } of homes) {
      const partition = node.partitions.get(groupId);
      if (partition === undefined) continue;
      const replica = { node, broker: node.broker, partition };
      inProcessOf(replica, () => void (partition.isClosed || act(it, replica)));
    }
  }
}

function moveHome(it: SimClient, { node, partition }: LocalReplica): void {
  const others = partition.membership.voters.filter((voter) => voter !== node.id);
  if (others.length > 0 && partition.transferTo(it.random.pick(others))) it.count('home of transactions handed over');
}

async function snapshotHome(it: SimClient, { partition }: LocalReplica): Promise<void> {
  const { kind } = await partition.snapshots.take();
  it.count(`snapshot of a home of transactions: ${kind}`);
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
  const left = list.transactions.find(
    (each) => each.group === bank.name || each.transactionalId?.startsWith(bank.name),
  );
  return left && `a transaction has not ended: ${JSON.stringify(left)}`;
}
