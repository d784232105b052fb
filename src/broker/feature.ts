/** What a feature gives to the node that runs it, and what it gets from that node. */
import type { CallServer } from '../cluster/index.ts';
import type {
  BrokerOptions,
  CatalogPeers,
  InternalTopic,
  NodeContext,
  ReadLevels,
  TopicMachine,
} from '../node/index.ts';
import type { FieldsOf, OperationName, ResultOf } from '../protocol/index.ts';
import type { Admission } from './appends/admission.ts';
import type { Produce } from './appends/produce.ts';
import type { FeatureLevelParts } from './nodes/feature-level.ts';
import type { RemovalClock } from './nodes/removal-clock.ts';
import type { Shedding } from './nodes/shedding.ts';
import type { Fetch } from './reads/fetch.ts';
import type { CatalogHooks } from './topics/topic-changes.ts';
import type { TopicUsages } from './topics/topic-usage.ts';
import type { Topics } from './topics/topics.ts';

/** The dependencies of every feature. A part that needs few of them takes `Pick<Context, ...>`. */
export interface Context extends NodeContext {
  readonly options: BrokerOptions;
  readonly directory: FeatureLevelParts['directory'];
  readonly levels: ReadLevels;
  readonly catalogPeers: CatalogPeers;
  readonly topics: Topics;
  readonly produce: Produce;
  readonly fetch: Fetch;
  readonly admission: Admission;
  readonly shedding: Shedding;
  readonly removalClock: RemovalClock;
  readonly usages: TopicUsages;
}

export interface Feature extends CatalogHooks {
  /** Handlers for its rows of src/protocol/operations.ts. The API has checked the fields and the permissions. */
  readonly operations: OperationHandlers;
  /** Handlers for its calls between nodes. */
  readonly calls: CallServer;
  /** The topic in which it keeps its state. */
  readonly internalTopic?: InternalTopic;
  /** The state machine that it keeps in the partitions of user topics. Only one feature can have one. */
  readonly topicMachine?: TopicMachine;
  /** Called every TICK_MS, to run timeouts and to set gauges. */
  tick(): void;
}

export type OperationHandlers = Partial<HandlersOf<OperationName>>;

type HandlersOf<Names extends OperationName> = {
  readonly [Name in Names]: (fields: FieldsOf<Name>, signal?: AbortSignal) => ResultOf<Name> | Promise<ResultOf<Name>>;
};

/** Binds the methods of `target` that are named after the operations of `table`. */
export function handlersOf<Name extends OperationName>(
  table: Readonly<Record<Name, unknown>>,
  target: NoInfer<HandlersOf<Name>>,
): HandlersOf<Name> {
  const methods = target as Readonly<Record<string, (...parameters: unknown[]) => unknown>>;
  return Object.fromEntries(Object.keys(table).map((name) => [name, methods[name]!.bind(target)])) as HandlersOf<Name>;
}
