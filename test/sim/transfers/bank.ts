/** The topics of the transfers, and what their pipelines share, with one cluster or two. */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { none } from '../queues/settling.ts';
import { type Attempt, type Ledger, type Output, type Owner, type Transfer, VOID } from './ledger.ts';

export const INPUT_PARTITIONS: readonly number[] = [0, 1];
export const ACCOUNT_PARTITIONS = 2;
export const ACCOUNTS: readonly string[] = ['ada', 'bob', 'cy', 'dee', 'eve'];
export const QUEUE = 'mail';

export class Bank {
  /** The name of the input topic, and of its group. */
  readonly name: string;
  ledger: Ledger;
  /** Whether new attempts also append to the audit topic. */
  isAudited = false;
  /** Whether the pipelines have stopped failing, stalling and aborting on purpose. */
  isCalm = false;

  constructor(name: string, ledger: Ledger) {
    this.name = name;
    this.ledger = ledger;
  }

  /** Draws whether a pipeline misbehaves now. */
  strikes({ random }: SimClient, chance: number): boolean {
    return !this.isCalm && random.chance(chance);
  }

  topicOf(target: Output['target']): string {
    return `${this.name}-${target}`;
  }

  async create({ sdk: { admin } }: SimClient): Promise<void> {
    await admin.ensureTopic({ name: this.name, partitions: INPUT_PARTITIONS.length });
    await admin.ensureTopic({ name: this.topicOf('accounts'), partitions: ACCOUNT_PARTITIONS });
    await admin.ensureTopic({ name: this.topicOf('receipts') });
    await admin.ensureQueue({ topic: this.topicOf('receipts'), name: QUEUE, deadLetters: false });
  }

  /** Tries to append a few transfers. */
  async order({ random, sdk }: SimClient): Promise<void> {
    const partition = random.pick(INPUT_PARTITIONS);
    const records = Array.from({ length: 1 + random.below(4) }, () => ({
      partition,
      value: random.chance(0.1) ? VOID : `${random.pick(ACCOUNTS)} ${random.pick(ACCOUNTS)}`,
    }));
    await sdk.topic(this.name, utf8).appendBatch(records).catch(none);
  }

  /** Long values fill segments, and can make a batch too large for one commit. */
  begin({ random }: SimClient, owner: Owner, transfers: readonly Transfer[], valueBytesMax = 400): Attempt {
    return this.ledger.begin(owner, transfers, this.isAudited, Math.min(random.pick([0, 0, 400]), valueBytesMax));
  }

  /** An attempt that leaves these positions unchanged. Like a punctuation of Kafka Streams, it may have outputs. */
  beginIdle({ random }: SimClient, owner: Owner, positions: ReadonlyMap<number, number>, mayWrite: boolean): Attempt {
    const [partition, next] = random.pick([...positions]);
    return this.ledger.beginIdle(owner, partition, next, ACCOUNTS.slice(0, mayWrite ? random.pick([0, 0, 2, 3]) : 0));
  }
}
