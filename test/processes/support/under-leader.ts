import type { Client } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';

/** Transfers the leadership of a partition. It retries, because a stalled node counts as down and is refused. */
export async function makeLeader({ admin }: Client, topic: string, partition: number, node: string): Promise<void> {
  const transfer = (): Promise<boolean> => admin.transferLeader(topic, partition, node).then(() => true);
  await eventually(transfer, { what: `${node} to lead ${topic}` });
}

/**
 * Runs `scenario` while `node` leads partition 0 of a topic. A stall can start an election, so an attempt during which
 * the term changed is repeated, whether it passed or failed.
 */
export async function underLeader(
  { admin }: Client,
  topic: string,
  node: string,
  scenario: (attempt: number) => Promise<void>,
): Promise<void> {
  const currentTerm = async (): Promise<number | false> => {
    const { leader, term } = (await admin.describeTopic(topic)).partitions[0]!;
    return leader === node && term;
  };
  const lead = async (): Promise<number | false> => {
    await admin.transferLeader(topic, 0, node);
    return currentTerm();
  };
  for (let attempt = 0; ; attempt++) {
    const term = await eventually(lead, { what: `${node} to lead ${topic}` });
    const outcome = scenario(attempt);
    await Promise.allSettled([outcome]);
    if ((await currentTerm()) === term) return outcome;
  }
}
