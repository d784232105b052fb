/**
 * The workload and oracle of `archive restore`. It takes the store as a run has left it, with orphans and damage, for
 * the folder of a lost cluster. Runs of the command are killed or paused, and repeated until the topic is open.
 *
 * The open topic must have every record of an intact listed object, and only committed records, each at its offset.
 * Without `--partitions`, it must have a number of partitions that its source has had, and the growths that led there.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Store } from '../../../src/base/store.ts';
import type { CatalogTopic } from '../../../src/machines/catalog/types.ts';
import { GROWTHS_MAX } from '../../../src/protocol/index.ts';
import { findPartitions } from '../../../src/tools/archive/contents.ts';
import { surveyTopic } from '../../../src/tools/archive/topic-survey.ts';
import { restoreArchive } from '../../../src/tools/backup/from-archive/restore-archive.ts';
import { MemoryObjects } from '../../support/memory-store.ts';
import { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import { none } from '../queues/settling.ts';
import type { ArchiveOracle, Row } from './oracle.ts';
import type { SimStore } from './store.ts';

export const RESTORED_TOPIC = 'from-archive';
const LOST_CLUSTER = '00000000-0000-4000-8000-000000000000';
const INTERRUPTIONS_MAX = 3;
const RUNS_MAX = 12;
const SILENT = { info: () => undefined, warn: () => undefined, progress: () => undefined };

export interface RestoreParts {
  readonly oracle: ArchiveOracle;
  readonly store: SimStore;
  fail(error: unknown): void;
}

interface Flags {
  readonly archive: { readonly localBytes: number } | undefined;
  /** Whether the operator gives `--partitions` although the command does not demand it. */
  readonly givesCount: boolean;
}

export class ArchiveRestores {
  readonly #parts: RestoreParts;
  readonly #folder = new MemoryObjects();
  /** The listed objects that the store held intact, by partition of each topic that had any. */
  readonly #sources = new Map<CatalogTopic, readonly (readonly Row[])[]>();
  /** The objects alone have given the restored topic its shape. */
  #isDescribed = false;

  /** Copies the store as it is now. */
  constructor(parts: RestoreParts, topics: readonly CatalogTopic[]) {
    const { oracle, store } = parts;
    this.#parts = parts;
    for (const [name, bytes] of store.shared.objects) this.#folder.objects.set(name, bytes);
    for (const topic of topics) {
      const rows = topic.partitions.map(({ groupId }) =>
        oracle.of(groupId).rows.flatMap((row) => {
          const firstOffset = Math.max(row.firstOffset, oracle.of(groupId).logStart);
          return store.holds(row.name) ? { ...row, firstOffset } : [];
        }),
      );
      if (rows.flat().length > 0) this.#sources.set(topic, rows);
    }
  }

  async check(it: SimClient): Promise<void> {
    const { random, world } = it;
    if (this.#sources.size === 0) return;
    const source = random.pick([...this.#sources.keys()]);
    const archive = random.chance(0.5) ? { localBytes: 1 } : undefined;
    const givesCount = random.chance(0.3);
    const interruptions = random.below(INTERRUPTIONS_MAX + 1);
    const running: Promise<void>[] = [];
    for (let run = 0; !this.#isOpen; run += 1) {
      if (run === RUNS_MAX) throw new Violation(`${RUNS_MAX} runs have not restored ${source.name} from the archive`);
      if (this.#restored !== undefined) it.count('archive restore resumed');
      const command = new SimClient(world, 'restore', random.below(2 ** 31));
      const ended = new Promise<void>((resolve) => {
        command.process.in(0, 'client', () => {
          const restoring = this.#restore(command, source, { archive, givesCount }).catch(none);
          restoring.then(() => command.sdk.close()).then(resolve, this.#parts.fail);
        });
      });
      if (run >= interruptions) await ended;
      else if (await this.#interrupt(it, command)) running.push(ended);
    }
    this.#compare(source);
    await Promise.all(running);
    this.#compare(source);
    await retry(it, ['TOPIC_NOT_FOUND'], () => it.sdk.admin.deleteTopic(RESTORED_TOPIC));
    it.count('archive restore');
  }

  get #restored(): CatalogTopic | undefined {
    return this.#parts.oracle.catalog.topic(RESTORED_TOPIC);
  }

  get #isOpen(): boolean {
    return this.#restored !== undefined && this.#restored.mirror === undefined;
  }

  /** @returns whether the command was only paused, and will continue beside its successors. */
  async #interrupt(it: SimClient, { process }: SimClient): Promise<boolean> {
    const { random } = it;
    await it.sleep(random.below(random.pick([100, 400])));
    const isPaused = random.chance(0.5);
    if (isPaused) process.pause(random.below(500));
    else process.end();
    return isPaused;
  }

  async #restore(command: SimClient, source: CatalogTopic, { archive, givesCount }: Flags): Promise<void> {
    const store = this.#storeOf(command);
    const all = await findPartitions(store);
    // The command asks for this if it cannot tell the partition of a damaged object.
    const nameless = all.filter(({ topicId, head }) => topicId === source.id && head === undefined);
    const without = nameless.flatMap(({ objects }) => objects.map(({ name }) => name));
    const survey = await surveyTopic(store, all, { topic: source.name, topicId: source.id, without });
    const partitions = givesCount || survey.described === undefined ? source.partitions.length : undefined;
    this.#isDescribed = partitions === undefined;
    const choices = { partitions, atGaps: 'keep', archive } as const;
    const from = { store, survey, clusterId: LOST_CLUSTER };
    await restoreArchive({ ...from, ...choices, client: command.sdk, name: RESTORED_TOPIC, report: SILENT });
  }

  #storeOf(command: SimClient): Store {
    return this.#folder.through(async ({ kind, name }, effect) => {
      if (kind !== 'read' && kind !== 'list') this.#parts.fail(new Violation(`a restore changes ${name} (${kind})`));
      await command.sleep(command.random.below(3));
      return effect();
    });
  }

  #compareShape({ name, partitions, growths = [] }: CatalogTopic): void {
    const restored = this.#restored!;
    const count = restored.partitions.length;
    const counts = [...growths.map(({ from }) => from), partitions.length];
    // A full list has forgotten its oldest growths.
    const forgotten = growths.length === GROWTHS_MAX ? counts[0]! : 0;
    const known = (all: readonly number[]): number[] => all.filter((each) => each >= forgotten && each <= count);
    const own = [...(restored.growths ?? []).map(({ from }) => from), count];
    if (isDeepStrictEqual(known(own), known(counts))) return;
    throw new Violation(`${name} had the partition counts ${counts}, and its restore from the archive has ${own}`);
  }

  #compare(source: CatalogTopic): void {
    const { oracle } = this.#parts;
    if (this.#isDescribed) this.#compareShape(source);
    const { partitions, retention } = this.#restored!;
    const hasLimit = (retention.maxBytes ?? retention.maxRecords) !== undefined;
    for (const [partition, rows] of this.#sources.get(source)!.entries()) {
      // The partition may have been added after the last upload.
      if (partition >= partitions.length && rows.length === 0) continue;
      const original = oracle.of(source.partitions[partition]!.groupId);
      const { records, logStart, copiedStart } = oracle.of(partitions[partition]!.groupId);
      const start = hasLimit ? copiedStart : logStart;
      const what = `the restore of ${source.name}/${partition} from the archive`;
      for (const [offset, record] of records) {
        if (!isDeepStrictEqual(record, original.records.get(offset)))
          throw new Violation(`${what} has another record at ${offset}`);
      }
      for (const offset of original.records.keys()) {
        const isArchived = rows.some(({ firstOffset, nextOffset }) => firstOffset <= offset && offset < nextOffset);
        if (isArchived && (offset < start || !records.has(offset)))
          throw new Violation(`${what} lacks the record at ${offset}`);
      }
    }
  }
}
