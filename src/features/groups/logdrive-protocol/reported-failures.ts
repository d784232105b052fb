/**
 * The failures that the consumers of a coordinator's groups have reported. Only the leader's memory has them: each
 * request of a consumer repeats all of its failures, so the next leader learns them too.
 *
 * At most GROUP_FAILURES_MAX are kept for a group, each only while its consumer owns the partition and has not saved
 * past it. A fatal failure outlasts its consumer, and is kept while the group's position is the failure's offset.
 */
import assert from 'node:assert';
import { GROUP_FAILURES_MAX } from '../../../protocol/index.ts';
import { type Coordinator, type Group, type PartitionKey, rowOf } from '../machine/index.ts';
import type { SentFailure } from '../requests.ts';

interface Entry {
  readonly consumer: string;
  readonly sent: SentFailure;
  /** A position beyond this one ends the failure. After a seek, the saved position can be ahead of the batch. */
  readonly nextMax: number;
}

export class ReportedFailures {
  readonly #machine: Pick<Coordinator, 'group'>;
  /** The entries of the groups that have any, by the group's name. */
  readonly #entries = new Map<string, readonly Entry[]>();

  constructor(machine: Pick<Coordinator, 'group'>) {
    this.#machine = machine;
  }

  /** Replaces the earlier failures of the consumer, and those of the same partitions. */
  report(group: Group, consumer: string, failures: readonly SentFailure[]): void {
    const earlier = this.#current(group.name);
    const own = failures
      .filter((sent) => isOwner(group, consumer, sent))
      .map((sent) => {
        const nextMax = Math.max(sent.failure.offset, rowOf(group, sent)?.position?.next ?? 0);
        return { consumer, sent: counted(sent, earlier.find((entry) => isSame(entry.sent, sent))?.sent), nextMax };
      });
    const kept = earlier
      .filter((entry) => entry.consumer !== consumer || entry.sent.failure.isFatal === true)
      .filter((entry) => !own.some(({ sent }) => isSame(entry.sent, sent)));
    this.#set(group.name, [...kept, ...own].filter((entry) => isCurrent(group, entry)).slice(0, GROUP_FAILURES_MAX));
  }

  list(name: string): readonly SentFailure[] {
    return this.#current(name).map(({ sent }) => sent);
  }

  all(): readonly (SentFailure & { readonly group: string })[] {
    return [...this.#entries.keys()].flatMap((group) => this.list(group).map((sent) => ({ ...sent, group })));
  }

  /** Forgets the failures that have ended. */
  tick(): void {
    for (const name of this.#entries.keys()) this.#set(name, this.#current(name));
  }

  #current(name: string): readonly Entry[] {
    const group = this.#machine.group(name);
    return (group && this.#entries.get(name)?.filter((entry) => isCurrent(group, entry))) ?? [];
  }

  #set(name: string, entries: readonly Entry[]): void {
    assert(entries.length <= GROUP_FAILURES_MAX, 'the failures of a group are bounded');
    if (entries.length === 0) this.#entries.delete(name);
    else this.#entries.set(name, entries);
  }
}

/** A consumer does not know how many others the same batch has ended. A repeated request has the same grant. */
function counted(sent: SentFailure, earlier: SentFailure | undefined): SentFailure {
  if (sent.failure.isFatal !== true || earlier?.failure.isFatal !== true) return sent;
  const attempt = earlier.failure.attempt + (earlier.grant === sent.grant ? 0 : 1);
  return { ...sent, failure: { ...sent.failure, attempt } };
}

function isSame(a: PartitionKey, b: PartitionKey): boolean {
  return a.topicId === b.topicId && a.partition === b.partition;
}

function isOwner(group: Group, consumer: string, sent: SentFailure): boolean {
  const { owner, grant } = rowOf(group, sent) ?? {};
  return owner === consumer && grant === sent.grant;
}

function isCurrent(group: Group, { consumer, sent, nextMax }: Entry): boolean {
  const next = rowOf(group, sent)?.position?.next;
  if (sent.failure.isFatal === true) return next === sent.failure.offset;
  return isOwner(group, consumer, sent) && (next ?? 0) <= nextMax;
}
