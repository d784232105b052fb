/** What each feature implements so that backups and mirrors can carry its state without knowing the feature. */
import type { Client, TopicInfo } from '../../client/index.ts';
import type { LogError } from '../../protocol/index.ts';
import type { Lookups } from '../copy/lookups.ts';
import type { CopyConditions } from './if-copy.ts';
import type { ItemId, StateItem } from './items.ts';
import type { SavedGroup, SavedQueue } from './summary.ts';

/** State that could not be read. */
export interface Gap {
  readonly feature: string;
  /** The affected topic; undefined if any topic may be affected. */
  readonly topic: string | undefined;
  /** A description for the operator. */
  readonly what: string;
  readonly error: LogError;
}

export interface ExportContext {
  readonly client: Client;
  readonly lookups: Lookups;
  readonly clusterId: string;
  /** The topics whose state is wanted. */
  readonly topics: readonly TopicInfo[];
  /** Every topic that the caller may know, by name. */
  readonly catalog: ReadonlyMap<string, TopicInfo>;
  readonly wantsSchedules: boolean;
  /** Whether the caller already has an immutable item, whose value may then be left undefined. */
  isKnown(id: ItemId): boolean;
  /** Called before the jobs or schedules of a topic with job options are written. Its LogError becomes a gap. */
  onJobOptions(topic: string): Promise<void>;
  /** @param letters A dead-letter topic whose records stand for dead jobs that the items do not list. */
  write(items: readonly StateItem[], letters?: string): Promise<void>;
  /** Runs a part of the export, and records a gap if the source fails it. */
  attempt(topic: string | undefined, what: string, read: () => Promise<void>): Promise<void>;
  warn(line: string): void;
}

/**
 * When state is imported: `follow` at any time while a topic is a copy, `prepare` just before its promotion, and
 * `activate` after it. Each stage can be repeated, but `prepare` only until the promotion.
 */
export type Stage = 'follow' | 'prepare' | 'activate';

/** What an import has brought into one topic. */
export interface Imported {
  readonly groups: SavedGroup[];
  readonly queues: SavedQueue[];
  /** The number of delayed records. */
  delayed: number;
  schedules: number;
  /** The names of the stored schedules that the cluster has refused. */
  readonly skippedSchedules: Set<string>;
}

export interface ImportContext {
  readonly client: Client;
  readonly lookups: Lookups;
  readonly stage: Stage;
  /** The end of the copied records in each partition, by topic. State beyond it is cut off. */
  readonly tails: ReadonlyMap<string, readonly number[]>;
  /** A group keeps the positions that it already has in a topic, and its expiry if it has other topics. */
  readonly keepsPositions: boolean;
  readonly conditions: CopyConditions;
  /** The id that each topic must have in the stage `activate`, when it is no longer a copy. */
  readonly topicIds?: ReadonlyMap<string, number>;
  /** Set if delayed records are imported into demoted copies with this mirror epoch, before their promotion. */
  readonly mirrorEpoch?: number;
  /** Stored schedules are imported paused, because their originals may still be running. */
  readonly holdsSchedules?: boolean;
  /** Once it has aborted, no further queue is replaced. */
  readonly signal?: AbortSignal | undefined;
  importedIn(topic: string): Imported;
  /** Reports state that the cluster has refused. The import continues, but its command must not succeed. */
  omit(line: string): void;
  warn(line: string): void;
}

/** The names under which topics are restored beside their originals. */
export interface NewNames {
  nameOf(topic: string): string;
  /** Renames the topics in the headers of record batches, which are in base64. */
  base64Of(batches: string): string;
}

export interface FeatureState<Value = unknown> {
  /** The stages in which importState() is called. */
  readonly stages: readonly Stage[];
  /** Set if importState() can take the items in slices, so that they need not fit into memory. */
  readonly isSliced?: true;
  /**
   * Writes the items in an order in which any prefix, stored over an earlier export, loses nothing. A string names the
   * feature whose export writes them.
   */
  readonly exportState: ((context: ExportContext) => Promise<void>) | string;
  importState(context: ImportContext, items: readonly StateItem<Value>[]): Promise<void>;
  /** Returns a value as it is imported beside its original, or undefined to leave it out. Default: unchanged. */
  renamed?(value: Value, names: NewNames): unknown;
  /** Removes state that the source no longer has, or that a topic had before it became a copy. */
  removeState?(client: Client, ids: readonly ItemId[], conditions: CopyConditions): Promise<void>;
}
