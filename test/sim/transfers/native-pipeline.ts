/** A consumer that handles transfers with `exactlyOnce`. Its handler is slow or throws, and ignores its signal. */
import type { ExactlyOnceBatch, GroupSubscription } from '../../../src/client/consumer/subscription.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Bank } from './bank.ts';
import type { Owner } from './ledger.ts';

class HandlerFailure extends Error {}

export class NativePipeline implements Work {
  readonly #it: SimClient;
  readonly #bank: Bank;
  readonly #owners = new Map<number, Owner>();
  #subscription: GroupSubscription<string, string> | undefined;
  #isDraining = false;

  constructor(it: SimClient, bank: Bank) {
    this.#it = it;
    this.#bank = bank;
  }

  async run(): Promise<void> {
    if (this.#isDraining) return;
    const { random, sdk, process, name } = this.#it;
    const subscription = sdk.topic(this.#bank.name, utf8).subscribe({
      group: this.#bank.name,
      sessionMs: SESSION_MS,
      // Both options take a partition from a consumer that still works on it.
      revokeMs: random.pick([100, 5_000]),
      ...(random.chance(0.7) && { instance: name }),
      onGained: (partitions) => {
        const owner = { name: subscription.consumer, sinceMs: trueTimeMs(process.scheduler) };
        for (const partition of partitions) this.#owners.set(partition, owner);
      },
    });
    this.#subscription = subscription;
    void this.#watchFailures();
    const options = { maxRecords: random.pick([2, 5, 1_000]), concurrency: random.pick([1, 2]) };
    await subscription.run((batch) => this.#handle(batch), { ...options, exactlyOnce: true }).catch(ignore);
  }

  drain(): void {
    this.#isDraining = true;
    this.#subscription?.drain().catch(ignore);
  }

  async #handle({ partition, records, append }: ExactlyOnceBatch<string, string>): Promise<void> {
    const [it, bank] = [this.#it, this.#bank];
    const attempt = bank.begin(it, this.#owners.get(partition)!, records);
    for (const { target, key, value } of attempt.outputs) append({ topic: bank.topicOf(target), key, value });
    if (bank.strikes(it, 0.3)) await it.sleep(it.random.below(200));
    if (bank.strikes(it, 0.05)) throw new HandlerFailure();
    attempt.mayArrive = true;
  }

  /** The client repeats a failed batch, which would hide a defect. */
  async #watchFailures(): Promise<void> {
    for await (const event of this.#it.sdk.events()) {
      if (event.kind === 'batch-failed' && !(event.error instanceof HandlerFailure)) failure(event.error);
    }
  }
}

/** An outage or a replaced consumer. @throws any other error. */
function ignore(error: unknown): void {
  const isExpected = LogError.is(error) && (error.retriable || error.code === 'CONSUMER_FENCED');
  if (!isExpected) throw error;
}
