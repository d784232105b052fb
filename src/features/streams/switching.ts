/** Switches an existing topic to streams: checks its keys, starts the switch, and completes it in the catalog. */
import { Background } from '../../base/background.ts';
import { sleep } from '../../base/sleep.ts';
import { withDeadline } from '../../base/waits.ts';
import type { Context } from '../../broker/feature.ts';
import { expectNoArchive } from '../../broker/topics/archive-checks.ts';
import { layoutOf } from '../../broker/topics/topic-changes.ts';
import { OPERATION_TIMEOUT_MS, topicNotFound } from '../../broker/topics/topics.ts';
import { CATALOG_GROUP, type CatalogOutcome, type CatalogTopic } from '../../machines/index.ts';
import { type FieldsOf, LogError } from '../../protocol/index.ts';
import type { CheckedKeys } from './calls.ts';
import { KeyCheck } from './key-check.ts';

const POLL_MS = 50;

export class Switching {
  readonly #context: Context;
  readonly #checkKeys: (groupId: number, from: number) => Promise<CheckedKeys>;
  /** The running key checks, by the layout of their topic. */
  readonly #keyChecks = new Map<string, KeyCheck>();
  readonly #completing: Background;
  /** The last version of the catalog in which no topic was being switched. */
  #idleVersion: number | undefined;

  /** @param checkKeys Asks the leader of a group to check one chunk of its log. */
  constructor(context: Context, checkKeys: (groupId: number, from: number) => Promise<CheckedKeys>) {
    this.#context = context;
    this.#checkKeys = checkKeys;
    this.#completing = new Background(context.env.logger, 'switching topics to streams failed; retrying');
  }

  /** Resolves once the topic has streams. Operations on them answer NOT_YET until a replica has built its index. */
  async enableStreams({ topic }: FieldsOf<'enableStreams'>): Promise<object> {
    const { routes, host, env } = this.#context;
    const { id } = routes.topic({ name: topic });
    const deadlineMs = env.clock.monotonicMs() + OPERATION_TIMEOUT_MS;
    let outcome: CatalogOutcome;
    do outcome = await this.#begin(routes.topic({ id }), deadlineMs);
    while (outcome === 'changed');
    if (outcome === 'not-found') throw topicNotFound(topic);
    if (outcome === 'busy') {
      const what = `Transactions keep appending to topic "${topic}", so it cannot get streams. Stop their applications.`;
      throw new LogError('INVALID', what, { details: { topic } });
    }
    if (outcome !== 'done') throw new LogError('INVALID', `Topic "${topic}" can have no streams.`);
    while (host.catalog.topic(topic)?.streams !== true) {
      if (env.clock.monotonicMs() >= deadlineMs) {
        throw new LogError('TIMEOUT', `Topic "${topic}" gets streams once each of its partitions has a leader.`);
      }
      await sleep(env.timers, POLL_MS);
    }
    return { topic, streams: true };
  }

  /** The catalog's leader completes a switch once the logs of all partitions of the topic have streams. */
  tick(): void {
    const { host } = this.#context;
    if (host.get(CATALOG_GROUP)?.isReadyLeader !== true || host.catalog.version === this.#idleVersion) return;
    const { version, switching } = host.catalog;
    if (switching.length === 0) this.#idleVersion = version;
    else this.#completing.run(() => this.#complete(switching));
  }

  /** @returns 'changed' if the topic was recreated or got more partitions while its keys were checked. */
  async #begin(topic: CatalogTopic, deadlineMs: number): Promise<CatalogOutcome> {
    const { name } = topic;
    if (topic.compaction !== undefined) {
      const what = `Topic "${name}" is compacted, which keeps only the last record of each key: it has no streams.`;
      throw new LogError('INVALID', what);
    }
    expectNoArchive(topic, 'streams');
    if (topic.streams !== true && topic.wasSwitched !== true) await this.#expectPartitionedByKey(topic, deadlineMs);
    const outcome = await this.#context.topics.change({ kind: 'begin-streams', name }, deadlineMs, layoutOf(topic));
    if (outcome === 'invalid') expectNoArchive(this.#context.routes.topic({ name }), 'streams');
    return outcome;
  }

  async #complete(switching: readonly CatalogTopic[]): Promise<void> {
    const { host, topics } = this.#context;
    for (const { id, name, partitions } of switching) {
      const known = await topics.requestStatus(partitions);
      const hasBegun = partitions.every(({ groupId }) => known.get(groupId)?.streamsFrom !== undefined);
      if (hasBegun && host.catalog.topic(name)?.id === id) await topics.change({ kind: 'streams-begun', name });
    }
  }

  /**
   * @throws LogError INVALID if some records of the topic would be in no stream; NOT_YET if the deadline comes first.
   */
  async #expectPartitionedByKey(topic: CatalogTopic, deadlineMs: number): Promise<void> {
    const { env } = this.#context;
    const { name, partitions } = topic;
    if (partitions.length === 1) return;
    const layout = layoutOf(topic);
    let check = this.#keyChecks.get(layout);
    if (check === undefined) {
      check = new KeyCheck(env.clock, partitions.length, (partition, from) =>
        this.#checkKeys(partitions[partition]!.groupId, from),
      );
      this.#keyChecks.set(layout, check);
    }
    const late = (): LogError => new LogError('NOT_YET', `The keys of topic "${name}" are still being checked.`);
    await withDeadline(env.timers, deadlineMs - env.clock.monotonicMs(), check.run(), late);
    this.#keyChecks.delete(layout);
    const [first, ...others] = check.wrong;
    if (first === undefined) return;
    const { partition, before } = first;
    const which = `partition ${partition}${others.length === 0 ? '' : ` and ${others.length} more`}`;
    const what = `Topic "${name}" has records in ${which} whose keys belong to other partitions: they would be in no stream.`;
    const advice = `Copy them into a new topic with streams, or trim partition ${partition} below offset ${before}.`;
    throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: name, partition, offset: before } });
  }
}
