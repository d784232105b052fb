/**
 * Orders the changes of each topic on the catalog's leader. Their entries identify the topic by name, so the requesting
 * node also sends the id that it has read, and the version of any state from which it built the command. The leader
 * appends the entry only if both are still current.
 *
 * The leader has one change per name in flight, deletions included, and has applied all earlier ones. So none can come
 * between the comparison and the entry.
 */
import type { AnswerOf, CallOf } from '../../cluster/index.ts';
import type { Catalog, CatalogCommand, CatalogTopic } from '../../machines/index.ts';
import type { Partition } from '../../partition/index.ts';
import { LogError, relatedTopicsOf } from '../../protocol/index.ts';
import { settingsVersionOf } from '../../protocol/settings-version.ts';

export interface CatalogHooks {
  /** The current version of the state that a command of this feature relies on. Undefined for other commands. */
  versionFor?(command: CatalogCommand, topic: CatalogTopic): string | undefined;
  /** Called on the node that was asked for more partitions. If it rejects, none is added. */
  beforeGrowth?(topic: CatalogTopic, partitions: number): Promise<void>;
  /** Called on the node that has demoted a topic, before its final tails are taken. If it rejects, the call fails. */
  afterDemotion?(topic: CatalogTopic): Promise<void>;
  /** Called on the leader of a partition after an explicit trim, even if the log already started there. */
  afterTrim?(groupId: number, before: number): Promise<void>;
}

export interface TopicChangesParts {
  readonly host: { readonly catalog: Catalog };
  features(): readonly CatalogHooks[];
}

/** The name of the existing topic that a command changes. Other commands use ids, which are never reused. */
export function topicNamedBy(command: CatalogCommand): string | undefined {
  switch (command.kind) {
    case 'set-queue':
    case 'delete-queue':
      return command.topic;
    case 'delete-topic':
    case 'set-retention':
    case 'configure-topic':
    case 'set-partitions':
    case 'set-replicas':
    case 'set-mirror':
    case 'begin-streams':
    case 'streams-begun':
    case 'use-job-options':
    case 'cancel-growth':
      return command.name;
    default:
      return undefined;
  }
}

/** Identifies a topic and its number of partitions. A key check or a cut holds only for one layout. */
export function layoutOf({ id, partitions }: CatalogTopic): string {
  return `${id}/${partitions.length}`;
}

/** A topic and its related topics take turns as one, because one entry can delete them all. */
function familyOf(name: string): string {
  const suffix = relatedTopicsOf('').find((each) => name.endsWith(each));
  return suffix === undefined ? name : familyOf(name.slice(0, -suffix.length));
}

export class TopicChanges {
  readonly #parts: TopicChangesParts;
  /** The last change of each family that has one in flight. */
  readonly #last = new Map<string, Promise<unknown>>();

  constructor(parts: TopicChangesParts) {
    this.#parts = parts;
  }

  /**
   * Appends the command after the earlier changes of that name. The outcome is 'not-found' if the id differs, and
   * 'changed' if the version does, with the index that the caller has to apply before it reads the catalog again.
   */
  inOrder(
    name: string,
    log: Partition,
    { command, topicId, ifVersion }: CallOf<'catalog'>,
    append: () => Promise<AnswerOf<'catalog'>>,
  ): Promise<AnswerOf<'catalog'>> {
    const { host } = this.#parts;
    const change = async (): Promise<AnswerOf<'catalog'>> => {
      const index = log.reads.appliedIndex;
      // Only a deposed leader has not applied the entry that created the topic.
      if (!log.isReadyLeader || (topicId ?? 0) > host.catalog.topicIdAt(index)) throw new LogError('NOT_LEADER');
      const topic = host.catalog.topic(name);
      if (topicId !== undefined && topic?.id !== topicId) return { outcome: 'not-found', index };
      if (ifVersion === undefined) return await append();
      const isSame = topic !== undefined && this.#hasVersion(topic, command, ifVersion);
      return isSame ? await append() : { outcome: 'changed', index };
    };
    const family = familyOf(name);
    const changed = (this.#last.get(family) ?? Promise.resolve()).then(change, change).finally(() => {
      if (this.#last.get(family) === changed) this.#last.delete(family);
    });
    this.#last.set(family, changed);
    return changed;
  }

  #hasVersion(topic: CatalogTopic, command: CatalogCommand, version: string): boolean {
    if (command.kind === 'configure-topic') return settingsVersionOf(topic) === version;
    return this.#parts.features().some((one) => one.versionFor?.(command, topic) === version);
  }
}
