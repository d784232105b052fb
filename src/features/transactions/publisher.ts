/**
 * Step 3 of a commit: appends its batches to a target. A batch always has the same producer, epoch and sequence, so
 * the target stores it once, however many leaders send it.
 */
import type { Caller } from '../../broker/api.ts';
import type { Context } from '../../broker/feature.ts';
import { laneProducer } from '../../partition/index.ts';
import { LogError } from '../../protocol/index.ts';
import { Allowance } from './allowance.ts';
import type { Home } from './home.ts';
import type { Commit, Part } from './machine/index.ts';
import { publishedFormOf } from './staged-form.ts';

/** How many bytes one target gets at once, unless a single batch has more. */
const WINDOW_BYTES = 512 * 1024;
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

  /** Sends the next window of the parts for one target, and removes the parts that have arrived or are dropped. */
  async publish(commit: Commit, parts: Part[], isRetry: boolean): Promise<void> {
    const { target } = parts[0]!;
    if (this.#isDropped(commit, target)) {
      parts.length = 0;
      return;
    }
    let [count, bytes] = [0, 0];
    for (; count < parts.length && bytes < WINDOW_BYTES; count += 1) bytes += parts[count]!.bytes;
    const window = parts.slice(0, count);
    const allowance = isRetry ? this.#retries : this.#firstTries;
    const topicId = this.#context.host.catalog.topicOfGroup(target)?.id;
    parts.splice(0, await allowance.spend(bytes, () => this.#send(commit, window), topicId));
  }

  /** Whether the target was deleted, or an operator has given up its parts. Only `drop` replaces a stored commit. */
  #isDropped(commit: Commit, target: number): boolean {
    if (this.#context.host.catalog.isDeleted(target)) return true;
    const stored = this.#home.machine.commits.get(commit.lane);
    return (
      stored !== commit && stored?.serial === commit.serial && stored.parts.every((part) => part.target !== target)
    );
  }

  /** @returns how many leading parts have arrived. @throws if the first part has not. */
  async #send(commit: Commit, window: readonly Part[]): Promise<number> {
    if (this.#home.isEnded) throw new LogError('NOT_LEADER');
    const batches = await Promise.all(window.map((part) => this.#home.read(part)));
    // The protocol decides whether an empty value is a tombstone.
    const protocol = commit.id === '' ? 'in-process' : 'kafka';
    const caller: Caller = { name: 'transactions', address: '', protocol, inflightBytes: 0 };
    const results = await Promise.allSettled(
      window.map((part, at) => this.#append(commit, part, batches[at]!, caller)),
    );
    if (results[0]!.status === 'rejected') throw results[0]!.reason;
    const failed = results.findIndex(({ status }) => status === 'rejected');
    return failed < 0 ? window.length : failed;
  }

  async #append({ lane, serial }: Commit, part: Part, batch: Uint8Array, caller: Caller): Promise<void> {
    const { host, produce, usages } = this.#context;
    const topic = host.catalog.topicOfGroup(part.target);
    if (topic === undefined) throw new LogError('NOT_YET', 'The catalog of this node lacks the topic.');
    const request = {
      topic: { id: topic.id },
      partition: host.catalog.partitionOf(part.target)!.partition,
      ...publishedFormOf(batch),
      producer: { sequence: part.before, ...laneProducer(this.#home.groupId, lane, serial) },
      redirect: false,
      isAnywhere: true,
      timeoutMs: APPEND_MS,
    };
    const result = await produce.append(request, caller);
    if (!result.isDuplicate) usages.onAppended(topic.id, part.count, part.bytes);
    this.#home.predictions.check(part, result);
  }
}
