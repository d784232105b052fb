/** Pipelines turn transfers into records in several partitions and a queue, while they die, stall and are replaced. */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members, type Work } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import { settle, untilOver } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { Scheduler } from '../world/scheduler.ts';
import { Bank, INPUT_PARTITIONS, QUEUE } from './bank.ts';
import { BankLogs } from './bank-logs.ts';
import { Ledger } from './ledger.ts';
import { NativePipeline } from './native-pipeline.ts';
import { stallCommits, unfinishedTransaction } from './operator.ts';

const NAME = 'transfers';

/** Few commits get through the faults of the nodes, so those of the pipelines last this much longer. */
const OVERTIME_MS = 3_000;

/** What differs between logdrive's consumers and Kafka's clients. */
interface Protocol {
  /** Runs before any pipeline has connected. */
  configure?(it: SimClient): void;
  /** During the faults, their creation can take most of a run. */
  createInternalTopics(it: SimClient): Promise<void>;
  pipelineOf(it: SimClient, slot: number, bank: Bank, logs: BankLogs): Work;
  /** Runs beside the pipelines, and ends after they have calmed down. */
  beside?(it: SimClient, bank: Bank): Promise<void>;
  /** Is called again and again until the pipelines have ended. */
  tend?(it: SimClient): Promise<void>;
}

export const TRANSFERS: Workload = {
  name: NAME,
  chance: 0.06,
  create: (context) =>
    transfers(NAME, context, { createInternalTopics, pipelineOf: (it, _, bank) => new NativePipeline(it, bank) }),
};

export function transfers(name: string, context: WorkloadContext, protocol: Protocol): WorkloadRun {
  const ledger = new Ledger((kind, text) => context.fail(new Violation(`${kind} in ${name}: ${text}`)));
  const bank = new Bank(name, ledger);
  let scheduler: Scheduler;
  const logs = new BankLogs(context, bank, () => trueTimeMs(scheduler));

  const prepare = async (it: SimClient): Promise<void> => {
    scheduler = it.process.scheduler;
    protocol.configure?.(it);
    await retry(it, [], () => bank.create(it));
    // With two replicas, the loss of either node stalls a commit.
    await retry(it, [], () => it.sdk.admin.ensureTopic({ name: bank.topicOf('audit'), replicas: 2 }));
    bank.isAudited = true;
    if (it.random.chance(0.8)) await protocol.createInternalTopics(it);
  };

  const run = async (it: SimClient): Promise<void> => {
    const { random, world } = it;
    const slots = INPUT_PARTITIONS.map((at) => `${name}-${at}`);
    const workOf = (client: SimClient, slot: string): Work =>
      protocol.pipelineOf(client, slots.indexOf(slot), bank, logs);
    const members = new Members({ it, slots, newClient: context.newClient, workOf });
    let hasDrained = false;
    const tend = async (): Promise<void> => {
      for (; protocol.tend !== undefined && !hasDrained; await it.sleep(random.below(1_000))) await protocol.tend(it);
    };
    const tending = tend();
    const disturbances = Promise.all([
      calmDown(it, bank),
      members.disturbUntil(() => bank.isCalm),
      random.chance(0.8) && stallCommits(it, context.view(), bank, () => members.start(random.pick(slots))),
      protocol.beside?.(it, bank),
    ]);
    for (; !bank.isCalm; await it.sleep(random.below(250))) {
      members.startAll();
      await bank.order(it);
    }
    await disturbances;
    const queue = it.sdk.topic(bank.topicOf('receipts'), utf8).queue(QUEUE);
    const worker = queue.work(({ value }) => void logs.unmailed.delete(value), { concurrency: 100 });
    await settle(it, () => {
      members.startAll();
      const open = logs.inputs.flat().find(({ partition, offset }) => offset >= ledger.positionOf(partition));
      if (open !== undefined) return `${name}/${open.partition}@${open.offset} is not committed`;
      return logs.unmailed.size > 0 ? `${logs.unmailed.size} receipts have reached no worker` : undefined;
    });
    await Promise.all([members.drain(), worker.drain()]);
    hasDrained = true;
    await tending;
    await settle(it, () => unfinishedTransaction(it, bank));
    world.done[`${name} committed`] = logs.inputs.flat().length;
    if (ledger.excused > 0) it.count('delayed request excused after an abort');
  };

  return { invariants: [logs.invariant], prepare, run, check: () => ledger.onEnd() };
}

/** A refused commit creates the internal topics. */
async function createInternalTopics(it: SimClient): Promise<void> {
  const commit = { group: NAME, consumer: 'stranger', topic: NAME, partition: 0, grant: 1, from: 0, next: 1 };
  await retry(it, ['CONSUMER_FENCED'], () => it.sdk.admin.run('commitBatch', commit));
}

async function calmDown(it: SimClient, bank: Bank): Promise<void> {
  await untilOver(it);
  await it.sleep(OVERTIME_MS);
  bank.isCalm = true;
}
