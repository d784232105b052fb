/**
 * Keeps the dead letters of redriven jobs, which may be the only copies of their records. Before retention by age or
 * count trims dead letters, their leader asks the partitions that they came from.
 *
 * A redrive cannot slip in between the answer and the trim. Each source first forgets the dead jobs of these letters
 * through its log, and answers once that is applied. A redrive that precedes the entry is in the answer, and one that
 * follows it finds no dead job. After a crash in between, the next leader asks again.
 */
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import { type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import type { Partition } from '../../../partition/index.ts';
import { readDeadLetter } from '../../../protocol/index.ts';
import type { IdleStream, StreamHolder } from '../../streams/index.ts';
import type { QueueContext } from '../context.ts';

const SCAN_BYTES = 256 * 1024;
/** How long the sources are left alone after one of them has kept a letter. */
const KEPT_MS = 3_000;

/** What this node knows about the dead letters in one partition. */
interface Letters {
  /** The ids of the topics that the letters below `scannedUntil` name. */
  readonly sources: Set<number>;
  scannedUntil: number;
  kept?: { readonly offset: number; readonly untilMs: number };
  /** The pending answer that the idle streams of one page share. */
  firstNeeded?: Promise<number> | undefined;
}

export class LetterRetention implements StreamHolder {
  readonly #context: QueueContext;
  readonly #letters = new WeakMap<Partition, Letters>();

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** See MaintenanceParts.release(). */
  async release(partition: Partition, before: number): Promise<number> {
    const { env, host } = this.#context;
    if (!host.catalog.topics().some(mayHaveJobs)) return before;
    const letters = this.#lettersIn(partition);
    const { offset = before, untilMs = 0 } = letters.kept ?? {};
    if (offset < before && env.clock.monotonicMs() < untilMs) return offset;
    await this.#scan(partition, letters, before);
    // No dead job is forgotten while another job keeps its letter from being trimmed.
    const needed = await this.#askSources(partition, 0);
    if (needed >= before) return await this.#askSources(partition, before);
    letters.kept = { offset: needed, untilMs: env.clock.monotonicMs() + KEPT_MS };
    return needed;
  }

  areIn(topic: string): boolean {
    const { catalog } = this.#context.host;
    return catalog.topics().some((source) => sendsTo(source, topic));
  }

  async isNeeded({ partition, last }: IdleStream): Promise<boolean> {
    const letters = this.#lettersIn(partition);
    letters.firstNeeded ??= this.#askSources(partition, 0).finally(() => {
      letters.firstNeeded = undefined;
    });
    return (await letters.firstNeeded) <= last;
  }

  #lettersIn(partition: Partition): Letters {
    const letters = this.#letters.get(partition) ?? { sources: new Set<number>(), scannedUntil: 0 };
    this.#letters.set(partition, letters);
    return letters;
  }

  #sourcesOf(partition: Partition): readonly CatalogTopic[] {
    const { catalog } = this.#context.host;
    const { sources } = this.#lettersIn(partition);
    const name = catalog.topicOfGroup(partition.groupId)?.name;
    return catalog.topics().filter((topic) => sources.has(topic.id) || sendsTo(topic, name));
  }

  /**
   * Reads where the letters came from, because their queue may have another `deadLetters` setting by now. Of an
   * ordinary topic, it reads one batch.
   */
  async #scan(partition: Partition, letters: Letters, before: number): Promise<void> {
    const { host, nextTick } = this.#context;
    const { reads } = partition;
    let hasLetters = this.#sourcesOf(partition).length > 0;
    do {
      const from = Math.max(letters.scannedUntil, reads.earliest);
      if (from >= before) return;
      await nextTick();
      const outcome = await reads.read(from, hasLetters ? SCAN_BYTES : 1);
      // Damage must not stop retention. The sources that the catalog names are still asked.
      if (outcome.kind === 'damaged') return;
      if (outcome.kind !== 'batches') throw unreadable(from, outcome.kind);
      for (const record of outcome.batches.flatMap((batch) => [...(recordsOf(batch)?.values() ?? [])])) {
        const about = readDeadLetter(record);
        const source = about && host.catalog.topic(about.topic);
        if (source !== undefined) letters.sources.add(source.id);
        hasLetters ||= about !== undefined;
      }
      letters.scannedUntil = outcome.nextOffset;
    } while (hasLetters);
  }

  /** Has the dead jobs of the letters below `before` forgotten. @returns the first letter of a redriven job. */
  async #askSources(partition: Partition, before: number): Promise<number> {
    const { env, ask } = this.#context;
    const { groupId: letterGroup, reads } = partition;
    let needed = Number.POSITIVE_INFINITY;
    for (const source of this.#sourcesOf(partition).filter(mayHaveJobs)) {
      // The jobs of a copy appear when it is promoted, which may be after the promotion of its dead letters.
      if (mirrorOf(source) !== undefined) return reads.earliest;
      const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
      const asked = source.partitions.map(({ groupId }) =>
        ask(groupId, 'release-letters', { groupId, letterGroup, from: reads.earliest, before }, deadlineMs),
      );
      for (const { head } of await Promise.all(asked)) needed = Math.min(needed, head.firstNeeded ?? needed);
    }
    return needed;
  }
}

function mayHaveJobs(topic: CatalogTopic): boolean {
  return topic.queues !== undefined || mirrorOf(topic) !== undefined;
}

function sendsTo({ queues = [] }: CatalogTopic, topic: string | undefined): boolean {
  return queues.some(({ deadLetters }) => deadLetters === topic);
}
