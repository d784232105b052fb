/**
 * Step 3 of a commit: appends its batches to their targets. A batch always has the same producer, epoch and sequence,
 * so the target stores it once, however many leaders send it.
 */
import type { Caller } from '../../broker/api.ts';
import { appendCounted } from '../../broker/cluster-appends.ts';
import type { Context } from '../../broker/feature.ts';
import { slotProducer } from '../../partition/index.ts';
import { LogError } from '../../protocol/index.ts';
import { Allowance } from './allowance.ts';
import type { Home } from './home.ts';
import type { Commit, Part } from './machine/index.ts';

/** The bytes that a home has in flight. Retries have their own limit, so that stalled targets delay no others. */
const FIRST_TRIES_BYTES_MAX = 8 * 1024 * 1024;
const RETRIES_BYTES_MAX = 2 * 1024 * 1024;
/** A topic with fewer bytes in flight is exempt from both limits. The node's limit on appends still applies. */
const TOPIC_RESERVE_BYTES = 256 * 1024;
const APPEND_MS = 5_000;

export class Publisher {
  readonly #context: Context;
  readonly #home: Home;
  readonly #firstTries = new Allowance(FIRST_TRIES_BYTES_MAX, TOPIC_RESERVE_BYTES);
  readonly #retries = new Allowance(RETRIES_BYTES_MAX, TOPIC_RESERVE_BYTES);

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
  }

  /** Resolves when the part has arrived or is dropped. */
  async publish(commit: Commit, part: Part, isRetry: boolean): Promise<void> {
    const { target, bytes } = part;
    if (this.#isDropped(commit, target)) return;
    const allowance = isRetry ? this.#retries : this.#firstTries;
    const topicId = this.#context.host.catalog.topicOfGroup(target)?.id;
    await allowance.spend(bytes, () => this.#append(commit, part), topicId);
  }

  /** Whether the target was deleted, or an operator has given up its part. Only `drop` replaces a stored commit. */
  #isDropped(commit: Commit, target: number): boolean {
    if (this.#context.host.catalog.isDeleted(target)) return true;
    const stored = this.#home.machine.commits.get(commit.slot);
    return (
      stored !== commit && stored?.serial === commit.serial && stored.parts.every((part) => part.target !== target)
    );
  }

  async #append(commit: Commit, part: Part): Promise<void> {
    if (this.#home.isEnded) throw new LogError('NOT_LEADER');
    const { slot, serial } = commit;
    const batch = await this.#home.read(commit, part);
    const { host } = this.#context;
    const topic = host.catalog.topicOfGroup(part.target);
    if (topic === undefined) throw new LogError('NOT_YET', 'The catalog of this node lacks the topic.');
    const request = {
      topic: { id: topic.id },
      partition: host.catalog.partitionOf(part.target)!.partition,
      batch,
      producer: { sequence: 0, ...slotProducer(this.#home.groupId, slot, serial) },
      redirect: false,
      isAnywhere: true,
      timeoutMs: APPEND_MS,
    };
    const caller: Caller = { name: 'transactions', address: '', protocol: 'in-process', inflightBytes: 0 };
    await appendCounted(this.#context, request, caller);
  }
}
