/**
 * The replication factors of the topics that users do not create. They follow the topics that users do create, so that
 * a cluster survives as many failures as its users asked for. balancing/resizer.ts applies these rules.
 *
 * - Internal topics have five replicas while some topic has at least five, and five members are not emptied. Otherwise
 *   they have three, or one on each member of a smaller cluster.
 * - Related topics, such as the steps and dead letters of a queue, rise with the topic that they serve. They keep
 *   their replicas when that topic is reduced, unless a node cannot otherwise be vacated.
 */
import { type Catalog, type CatalogTopic, isGivingUp, isInternalName, replicasWanted } from '../../machines/index.ts';
import { MIRROR_STATE_TOPIC, stepsTopicOf } from '../../protocol/index.ts';

export const REPLICAS_DEFAULT = 3;
const INTERNAL_REPLICAS_MAX = 5;

/** A topic, and the number of replicas that it should get. */
export interface Resize {
  readonly name: string;
  readonly replicas: number;
}

/** The number of replicas that a topic has, or will have after its moves. */
export function factorOf(topic: CatalogTopic): number {
  return replicasWanted(topic.partitions[0]!, topic);
}

export function memberCount({ nodes }: Catalog): number {
  return nodes.filter(({ state }) => state === 'member').length;
}

export function defaultReplicas(catalog: Catalog): number {
  return Math.min(REPLICAS_DEFAULT, memberCount(catalog));
}

export function internalReplicas(catalog: Catalog): number {
  const isLarge = (topic: CatalogTopic): boolean =>
    factorOf(topic) >= INTERNAL_REPLICAS_MAX && !isInternalName(topic.name);
  const needsMax = hasNodesFor(catalog, INTERNAL_REPLICAS_MAX) && catalog.topics().some(isLarge);
  return needsMax ? INTERNAL_REPLICAS_MAX : defaultReplicas(catalog);
}

/**
 * The topics whose replicas beyond the default never keep a node from being vacated: internal topics, and related
 * topics with more replicas than every topic that they serve.
 */
export function topicsWithExtraReplicas(catalog: Catalog): ReadonlySet<CatalogTopic> {
  const servedFactors = new Map<string, number>();
  for (const topic of catalog.topics()) {
    for (const name of relatedNames(catalog, topic))
      servedFactors.set(name, Math.max(factorOf(topic), servedFactors.get(name) ?? 0));
  }
  const needed = ({ name }: CatalogTopic): number => (isInternalName(name) ? 0 : (servedFactors.get(name) ?? Infinity));
  return new Set(catalog.topics().filter((topic) => factorOf(topic) > Math.max(REPLICAS_DEFAULT, needed(topic))));
}

/** The internal topics that should lose replicas. */
export function surplusTopics(catalog: Catalog): readonly CatalogTopic[] {
  const replicas = Math.max(REPLICAS_DEFAULT, internalReplicas(catalog));
  return catalog.topics().filter((topic) => isInternalName(topic.name) && factorOf(topic) > replicas);
}

/** The internal and related topics that should get more replicas without a further request. */
export function dueRaises(catalog: Catalog): readonly Resize[] {
  const [usual, internal] = [defaultReplicas(catalog), internalReplicas(catalog)];
  const isVacating = ({ partitions }: CatalogTopic): boolean =>
    partitions.some(({ replicas }) => replicas.some((node) => isGivingUp(catalog.node(node))));
  // Clients create related topics with the default factor. Any other factor, and any later change, is a user's choice.
  const isUnchosen = (topic: CatalogTopic): boolean =>
    topic.replicas === undefined && factorOf(topic) === REPLICAS_DEFAULT;
  return catalog.topics().flatMap((topic) => {
    const { name } = topic;
    const factor = factorOf(topic);
    if (isInternalName(name)) {
      // The topic may have been reduced to vacate a node, and a raise would undo that.
      const replicas = factor < internal && isVacating(topic) ? usual : internal;
      return factor < replicas ? [{ name, replicas }] : [];
    }
    if (factor <= REPLICAS_DEFAULT || !hasNodesFor(catalog, factor)) return [];
    return shortRelatedTopics(catalog, topic)
      .filter(isUnchosen)
      .map((related) => ({ name: related.name, replicas: factor }));
  });
}

/** The related topics that have fewer replicas than the topic that they serve. */
export function shortRelatedTopics(catalog: Catalog, topic: CatalogTopic): readonly CatalogTopic[] {
  const related = [...new Set(relatedNames(catalog, topic))].flatMap((name) => catalog.topic(name) ?? []);
  return related.filter((other) => factorOf(other) < factorOf(topic));
}

function* relatedNames(catalog: Catalog, { name, queues = [], mirror }: CatalogTopic): Iterable<string> {
  if (mirror !== undefined && mirror.isPromoted !== true) yield MIRROR_STATE_TOPIC;
  if (queues.length === 0) return;
  yield stepsTopicOf(name);
  for (const { deadLetters } of queues) if (deadLetters !== false) yield deadLetters;
  // The back end for BullMQ adds both of these topics. One of them alone belongs to the application.
  const [state, events] = [`${name}.state`, `${name}.events`];
  if (catalog.topic(state)?.streams === true && catalog.topic(events) !== undefined) yield* [state, events];
}

function hasNodesFor({ nodes }: Catalog, replicas: number): boolean {
  return nodes.filter(({ state, isEmptied }) => state === 'member' && !isEmptied).length >= replicas;
}
