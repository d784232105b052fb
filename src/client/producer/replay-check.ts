/**
 * Holds back the records of a producer with an id until the cluster has confirmed that it may number them. The header
 * of topic-producer.ts has the rules, and broker/appends/replay-check.ts answers the request.
 *
 *     passed -> due -> running -> passed       a failure, or a growth during the request, leads back to due
 *
 * Invariant: at most one request is in flight.
 */
import { assert, type LogError, type TopicInfo } from '../../protocol/index.ts';
import { withOutcome } from '../connection/operation.ts';
import { asLogError, type Requests } from '../connection/requests.ts';
import type { PartitionSender } from './partition-sender.ts';
import type { ProducerSettings } from './producer-options.ts';
import { usedEpochError } from './responses.ts';

export interface ReplayCheckParts {
  readonly requests: Requests;
  readonly topic: string;
  readonly settings: Pick<ProducerSettings, 'id' | 'replay'>;
  /** The open partitions. The producer adds to this list when the topic grows. */
  readonly partitions: readonly { readonly sender: Pick<PartitionSender, 'next'> }[];
  /** Seals the open batches, so that the senders count their records. */
  seal(): void;
  onEnd(failure: LogError | undefined): void;
}

export class ReplayCheck {
  readonly #parts: ReplayCheckParts;
  #state: 'passed' | 'due' | 'running' = 'passed';
  /** All records wait until a check has found the epoch unused. */
  #needsUnusedEpoch: boolean;

  constructor(parts: ReplayCheckParts) {
    this.#parts = parts;
    this.#needsUnusedEpoch = parts.settings.id !== undefined && !parts.settings.replay;
  }

  /** Called when the producer opens partitions: at first, and after each growth. */
  onOpening({ growths }: TopicInfo): void {
    const isNeeded = this.#needsUnusedEpoch || (this.#parts.settings.id !== undefined && growths !== undefined);
    if (isNeeded && this.#state === 'passed') this.#state = 'due';
  }

  /** A growth does not change the place of a record that names its partition. */
  holds(partition: number | undefined): boolean {
    return this.#state !== 'passed' && (this.#needsUnusedEpoch || partition === undefined || partition === null);
  }

  runIfDue(producerId: string): void {
    if (this.#state === 'due') void this.#run(producerId);
  }

  /** Asks whether the epoch is used, and whether this producer has yet to send records from before a growth. */
  async #run(producerId: string): Promise<void> {
    const { requests, topic, settings, partitions, seal, onEnd } = this.#parts;
    this.#state = 'running';
    seal();
    const next = partitions.map(({ sender }) => sender.next);
    let failure: LogError | undefined;
    try {
      const { usedEpoch } = await requests.run('checkReplay', {
        topic,
        producerId,
        epochs: next.map(({ epoch }) => epoch),
        sequences: next.map(({ sequence }) => sequence),
      });
      if (this.#needsUnusedEpoch && usedEpoch !== undefined) throw usedEpochError(topic, settings.id!, usedEpoch);
      this.#needsUnusedEpoch = false;
    } catch (error) {
      failure = withOutcome(asLogError(error), 'none');
    }
    assert(this.#state === 'running', 'one replay check at a time');
    this.#state = failure === undefined && next.length === partitions.length ? 'passed' : 'due';
    onEnd(failure);
  }
}
