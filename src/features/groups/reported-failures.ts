/**
 * The failures that the consumers of one group have reported. Only the leader's memory has them: each request of a
 * consumer repeats all of its failures, so the next leader learns them too.
 *
 * At most GROUP_FAILURES_MAX are kept, each only while its consumer owns the partition and has not saved past it.
 */
import assert from 'node:assert';
import { GROUP_FAILURES_MAX } from '../../protocol/index.ts';
import { type Group, rowOf } from './machine/index.ts';
import type { SentFailure } from './requests.ts';

interface Entry {
  readonly consumer: string;
  readonly sent: SentFailure;
  /** A position beyond this one ends the failure. After a seek, the saved position can be ahead of the batch. */
  readonly nextMax: number;
}

export class ReportedFailures {
  #entries: readonly Entry[] = [];

  /** Replaces the earlier failures of the consumer. */
  report(group: Group, consumer: string, failures: readonly SentFailure[]): void {
    const own = failures.map((sent) => {
      return { consumer, sent, nextMax: Math.max(sent.failure.offset, rowOf(group, sent)?.position?.next ?? 0) };
    });
    const others = this.#entries.filter((entry) => entry.consumer !== consumer);
    this.#entries = [...others, ...own].filter((entry) => isCurrent(group, entry)).slice(0, GROUP_FAILURES_MAX);
  }

  list(group: Group): readonly SentFailure[] {
    assert(this.#entries.length <= GROUP_FAILURES_MAX, 'the failures of a group are bounded');
    return this.#entries.filter((entry) => isCurrent(group, entry)).map(({ sent }) => sent);
  }
}

function isCurrent(group: Group, { consumer, sent, nextMax }: Entry): boolean {
  const { owner, grant, position } = rowOf(group, sent) ?? {};
  return owner === consumer && grant === sent.grant && (position?.next ?? 0) <= nextMax;
}
