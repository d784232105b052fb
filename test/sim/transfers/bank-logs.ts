/** Reports the committed outputs and positions of one cluster to the ledger, at the moment of their commit. */
import { rowsOf } from '../../../src/features/groups/machine/types.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { followCommitted } from '../invariants/logged-records.ts';
import type { Invariant } from '../invariants/view.ts';
import type { WorkloadContext } from '../workloads/workload.ts';
import { type Bank, INPUT_PARTITIONS } from './bank.ts';
import type { Transfer } from './ledger.ts';

export class BankLogs {
  readonly invariant: Invariant;
  /** The committed transfers, by partition and offset. */
  readonly inputs: readonly Transfer[][] = INPUT_PARTITIONS.map(() => []);
  /** The committed receipts that no worker has received. */
  readonly unmailed: Set<string> = new Set();

  constructor({ logged, view }: WorkloadContext, bank: Bank, nowMs: () => number) {
    const places = new Map<number, { readonly topic: string; readonly partition: number }>();
    const isWanted = (group: number): boolean => {
      const { name: topic = '', partitions = [] } = view().catalog.topicOfGroup(group) ?? {};
      for (const { groupId, partition } of partitions) places.set(groupId, { topic, partition });
      return topic.startsWith(bank.name);
    };
    let applied = { index: 0, at: 0 };
    this.invariant = {
      committed: followCommitted(logged, isWanted, (group, { offset, value, mark }) => {
        const { topic, partition } = places.get(group)!;
        if (topic === bank.name) this.inputs[partition]!.push({ partition, offset, value });
        else if (mark === MARKS.none)
          bank.ledger.onArrival({ place: `${topic}/${partition}`, offset, value, atMs: nowMs() });
        if (topic === bank.topicOf('receipts')) this.unmailed.add(value);
      }),
      coordinated: (_, { index, at, machine }) => {
        const group = machine.group(bank.name);
        // Only the first replica that applies a command counts.
        if (group === undefined || index < applied.index || (index === applied.index && at <= applied.at)) return;
        applied = { index, at };
        for (const { partition, position } of rowsOf(group)) bank.ledger.onPosition(partition, position?.next ?? 0);
      },
    };
  }
}
